// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bytes"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// dialerHost is the source of all connections of the in-memory network.
const dialerHost = "127.0.0.1"

// newPairWithUser returns Brokers without credentials, after the slave has replicated a user with its password.
func newPairWithUser(t *testing.T, masterHost string) (*virtualPair, protocol.UserInfo) {
	p := &virtualPair{pair{t: t, masterDisk: vfs.NewMem(), slaveDisk: vfs.NewMem()}}
	p.change = func(c *Config) {
		if c.BrokerID == 0 {
			c.BindAddress = masterHost
		}
	}
	p.serveNames("names:9876")
	p.runMaster(p.masterDisk)
	p.runSlave()
	p.slave.setMaster(masterHost+":10911", masterHost+":10912")
	p.send("T", 1)
	p.mustCall(protocol.AuthCreateUser, "username=alice", `{"password":"of-alice"}`)
	alice, _ := p.master.auth.Accounts.User("alice")
	testkit.Eventually(t, func() bool { user, _ := p.slave.auth.Accounts.User("alice"); return user == alice }, "the slave has the user")
	return p, alice
}

func TestS12AClientOnASlavesHostGetsNoPassword(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, alice := newPairWithUser(t, "0.0.0.0")
		client := dial(t, p.master, "10911")
		for _, fields := range []string{
			"rocketdReplica=true",
			"rocketdReplica=true AccessKey=rocketd-replica-1",
			"rocketdReplica=true AccessKey=rocketd-replica-1 Signature=wrong",
			"rocketdReplica=true AccessKey=rocketd-replica-2 Signature=wrong",
		} {
			resp := client.call(protocol.AuthListUser, fields, "")
			require.NotContains(t, string(resp.Body), alice.Password, fields)
			require.Contains(t, string(resp.Body), protocol.HiddenPassword, fields)
			require.Contains(t, string(client.call(protocol.AuthGetUser, fields+" username=alice", "").Body), protocol.HiddenPassword, fields)
		}
	})
}

func TestAMasterWithoutCredentialsRestoresPasswordsFromItsSlave(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, alice := newPairWithUser(t, dialerHost)
		require.NoError(t, p.master.stop())
		require.NoError(t, vfs.RemoveAll(p.masterDisk, "/store/config"))
		p.runMaster(p.masterDisk)
		require.Subset(t, []string{"accounts.json"}, p.master.replication.Manifest.Lost(), "the other files are restored during the start")
		p.mustCall(protocol.AuthCreateUser, "username=bob", `{"password":"of-bob"}`) // must not cancel the restore
		testkit.Eventually(t, func() bool { return len(p.master.replication.Manifest.Lost()) == 0 }, "the restore")
		restored, _ := p.master.auth.Accounts.User("alice")
		require.Equal(t, alice, restored)
	})
}

// A master before 0.3.0 does not sign its request, and would take masked passwords for a complete restore.
func TestASlaveRejectsTheRestoreOfAMasterThatIsTooOld(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, _ := newPairWithUser(t, dialerHost)
		conn, err := p.network.Dial(t.Context(), "tcp", "slave:10911")
		require.NoError(t, err)
		master := &testConn{Raw: remotingtest.NewRaw(t, conn), t: t}
		resp := master.call(protocol.AuthListUser, "rocketdReplica=true", "")
		require.Equal(t, protocol.SystemBusy, resp.Code)
		require.Contains(t, resp.Remark, "the master runs a release of rocketd before")
		require.Empty(t, resp.Body)
	})
}

func (p *virtualPair) createUser(name string) *protocol.Command {
	resp, err := p.master.Handle(p.t.Context(), &fakePeer{id: 1}, remotingtest.Request(protocol.AuthCreateUser, "username="+name, `{"password":"pw"}`))
	require.NoError(p.t, err)
	return resp
}

func TestAFailedDialbackStopsOnlyUserChanges(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) {
			if c.BrokerID == 0 {
				c.NamesrvAddr = "names:9876" // not running yet, so the master cannot find the slave
			}
		})
		require.Contains(t, p.createUser("alice").Remark, "an unverified slave gets no passwords")
		time.Sleep(20 * time.Second)
		p.send("T", 1)
		p.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"H"}`)
		p.awaitInSync(1)

		p.serveNames("names:9876")
		testkit.Eventually(t, func() bool { _, known := p.slave.auth.Accounts.User("alice"); return known }, "the slave retries")
		require.Equal(t, protocol.Success, p.createUser("bob").Code)
	})
}

// staleConn is reset by its next dialback once reset is set, like an idle connection to a host that has rebooted.
type staleConn struct {
	net.Conn
	reset *atomic.Bool
}

func (c staleConn) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("rocketdDialback")) && c.reset.CompareAndSwap(true, false) {
		return 0, errors.Join(syscall.ECONNRESET, c.Close())
	}
	return c.Conn.Write(b)
}

func TestAReturningSlaveIsNotInSyncWithoutNewUsers(t *testing.T) {
	for name, whileDown := range map[string]func(*virtualPair){
		"rebooted": func(p *virtualPair) { p.resetDialback.Store(true) },
		"rebooted before this master's first dialback": func(p *virtualPair) {
			require.NoError(p.t, p.master.stop())
			p.runMaster(p.masterDisk)
			p.resetDialback.Store(true)
		},
		"moved": func(p *virtualPair) {
			p.change = func(c *Config) { c.ListenPort = 11911 }
			p.slavePort.Store(11911)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				p, _ := newPairWithUser(t, dialerHost)
				require.NoError(t, p.slave.stop())
				p.mustCall(protocol.AuthCreateUser, "username=bob", `{"password":"of-bob"}`)
				whileDown(p)
				p.runSlave()
				p.slave.setMaster(dialerHost+":10911", dialerHost+":10912")
				testkit.Eventually(t, func() bool { _, known := p.slave.auth.Accounts.User("bob"); return known }, "the slave has the user")
				require.False(t, p.resetDialback.Load(), "no dialback has found its connection reset")
				require.NotContains(t, p.logs.String(), "hides its users' passwords", "the slave was in sync without the user")
			})
		})
	}
}

func TestUsersAreReplicatedToAnotherPortWhileTheNameServerIsDown(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newSyncPair(t, func(c *Config) {
			c.NamesrvAddr = "names:9876" // not running
			if c.BrokerID != 0 {
				c.BindAddress, c.ListenPort = dialerHost, 11911
			}
		})
		resp := p.createUser("alice")
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		alice, _ := p.slave.auth.Accounts.User("alice")
		require.Equal(t, "pw", alice.Password)
	})
}

func TestASlaveKeepsUsersThatItsMasterCannotRestore(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p, alice := newPairWithUser(t, "0.0.0.0") // the master's requests come from another address
		require.NoError(t, p.master.stop())
		require.NoError(t, vfs.RemoveAll(p.masterDisk, "/store/config"))
		p.change = func(c *Config) { c.BrokerRole, c.InSyncReplicas = store.SyncMaster, 2 }
		p.runMaster(p.masterDisk)
		require.Contains(t, p.createUser("bob").Remark, "to discard the lost users")
		time.Sleep(time.Minute)
		p.send("T", 1)
		kept, _ := p.slave.auth.Accounts.User("alice")
		require.Equal(t, alice, kept)
	})
}

func TestDialbackDoesNotVerifyAConfiguredPassword(t *testing.T) {
	b := newBareBroker(t, func(c *Config) { c.InnerClientCredentials = `{"accessKey":"inner","secretKey":"pw"}` })
	signed := remotingtest.Request(protocol.AuthListUser, "", "")
	remoting.Credentials{AccessKey: "inner", SecretKey: "pw"}.Sign(signed)
	fields, err := fastjson.Marshal(signed.Fields)
	require.NoError(t, err)
	require.Equal(t, "false", string(b.call(protocol.AuthListUser, "rocketdDialback=true", string(fields)).Body))
}

func TestS12AnInvalidNameServerAddressIsMasked(t *testing.T) {
	err := CheckNameServers("http://user:secret@names/list")
	require.ErrorContains(t, err, "names/list")
	require.NotContains(t, err.Error(), "secret")
}
