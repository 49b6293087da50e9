// SPDX-License-Identifier: Apache-2.0

// accounts.go: checks that all masters of a cluster have the same users and ACLs, and that slaves authenticate as their masters do.

package doctor

import (
	"slices"
	"strings"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth/acl"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// accountDifference counts the users that differ between a master and its cluster's first master. It holds no secrets.
type accountDifference struct {
	from  string // name of the master that the users were compared with
	users int
}

// hasUsers reports whether a Broker with this configuration stores users, for its own clients or for a Proxy.
func hasUsers(config map[string]string) bool {
	return strings.EqualFold(config["authenticationEnabled"], "true") || config["initAuthenticationUser"] != "" ||
		config["authenticationMetadataProvider"] != ""
}

// authenticates reports whether a Broker with this configuration rejects unsigned requests.
func authenticates(config map[string]string) bool {
	isSet := func(key string) bool { return strings.EqualFold(config[key], "true") }
	return (isSet("authenticationEnabled") || isSet("aclEnable")) && !isSet("authenticationDryRun")
}

func slaveUnprotected(s *Snapshot, b *Broker) *Finding {
	if !b.authenticates || s.Serving(b.Name) != b {
		return nil
	}
	for _, slave := range s.slavesOf(b) {
		if slave.Err == nil && !slave.authenticates {
			return &Finding{
				Level: Warning, What: i18n.T("a slave serves clients without credentials"),
				Evidence: i18n.T("The master has ACL, but {1} does not. Any trusted host can read the messages that it has replicated.", slave.Addr),
				Remedy:   i18n.T("Give the slave the master's ACL keys, including innerClientAuthenticationCredentials, and restart it."),
			}
		}
	}
	return nil
}

// compareAccounts compares the users and ACLs of each cluster's masters, skipping those that cannot be read.
func (l *collector) compareAccounts() {
	masters := slices.DeleteFunc(slices.Clone(l.Brokers), func(b *Broker) bool { return b.ID != adminclient.MasterID || b.Err != nil || !b.hasUsers })
	if len(masters) < 2 {
		for _, b := range masters {
			b.accountsRead = true // with a single master there is nothing to compare
		}
		return
	}
	tables := make([]acl.Table, len(masters))
	adminclient.Each(masters, func(i int, b *Broker) {
		var users []protocol.UserInfo
		var acls []protocol.ACLInfo
		if l.readList(b.Addr, protocol.AuthListUser, &users) && l.readList(b.Addr, protocol.AuthListAcl, &acls) {
			tables[i], b.accountsRead = acl.NewTable(users, acls), true
		}
	})
	first := map[string]int{} // for each cluster, the index in masters of its first readable master
	for i, b := range masters {
		if tables[i] == nil {
			continue
		}
		if j, known := first[b.Cluster]; known {
			b.accounts = accountDifference{masters[j].Name, len(acl.Differing(tables[j], tables[i]))}
		} else {
			first[b.Cluster] = i
		}
	}
}

func (l *collector) readList(addr string, code int32, list any) bool {
	response, err := l.CallBroker(addr, adminclient.Request(code, protocol.Empty{}))
	return err == nil && (len(response.Body) == 0 || fastjson.Unmarshal(response.Body, list) == nil)
}

func accountsDiffer(_ *Snapshot, b *Broker) *Finding {
	if b.accounts.users == 0 {
		return nil
	}
	return &Finding{
		Level: Warning, What: i18n.T("users or ACLs differ from those of {1}", b.accounts.from),
		Evidence: i18n.T("Users that differ: {1}.", b.accounts.users),
		Remedy:   i18n.T("Compare the masters with listUser and listAcl, and repeat the changes that one of them missed."),
		Command:  i18n.Command("listUser", "-c", b.Cluster),
	}
}
