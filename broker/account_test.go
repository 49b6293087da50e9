// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/authadmin"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// securedBroker is a Broker with authentication and authorization enabled.
type securedBroker struct {
	*liveBroker
	t *testing.T
}

const (
	rootName     = "root"
	rootPassword = "secret-of-root"
)

func newSecuredBroker(t *testing.T, change func(*Config)) *securedBroker {
	return &securedBroker{t: t, liveBroker: newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), func(c *Config) {
		c.AuthenticationEnabled, c.AuthorizationEnabled = true, true
		c.InitAuthenticationUser = `{"username":"` + rootName + `","password":"` + rootPassword + `"}`
		if change != nil {
			change(c)
		}
	})}
}

// as sends a request signed by the named user, or unsigned if the name is empty.
func (b *securedBroker) as(name, password string, code int32, fields, body string) *protocol.Command {
	b.t.Helper()
	req := remotingtest.Request(code, fields, body)
	if name != "" {
		remoting.Credentials{AccessKey: name, SecretKey: password}.Sign(req)
	}
	resp, err := b.Handle(b.t.Context(), &fakePeer{id: 1}, req)
	require.NoError(b.t, err)
	return resp
}

func (b *securedBroker) byRoot(code int32, fields, body string) *protocol.Command {
	b.t.Helper()
	resp := b.as(rootName, rootPassword, code, fields, body)
	require.Equal(b.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

func (b *securedBroker) requireRejected(resp *protocol.Command, why string) {
	b.t.Helper()
	require.Equal(b.t, protocol.NoPermission, resp.Code, resp.Remark)
	require.Contains(b.t, resp.Remark, why)
}

func TestSendIsAuthenticatedAndAuthorized(t *testing.T) {
	b := newSecuredBroker(t, nil)
	send := func(name, password string) *protocol.Command {
		return b.as(name, password, protocol.SendMessage, sendFields("T", ""), "m")
	}
	b.requireRejected(send("", ""), "username cannot be null.")
	b.requireRejected(send("alice", "pw"), "check signature failed.")
	b.byRoot(protocol.AuthCreateUser, "username=alice", `{"password":"pw"}`)
	b.requireRejected(send("alice", "other"), "check signature failed.")
	b.requireRejected(send("alice", "pw"), "User:alice has no permission to access Topic:T from 10.0.0.1, no matched policies.")
	policy := func(entry string) string { return `{"subject":"User:alice","policies":[{"entries":[` + entry + `]}]}` }
	b.byRoot(protocol.AuthCreateAcl, "subject=User:alice", policy(`{"resource":"Topic:T","actions":["Pub"],"decision":"Allow"}`))
	require.Equal(t, protocol.Success, send("alice", "pw").Code)
	b.byRoot(protocol.AuthUpdateAcl, "subject=User:alice", policy(`{"resource":"Topic:T","actions":["Pub"],"decision":"Deny"}`))
	b.requireRejected(send("alice", "pw"), "the decision is deny.")
	b.byRoot(protocol.AuthUpdateUser, "username=alice", `{"userStatus":"disable"}`)
	b.requireRejected(send("alice", "pw"), "check signature failed.")
	b.byRoot(protocol.AuthDeleteUser, "username=alice", "")
	b.byRoot(protocol.AuthCreateUser, "username=alice", `{"password":"pw"}`)
	b.requireRejected(send("alice", "pw"), "no matched policies.")
}

// A user with Update permission on the cluster cannot escalate to a super user.
func TestOnlySuperUsersCreateSuperUsers(t *testing.T) {
	b := newSecuredBroker(t, nil)
	b.byRoot(protocol.AuthCreateUser, "username=op", `{"password":"pw"}`)
	b.byRoot(protocol.AuthCreateAcl, "subject=User:op", `{"policies":[{"entries":[{"resource":"Cluster:*","actions":["Update","Get"],"decision":"Allow"}]}]}`)
	byOp := func(code int32, fields, body string) *protocol.Command { return b.as("op", "pw", code, fields, body) }
	require.Equal(t, protocol.Success, byOp(protocol.AuthCreateUser, "username=eve", `{"password":"pw"}`).Code)
	require.Equal(t, "The super user can only be create by super user", byOp(protocol.AuthCreateUser, "username=eva", `{"password":"pw","userType":"super"}`).Remark)
	require.Equal(t, authadmin.SuperUserOnly, byOp(protocol.AuthUpdateUser, "username=eve", `{"userType":"Super"}`).Remark)
	b.requireRejected(byOp(protocol.AuthUpdateUser, "username=root", `{"password":"mine"}`), authadmin.SuperUserOnly)
	b.requireRejected(byOp(protocol.AuthDeleteUser, "username=root", ""), authadmin.SuperUserOnly)

	require.JSONEq(t, `{"password":"******","userStatus":"enable","userType":"Normal","username":"eve"}`, string(byOp(protocol.AuthGetUser, "username=eve", "").Body))
	require.NotContains(t, string(byOp(protocol.AuthListUser, "", "").Body), rootPassword)
	require.Contains(t, string(b.byRoot(protocol.AuthListUser, "", "").Body), rootPassword)
	require.NotContains(t, string(byOp(protocol.GetBrokerConfig, "", "").Body), rootPassword)
}

func TestAuthenticationWhitelist(t *testing.T) {
	b := newSecuredBroker(t, func(c *Config) {
		c.AuthenticationWhitelist = "28, apache.rocketmq.v2.QueryRouteRequest, 26"
		c.AuthorizationWhitelist = "28"
	})
	require.Equal(t, protocol.Success, b.as("", "", protocol.GetBrokerRuntimeInfo, "", "").Code)
	b.requireRejected(b.as("", "", protocol.GetBrokerConfig, "", ""), "username cannot be null.")
	b.requireRejected(b.as(rootName, "guessed", protocol.GetBrokerConfig, "", ""), "username cannot be null.")
}

func TestUsersAreReplicatedToSlaves(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newPair(t, func(c *Config) {
			c.AuthenticationEnabled, c.AuthorizationEnabled = true, true
			c.InnerClientCredentials = `{"accessKey":"inner","secretKey":"pw"}`
		})
		alice := protocol.UserInfo{Username: "alice", Password: "pw", UserType: "Normal", UserStatus: "enable"}
		require.NoError(t, p.master.auth.Accounts.Create(alice, false))
		require.NoError(t, p.master.auth.Accounts.Grant("User:alice", []protocol.PolicyInfo{{Entries: []protocol.PolicyEntry{
			{Resource: "Topic:T", Actions: []string{"Pub"}, Decision: "Allow"},
		}}}))
		p.until("the slave replicates the ACL", func() bool { return len(p.slave.auth.Accounts.ACLs("alice", "")) == 1 })
		replicated, _ := p.slave.auth.Accounts.User("alice")
		require.Equal(t, alice, replicated)

		// Admin tools send the same request to the master and the slave.
		req := remotingtest.Request(protocol.AuthCreateUser, "username=alice", `{"password":"pw"}`)
		remoting.Credentials{AccessKey: "inner", SecretKey: "pw"}.Sign(req)
		resp, err := p.slave.Handle(t.Context(), &fakePeer{id: 1}, req)
		require.NoError(t, err)
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		require.NoError(t, p.master.auth.Accounts.Delete("alice"))
		p.until("the slave deletes the user", func() bool { _, known := p.slave.auth.Accounts.User("alice"); return !known })
	})
}

func TestUsersAreReplicatedWithoutInternalCredentials(t *testing.T) {
	for name, initial := range map[string]string{"no users": "", "an initial user": `{"username":"root","password":"secret"}`} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := newSyncPair(t, func(c *Config) { // without a NameServer
					c.InitAuthenticationUser = initial
					if c.BrokerID != 0 {
						c.BindAddress = dialerHost
					}
				})
				alice := protocol.UserInfo{Username: "alice", Password: "of-alice", UserType: "Normal", UserStatus: "enable"}
				require.NoError(t, p.master.auth.Accounts.Create(alice, false))
				testkit.Eventually(t, func() bool { user, _ := p.slave.auth.Accounts.User("alice"); return user == alice }, "the slave replicates the user")

				client := dial(t, p.master, "10911") // on the slave's host
				require.NotContains(t, string(client.call(protocol.AuthListUser, "", "").Body), alice.Password)
				require.NotContains(t, string(client.call(protocol.AuthListUser, "rocketdReplica=true", "").Body), alice.Password)
			})
		})
	}
}

func TestARebuiltReplicaDoesNotCopyADeletedUserFromAnotherMaster(t *testing.T) {
	for name, deleted := range map[string]bool{"deleted": true, "never created": false} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p := &virtualPair{pair{t: t, slaveDisk: vfs.NewMem(), change: func(c *Config) { c.InnerClientCredentials = `{"accessKey":"inner","secretKey":"pw"}` }}}
				p.serveNames("names:9876", "0.0.0.0:12911")
				other := p.run(vfs.NewMem(), func(c *Config) { c.BrokerName, c.ListenPort, c.HAListenPort = "other", 12911, 12912 })
				p.runMaster(vfs.NewMem())
				time.Sleep(10 * time.Second) // the master has looked for users to copy
				alice := protocol.UserInfo{Username: "alice", Password: "pw", UserType: "Normal", UserStatus: "enable"}
				require.NoError(t, other.auth.Accounts.Create(alice, false))
				if deleted {
					require.NoError(t, p.master.auth.Accounts.Create(alice, false))
					require.NoError(t, p.master.auth.Accounts.Delete("alice"))
				}
				p.runSlave()
				time.Sleep(15 * time.Second)
				require.NoError(t, p.slave.stop())
				require.NoError(t, p.master.stop())
				p.runMaster(p.slaveDisk)
				time.Sleep(10 * time.Second)
				_, copied := p.master.auth.Accounts.User("alice")
				require.Equal(t, !deleted, copied)
			})
		})
	}
}

func TestPasswordsAreHiddenFromAHostThatIsNoReplica(t *testing.T) {
	b := newBareBroker(t, nil)
	require.NoError(t, b.auth.Accounts.Create(protocol.UserInfo{Username: "alice", Password: "of-alice", UserType: "Normal"}, false))
	require.Contains(t, string(b.call(protocol.AuthListUser, "rocketdReplica=true", "").Body), protocol.HiddenPassword)
}

func TestASlaveWithoutAnHAConnectionMustRetryItsRequestForUsers(t *testing.T) {
	b := newBareBroker(t, nil)
	require.NoError(t, b.auth.Accounts.Create(protocol.UserInfo{Username: "alice", Password: "of-alice", UserType: "Normal"}, false))
	resp := b.call(protocol.AuthListUser, "rocketdReplica="+(&fakePeer{id: 1}).RemoteAddr(), "")
	require.Equal(t, protocol.SystemBusy, resp.Code)
	require.Empty(t, resp.Body)
}

func TestASlaveDoesNotConfirmUsersThatItsMasterWasTooBusyToSend(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, nil)
		p.rejected.Store(protocol.AuthListUser)
		resp, err := p.master.Handle(t.Context(), &fakePeer{id: 1}, remotingtest.Request(protocol.AuthCreateUser, "username=alice", `{"password":"pw"}`))
		require.NoError(t, err)
		require.Equal(t, protocol.FlushSlaveTimeout, resp.Code)
	})
}

func TestTheInternalAccountCannotBeLockedOut(t *testing.T) {
	b := newSecuredBroker(t, func(c *Config) { c.InnerClientCredentials = `{"accessKey":"inner","secretKey":"secret"}` })
	const key = "innerClientAuthenticationCredentials"
	require.Contains(t, b.as(rootName, rootPassword, protocol.AuthDeleteUser, "username=inner", "").Remark, key)
	for _, change := range []string{`{"userStatus":"Disable"}`, `{"userType":"normal"}`, `{"password":"other"}`} {
		require.Contains(t, b.as(rootName, rootPassword, protocol.AuthUpdateUser, "username=inner", change).Remark, key)
	}
	for _, change := range []string{`{"password":"secret"}`, `{"password":"******","userType":"Super","userStatus":"enable"}`} {
		b.byRoot(protocol.AuthUpdateUser, "username=inner", change)
	}
	require.Equal(t, protocol.Success, b.as("inner", "secret", protocol.AuthListUser, "", "").Code)
}
