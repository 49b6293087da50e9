// SPDX-License-Identifier: Apache-2.0

package auth

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func newAccounts(t *testing.T, fsys vfs.FS) *Accounts {
	t.Helper()
	a := NewAccounts(&jsontable.File{Path: "/store/config/accounts.json", FS: fsys, Clock: clockwork.NewRealClock(), Log: zerolog.Nop()})
	require.NoError(t, a.Load())
	return a
}

// entry parses a policy entry written as "Allow Pub,Sub Topic:T 10.0.0.0/8".
func entry(text string) protocol.PolicyEntry {
	parts := strings.Fields(text)
	e := protocol.PolicyEntry{Decision: parts[0], Actions: strings.Split(parts[1], ","), Resource: parts[2]}
	if len(parts) > 3 {
		e.SourceIPs = strings.Split(parts[3], ",")
	}
	return e
}

func policies(kind string, entries ...string) (all []protocol.PolicyInfo) {
	for _, text := range entries {
		all = append(all, protocol.PolicyInfo{PolicyType: kind, Entries: []protocol.PolicyEntry{entry(text)}})
	}
	return all
}

func TestPolicyEntryPrecedence(t *testing.T) {
	topic := func(name string, oneOf protocol.Actions) protocol.Need {
		return protocol.Need{Resource: protocol.ResourceTopic, Name: name, OneOf: oneOf}
	}
	for _, c := range []struct {
		custom, byDefault []string
		need              protocol.Need
		why               string
	}{
		{need: topic("T", protocol.Pub), why: noPolicy},
		{custom: []string{"Allow Pub Topic:T"}, need: topic("T", protocol.Pub)},
		{custom: []string{"Allow Pub Topic:T"}, need: topic("T", protocol.Sub), why: noPolicy},
		{custom: []string{"Allow Pub Topic:T"}, need: topic("U", protocol.Pub), why: noPolicy},
		{custom: []string{"Allow Pub Group:T"}, need: topic("T", protocol.Pub), why: noPolicy},
		{custom: []string{"Allow All Topic:T"}, need: topic("T", protocol.List)},
		{custom: []string{"Allow Pub Topic:test-abc", "Deny Pub Topic:*"}, need: topic("test-abc", protocol.Pub)},
		{custom: []string{"Allow Pub Topic:test-*", "Deny Pub Topic:test-abc"}, need: topic("test-abc", protocol.Pub), why: denied},
		{custom: []string{"Deny Pub Topic:test*", "Allow Pub Topic:test-*"}, need: topic("test-abc", protocol.Pub)},
		{custom: []string{"Allow All *", "Deny All Topic:*"}, need: topic("T", protocol.Pub), why: denied},
		{custom: []string{"Allow All *"}, need: protocol.Need{Resource: protocol.ResourceCluster, Name: "C", OneOf: protocol.Update}},
		{custom: []string{"Allow Pub Topic:o*r"}, need: topic("other", protocol.Pub), why: noPolicy},
		{custom: []string{"Allow List Topic:ord*"}, need: topic(protocol.EveryName, protocol.List), why: noPolicy},
		{custom: []string{"Allow List Topic:*"}, need: topic(protocol.EveryName, protocol.List)},
		{custom: []string{"Allow Pub Topic:U"}, byDefault: []string{"Allow Pub Topic:*"}, need: topic("T", protocol.Pub)},
		{custom: []string{"Deny Pub Topic:T"}, byDefault: []string{"Allow Pub Topic:*"}, need: topic("T", protocol.Pub), why: denied},
		{custom: []string{"Deny Sub Topic:other", "Allow Pub Topic:oth*"}, need: topic("other", protocol.Pub|protocol.Sub|protocol.Get)},
		{custom: []string{"Allow Pub Topic:T 10.0.0.0/8,127.0.0.1"}, need: topic("T", protocol.Pub)},
		{custom: []string{"Allow Pub Topic:T 10.0.0.0/8,::1"}, need: topic("T", protocol.Pub), why: noPolicy},
		{custom: []string{"Allow Pub Topic:T ::ffff:127.0.0.0/104"}, need: topic("T", protocol.Pub)},
		{custom: []string{"Allow Pub Topic:*", "Deny Pub Topic:o**"}, need: topic("open", protocol.Pub), why: denied},
		{custom: []string{"Allow All Topic:*", "Deny Sub Topic:P"}, need: topic("%LMQ%$P$a", protocol.Sub), why: denied},
		{custom: []string{"Allow All Topic:*", "Deny Sub Topic:P"}, need: topic("%LMQ%$P$a", protocol.Pub)},
		{custom: []string{"Allow All Topic:*", "Deny Sub Topic:P"}, need: topic("%LMQ%$PP$a", protocol.Sub)},
		{custom: []string{"Allow Pub Topic:%LMQ%*", "Deny Pub Topic:P*"}, need: topic("%LMQ%$PP$a", protocol.Pub), why: denied},
		{custom: []string{"Allow Pub Topic:%LMQ%*", "Deny Pub Topic:*"}, need: topic("%LMQ%$P$a", protocol.Pub)},
		{custom: []string{"Allow Sub Topic:%LMQ%$P$a*", "Deny Sub Topic:P"}, need: topic("%LMQ%$P$a", protocol.Sub)},
		{custom: []string{"Deny Sub Topic:P"}, byDefault: []string{"Allow Sub Topic:%LMQ%$P$a"}, need: topic("%LMQ%$P$a", protocol.Sub), why: denied},
		{custom: []string{"Allow Sub Topic:P"}, need: topic("%LMQ%$P$a", protocol.Sub), why: noPolicy},
	} {
		a := newAccounts(t, vfs.NewMem())
		require.NoError(t, a.Create(protocol.UserInfo{Username: "u", Password: "p"}, false))
		if all := append(policies(custom, c.custom...), policies(byDefault, c.byDefault...)...); len(all) > 0 {
			require.NoError(t, a.Grant("User:u", all))
		}
		require.Equal(t, c.why, a.get("u").rules.denyReason(&target{Need: c.need}, netip.MustParseAddr("127.0.0.1")), "%v %v %v", c.custom, c.byDefault, c.need)
	}
}

func TestAccountsArePersistedWithEncryptedPasswords(t *testing.T) {
	disk := vfs.NewMem()
	a := newAccounts(t, disk)
	require.NoError(t, a.Create(protocol.UserInfo{Username: "alice", Password: "hunter2", UserType: "super"}, false))
	require.NoError(t, a.Create(protocol.UserInfo{Username: "bob", Password: "hunter3", UserStatus: "disable"}, false))
	require.NoError(t, a.Grant("User:bob", policies(custom, "allow pub topic:T")))
	text, err := vfs.ReadFile(disk, "/store/config/accounts.json")
	require.NoError(t, err)
	require.NotContains(t, string(text), "hunter")

	b := newAccounts(t, disk)
	require.Equal(t, a.Users(""), b.Users(""))
	require.Equal(t, a.ACLs("", ""), b.ACLs("", ""))
	require.Equal(t, []protocol.UserInfo{{Username: "alice", Password: "hunter2", UserType: "Super", UserStatus: "enable"}}, b.Users("li"))
	require.Equal(t, []protocol.ACLInfo{{Subject: "User:bob", Policies: policies("Custom", "Allow Pub Topic:T")}}, b.ACLs("bo", "pic:T"))

	require.NoError(t, disk.Remove("/store/config/accounts.key"))
	c := NewAccounts(&jsontable.File{Path: "/store/config/accounts.json", FS: disk, Clock: clockwork.NewRealClock(), Log: zerolog.Nop()})
	require.ErrorContains(t, c.Load(), "/store/config/accounts.key is missing")
}

func TestPoliciesAreMerged(t *testing.T) {
	a := newAccounts(t, vfs.NewMem())
	require.NoError(t, a.Create(protocol.UserInfo{Username: "u", Password: "p"}, false))
	require.NoError(t, a.Grant("User:u", policies(custom, "Allow Pub Topic:T 10.0.0.1", "Allow Pub Topic:U")))
	require.NoError(t, a.Grant("User:u", policies("", "Deny Sub Topic:T")))
	acl, err := a.ACL("User:u")
	require.NoError(t, err)
	require.Equal(t, []protocol.PolicyInfo{{PolicyType: custom, Entries: []protocol.PolicyEntry{entry("Deny Sub Topic:T"), entry("Allow Pub Topic:U")}}}, acl.Policies)
	require.NoError(t, a.Revoke("User:u", "", "Topic:T", false))
	require.NoError(t, a.Revoke("User:u", "", "Topic:unknown", false))
	require.NoError(t, a.Revoke("User:u", "", "topic:U", false))
	acl, err = a.ACL("User:u")
	require.NoError(t, err)
	require.Nil(t, acl)
	require.ErrorContains(t, a.Revoke("User:u", "", "", false), "The acl is not exist.")
	require.NoError(t, a.Revoke("User:u", "", "", true))
}

func TestSlaveReplicatesAccountsOfMaster(t *testing.T) {
	master, slave := newAccounts(t, vfs.NewMem()), newAccounts(t, vfs.NewMem())
	for _, name := range []string{"a", "b"} {
		require.NoError(t, master.Create(protocol.UserInfo{Username: name, Password: "p" + name}, false))
	}
	require.NoError(t, master.Grant("User:a", policies(custom, "Allow Pub Topic:T")))
	require.NoError(t, slave.Create(protocol.UserInfo{Username: "old", Password: "p"}, false))
	require.NoError(t, slave.Follow(master.Users(""), master.ACLs("", "")))
	require.Equal(t, master.Users(""), slave.Users(""))
	require.Equal(t, master.ACLs("", ""), slave.ACLs("", ""))
	masked := master.Users("")
	masked[0].Password, masked[0].UserStatus = protocol.HiddenPassword, disabled
	require.NoError(t, slave.Follow(masked, nil))
	user, _ := slave.User("a")
	require.Equal(t, protocol.UserInfo{Username: "a", Password: "pa", UserType: normalUser, UserStatus: disabled}, user)
}

func TestAllEntriesForOneResourceApply(t *testing.T) {
	a := newAccounts(t, vfs.NewMem())
	require.NoError(t, a.Create(protocol.UserInfo{Username: "u", Password: "p"}, false))
	both := []protocol.PolicyInfo{{PolicyType: custom, Entries: []protocol.PolicyEntry{entry("Deny Pub Topic:T"), entry("Allow All Topic:T")}}}
	for range 2 { // a slave may forward a change that its master has already applied
		require.NoError(t, a.Grant("User:u", both))
		require.Equal(t, both, a.ACLs("", "")[0].Policies)
		require.Equal(t, denied, a.get("u").rules.denyReason(&target{Need: remoting.OnTopic("T", protocol.Pub)}, netip.Addr{}))
	}
}

func TestMalformedEntryInFileAllowsNothing(t *testing.T) {
	for _, malformed := range []string{"deny Pub Topic:T", "Never Pub Topic:T", "Allow Pub Topic:T 10.0.0.*"} {
		rs := newRules(&protocol.ACLInfo{Policies: policies(custom, malformed)})
		require.NotEmpty(t, rs.denyReason(&target{Need: remoting.OnTopic("T", protocol.Pub)}, netip.IPv6Loopback()), malformed)
	}
}

func TestEmptyKeyFileIsRegenerated(t *testing.T) {
	disk := vfs.NewMem()
	require.NoError(t, vfs.MkdirAllSync(disk, "/store/config"))
	f, err := disk.Open("/store/config/accounts.key", vfs.Private)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.NoError(t, newAccounts(t, disk).Create(protocol.UserInfo{Username: "u", Password: "p"}, false))
	require.Len(t, newAccounts(t, disk).Users(""), 1)
}
