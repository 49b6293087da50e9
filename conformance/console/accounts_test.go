// SPDX-License-Identifier: Apache-2.0

// Users and ACLs, and the permissions that management needs.

package console_test

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/remoting"
)

// securedCluster has access control on broker-a. broker-b checks nothing, like a Java Broker that trusts the console.
type securedCluster struct {
	*site  // logged in as root
	home   string
	second string
	audit  func() string
}

func secured(t *testing.T) securedCluster {
	s, c := built(t, map[string]string{
		"authenticationEnabled": "true", "authorizationEnabled": "true", "initAuthenticationUser": `{"username":"root","password":"password-0"}`,
	})
	second, err := c.AddMaster(target.Binary, "broker-b", nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, second.Stop()) })
	home := t.TempDir()
	require.NoError(t, os.CopyFS(home, fstest.MapFS{"conf/tools.yml": {Data: []byte("accessKey: root\nsecretKey: password-0\n")}}))
	s.admin = s.connect(nil, remoting.Credentials{AccessKey: "root", SecretKey: "password-0"})
	s.logIn("root", "password-0").await("", "2 of 2")
	return securedCluster{s, home, second.Addr, func() string {
		text, err := os.ReadFile(filepath.Join(c.Home, "logs/rocketmqlogs/auth_audit.log"))
		require.NoError(t, err)
		return string(text)
	}}
}

func (c securedCluster) admin(line string) string {
	c.t.Helper()
	out, code := c.mqadmin(c.home, line)
	require.Zero(c.t, code, "%s: %s", line, out)
	return out
}

func TestUsersAndACLs(t *testing.T) {
	t.Parallel()
	c := secured(t)
	const user = "change=user&name=app&type=Normal&"
	plan := c.post("plan", user+"create=true&status=enable&password=password-1").says(200, "Create user app")
	require.NotContains(t, plan.raw, "password-1")
	plan.confirm().says(200, applied)
	c.post("plan", user+"create=true&status=enable&password=password-1").says(409, "already exists")
	grant := "change=acl&name=app&decision=Allow&resources=" + url.QueryEscape("Topic:orders, Group:billing*")
	c.post("plan", grant+"&action=Pub").confirm().says(200, applied)
	c.post("plan", grant+"&action=Sub&ips=10.0.0.0/24").says(200, "replaces the entry: Allow Pub on Topic:orders").confirm().says(200, applied)
	c.post("plan", "change=acl&name=app&decision=Allow&action=Pub&resources=orders").says(400, "use Topic:NAME")
	c.post("plan", "change=deleteAcl&name=app").says(404)
	c.post("plan", "change=deleteAcl&name=app&resource=Topic:orders").confirm().says(200, applied)
	c.newBrowser().logIn("app", "password-1").says(403, "no permission")
	c.post("plan", user+"status=enable&password=password-2").confirm().says(200, applied)
	c.newBrowser().logIn("app", "password-1").says(401)
	c.post("plan", user+"status=disable").confirm().says(200, applied)
	for _, addr := range []string{c.broker, c.second} {
		require.Regexp(t, `app +\S+ +Normal +disable`, c.admin("getUser -u app -b "+addr))
		require.Regexp(t, `#Decision\s+User:app +Custom +Group:billing\* +\[Sub\] +\[10.0.0.0/24\] +Allow\s*$`, c.admin("getAcl -s User:app -b "+addr))
	}
	list := c.get("users").says(200, "app Normal disabled 1", "root differs between masters Super")
	for _, page := range []response{list, list.follow("root"), c.get("broker?q=initAuth&addr=" + c.broker)} {
		require.NotContains(t, page.says(200).raw, "password-")
	}
	list.follow("app").says(200, `Group:billing\* Sub 10.0.0.0/24 Allow`).press("Delete").confirm().says(200, applied)
	require.NotContains(t, c.admin("listUser -c DefaultCluster"), "app")
	c.post("plan", "change=deleteUser&name=root").says(409, "logged in")
	c.post("plan", "change=user&create=true&name=second&type=Super&status=enable&password=password-3").confirm().says(200, applied)
	require.Regexp(t, `second +\S+ +Super`, c.admin("getUser -u second -b "+c.broker))
	require.Regexp(t, `done .*user=root .*Delete user app`, c.audit())
	require.NotContains(t, c.audit(), "password-")
}

// The user first has every action except the one that mqadmin needs, and then that action alone.
func TestEachChangeNeedsThePermissionOfItsCommand(t *testing.T) {
	t.Parallel()
	c := secured(t)
	const cluster, both = "Cluster:DefaultCluster", "&broker=broker-a&broker=broker-b"
	c.admin("createUser -u operator -p password-1 -c DefaultCluster")
	c.admin("createAcl -s User:operator -r " + cluster + ",Topic:*,Group:* -a Get,List -d Allow -c DefaultCluster")
	operator := c.newBrowser().logIn("operator", "password-1").says(200).site
	allow := func(resource, actions string) {
		if resource == cluster {
			actions += ",Get"
		}
		c.admin("updateAcl -s User:operator -r " + resource + " -a " + actions + " -d Allow -b " + c.broker)
	}
	allBut := map[string]string{"Create": "Pub,Sub,Update,Delete", "Delete": "Pub,Sub,Create,Update", "Update": "Pub,Sub,Create,Delete", "Pub": "Sub,Create,Update,Delete"}
	for _, change := range []struct{ page, form, resource, action string }{
		{"", "change=topic&create=true&name=orders" + both, "Topic:orders", "Create"},
		{"topic?name=orders", "change=topic&name=orders&writeQueues=1" + both, "Topic:orders", "Create"},
		{"", "change=send&topic=orders&body=x&delay=60&properties=a%3Db", "Topic:orders", "Pub"},
		{"", "change=deleteTopic&name=orders&cluster=DefaultCluster", "Topic:orders", "Delete"},
		{"", "change=group&create=true&name=billing" + both, "Group:billing", "Create"},
		{"group?name=billing", "change=group&name=billing&ordered=true" + both, "Group:billing", "Create"},
		{"", "change=deleteGroup&name=billing&cluster=DefaultCluster", "Group:billing", "Delete"},
		{"", "change=config&key=maxMessageSize&value=9999&addr=" + c.second, cluster, "Update"},
		{"", "change=user&create=true&name=app&type=Normal&status=enable&password=password-2", cluster, "Update"},
		{"", "change=acl&name=app&resources=Topic:a&action=Pub&decision=Allow", cluster, "Update"},
		{"", "change=deleteAcl&name=app&resource=Topic:a", cluster, "Update"},
		{"", "change=deleteUser&name=app", cluster, "Update"},
	} {
		c.await(change.page, "Lag|lag|Queues")
		allow(change.resource, change.action)
		revoked := operator.post("plan", change.form).says(200)
		allow(change.resource, allBut[change.action])
		operator.post("plan", change.form).says(403, "no permission")
		require.NotRegexp(t, "applied|SEND_OK", revoked.confirm().says(403, "no permission").text, change.form)
		allow(change.resource, change.action)
		operator.post("plan", change.form).confirm().says(200, applied+"|SEND_OK")
	}
	c.topic("mails", 1, "mailer")
	c.order("mails", 0, 1)
	const dismiss = "change=dismiss&id=no-consumers/mailer&duration=0"
	c.await("", "no consumer is connected")
	allow(cluster, allBut["Update"])
	operator.post("plan", dismiss).says(403, "no permission")
	allow(cluster, "Update")
	operator.post("plan", dismiss).confirm().says(200, "is dismissed")
	for _, form := range []string{
		"change=user&create=true&name=boss&type=Super&status=enable&password=password-2", "change=user&name=operator&type=Super&status=enable",
		"change=user&name=root&type=Normal&status=enable&password=password-2", "change=deleteUser&name=root",
	} {
		operator.post("plan", form).says(403, "Only a Super user")
	}
}
