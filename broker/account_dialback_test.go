// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testkit"
	"rocketd/protocol"
	"rocketd/vfs"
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
		for fields, want := range map[string]string{
			"rocketdReplica=true":                                             protocol.HiddenPassword,
			"rocketdReplica=true AccessKey=rocketd-replica-1":                 "has not signed",
			"rocketdReplica=true AccessKey=rocketd-replica-1 Signature=wrong": "has not signed",
			"rocketdReplica=true AccessKey=rocketd-replica-2 Signature=wrong": "failed to verify",
		} {
			resp := client.call(protocol.AuthListUser, fields, "")
			require.NotContains(t, string(resp.Body), alice.Password, fields)
			require.Contains(t, resp.Remark+string(resp.Body), want, fields)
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
