// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

const connectorAccount = `accounts:
- {accessKey: connector, secretKey: its-secret, topicPerms: [Own=SUB], groupPerms: [Own=SUB]}
- {accessKey: operator, secretKey: its-secret, admin: true, topicPerms: [Own=SUB]}
`

func TestOrdinaryAccountListsItsOwnTopicsAndGroups(t *testing.T) {
	for key, filtered := range map[string]bool{"aclEnable=true": true, "authorizationDryRun=true": false} {
		b := brokerWithFile(t, connectorAccount, "aclEnable=true", key)
		for _, name := range []string{"Own", "Other"} {
			require.NoError(t, b.topics.Put(protocol.NewTopicConfig(name, 1, 1, 6)))
			require.NoError(t, b.groups.Put(protocol.NewGroupConfig(name)))
			require.NoError(t, b.groups.Forbid(name, "T", protocol.PermRead, true))
		}
		for _, code := range []int32{protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig} {
			require.Contains(t, string(b.as("operator", "its-secret", code, "", "").Body), `"Other"`)
			list := string(b.as("connector", "its-secret", code, "", "").Body)
			require.Contains(t, list, `"Own"`)
			if !filtered {
				require.Contains(t, list, `"Other"`)
				continue
			}
			require.NotContains(t, list, `"Other"`)
			require.Empty(t, b.as("connector", "wrong", code, "", "").Body)
			for _, field := range []string{"rocketdTool=true", "chunkOffset=0", "changedSince=1", "removedTopics=true"} {
				require.Contains(t, b.as("connector", "its-secret", code, field, "").Remark, "Need admin permission", field)
			}
		}
	}
}

// slaveHostPeer has the IP address of a slave on the in-memory network.
type slaveHostPeer struct{ *fakePeer }

func (slaveHostPeer) RemoteAddr() string { return "127.0.0.1:999" }

func TestSlaveHostGetsNoFilteredList(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		p := newVirtualPair(t)
		p.send("T", 1)
		require.NoError(t, p.slave.stop())
		require.NoError(t, p.master.stop())
		require.NoError(t, p.masterDisk.MkdirAll("/installed/conf"))
		require.NoError(t, vfs.WriteFile(p.masterDisk, "/installed/conf/plain_acl.yml", []byte(connectorAccount)))
		p.change = func(c *Config) {
			c.ACLEnable, c.RocketmqHome = c.BrokerID == 0, "/installed"
			c.InnerClientCredentials = `{"accessKey":"inner","secretKey":"pw"}`
		}
		p.runMaster(p.masterDisk)
		p.runSlave()
		testkit.Eventually(t, func() bool { return len(p.master.replication.Status().HAConnectionInfo) == 1 }, "the slave connects")
		list := func(peer remoting.Peer, account string, code int32) *protocol.Command {
			req := remotingtest.Request(code, "", "")
			remoting.Credentials{AccessKey: account, SecretKey: "its-secret"}.Sign(req)
			resp, err := p.master.Handle(t.Context(), peer, req)
			require.NoError(t, err)
			return resp
		}
		slave := slaveHostPeer{&fakePeer{id: 101}}
		for _, code := range []int32{protocol.GetAllTopicConfig, protocol.GetAllSubscriptionGroupConfig} {
			require.Contains(t, list(slave, "connector", code).Remark, "Need admin permission")
			require.Equal(t, protocol.Success, list(slave, "operator", code).Code)
			require.Equal(t, protocol.Success, list(&fakePeer{id: 102}, "connector", code).Code)
		}
	})
}

// vipPeer is connected to the VIP channel.
type vipPeer struct{ *fakePeer }

func (vipPeer) LocalAddr() string { return "127.0.0.1:10909" }

func TestJavaSlaveWithoutHAConnectionGetsNoFilteredList(t *testing.T) {
	b := brokerWithFile(t, connectorAccount, "aclEnable=true", "listenPort=10911")
	call := func(peer remoting.Peer, account string, code int32) int32 {
		req := remotingtest.Request(code, "", "")
		remoting.Credentials{AccessKey: account, SecretKey: "its-secret"}.Sign(req)
		resp, err := b.Handle(t.Context(), peer, req)
		require.NoError(t, err)
		return resp.Code
	}
	slave := &fakePeer{id: 101}
	for account, allowed := range map[string]bool{"connector": false, "operator": true} {
		require.Equal(t, protocol.Success, call(vipPeer{slave}, account, protocol.GetAllTopicConfig), "it may be the dashboard")
		require.Equal(t, allowed, call(slave, account, protocol.GetAllDelayOffset) == protocol.Success)
		require.Equal(t, allowed, call(vipPeer{slave}, account, protocol.GetAllTopicConfig) == protocol.Success)
		require.Equal(t, allowed, call(slave, account, protocol.GetAllSubscriptionGroupConfig) == protocol.Success)
	}
	otherHost := slaveHostPeer{&fakePeer{id: 102}}
	require.Equal(t, protocol.Success, call(otherHost, "connector", protocol.GetAllSubscriptionGroupConfig))
}

func TestAuthorizationAndHandlerReadTheSameKeys(t *testing.T) {
	b := brokerWithFile(t, connectorAccount, "aclEnable=true")
	for consumers, allowed := range map[string]bool{
		`"ConsumerDataSet":[{"group_name":"Other"}]`:                     false,
		`"consumerDataSet":[{"GroupName":"Own","groupName":"Other"}]`:    false,
		`"consumerDataSet":[{"groupName":"Own","GroupName":"Other"}]`:    true,
		`"consumerDataSet":[],"ConsumerDataSet":[{"groupName":"Other"}]`: true,
	} {
		resp := b.as("connector", "its-secret", protocol.HeartBeat, "", `{"clientID":"c",`+consumers+`}`)
		require.Equal(t, allowed, resp.Code == protocol.Success, consumers)
		_, joined := b.clients.Consumers.Group("Other")
		require.False(t, joined, consumers)
	}
}
