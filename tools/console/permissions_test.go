// SPDX-License-Identifier: Apache-2.0

package console

import (
	"net/http"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

type guardedBroker struct {
	Broker
	guard *auth.Guard
}

func (b guardedBroker) Guard() *auth.Guard { return b.guard }

// logIn enables access control in the console, and logs in a Normal user who has only the permissions that every page
// needs. The Broker checks nothing, like a Java Broker that trusts the console's credentials.
func (s *shop) logIn() (grant func(resource string, actions ...string)) {
	clock := clockwork.NewRealClock()
	accounts := auth.NewAccounts(&jsontable.File{Path: "/users.json", FS: vfs.NewMem(), Clock: clock})
	require.NoError(s.t, accounts.Create(protocol.UserInfo{Username: "ann", Password: "secret-of-ann", UserType: "Normal"}, false))
	grant = func(resource string, actions ...string) {
		require.NoError(s.t, accounts.Grant("User:ann", []protocol.PolicyInfo{{Entries: []protocol.PolicyEntry{{Resource: resource, Actions: actions, Decision: "Allow"}}}}))
	}
	grant("Cluster:Own", "Get")
	grant("Topic:*", "List")
	grant("Group:*", "List")
	deps := &s.console.deps
	deps.Cluster = "Own"
	deps.Broker = guardedBroker{deps.Broker, &auth.Guard{Accounts: accounts, Cluster: "Own", Authorize: true, Audit: auth.NewAudit(deps.Log, clock, auth.DryRun{})}}
	cookies := s.post("login", "name=ann&password=secret-of-ann").Result().Cookies()
	require.Len(s.t, cookies, 1)
	s.cookie = cookies[0]
	return grant
}

func TestOnlyASuperUserManagesAnotherCluster(t *testing.T) {
	s := newShop(t)
	grant := s.logIn()
	for _, resource := range []string{"Cluster:Own", "Topic:*", "Group:*"} {
		grant(resource, "All")
	}
	s.commit("orders", 0)
	s.refresh()
	other := s.console.watcher.latest.Serving("a").Cluster
	for _, form := range []string{
		"change=topic&create=true&name=new&broker=a", "change=topic&name=orders&perm=4&broker=a", "change=deleteTopic&name=orders&cluster=" + other,
		"change=group&name=billing&retries=3&broker=a", "change=deleteGroup&name=billing&cluster=" + other,
		"change=config&key=brokerPermission&value=4&addr=" + s.BrokerAddr(),
	} {
		s.console.deps.Cluster = "Own"
		require.Equal(t, http.StatusForbidden, s.post("plan", form).Code, form)
		s.console.deps.Cluster = other
		require.Equal(t, http.StatusOK, s.post("plan", form).Code, form)
	}
}

func TestPermissionsForChartsAndTheTail(t *testing.T) {
	s := newShop(t)
	s.order(1)
	s.commit("orders", 0)
	grant := s.logIn()
	require.NotContains(t, s.page("charts.json?group=billing"), `"notes"`)
	grant("Group:billing", "Get")
	for _, subject := range []string{"", "topic=orders", "group=billing"} {
		charts := s.page("charts.json?" + subject)
		require.Contains(t, charts, `"notes"`, subject)
		require.NotContains(t, charts, "not included", subject)
	}
	const messageLink = `href="message?`
	grant("Group:TOOLS_CONSUMER", "Sub")
	grant("Topic:orders", "Get")
	require.NotContains(t, s.page("tail?topic=orders"), messageLink)
	grant("Topic:orders", "Sub")
	require.Contains(t, s.page("tail?topic=orders"), messageLink)
}
