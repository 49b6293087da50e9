// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/model/rpc"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

func holdAllGroups(cfg *Config) { cfg.SubscriptionHoldEnable, cfg.EnablePropertyFilter = true, true }

// startHoldingGroup gives group G an offset and a member that subscribes to tag B. It then sends the tags X, A, B and A.
func startHoldingGroup(g *memberGroup, master *liveMember) {
	c := g.staleClient(master, nil)
	resp := c.call(protocol.HeartBeat, "", `{"clientID":"b","consumerDataSet":[{"groupName":"G","messageModel":"CLUSTERING",`+
		`"subscriptionDataSet":[{"topic":"T","subString":"TAGS='B'","expressionType":"SQL92","subVersion":1}]}]}`)
	require.Equal(g.t, protocol.Success, resp.Code, resp.Remark)
	require.Equal(g.t, protocol.Success, c.call(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=0", "").Code)
	require.NoError(g.t, c.conn.Close()) // so that no later master gets its heartbeat
	for _, tag := range []string{"X", "A", "B", "A"} {
		require.NoError(g.t, g.sendWith(master, tag, props("TAGS="+tag)))
	}
}

// pullTagA returns how many messages a member with tag A gets: 0 while the members are unknown, and 1 while B is held.
func pullTagA(g *memberGroup, master *liveMember) int {
	resp := g.staleClient(master, nil).call(protocol.PullMessage, pullFields("T", 0, "sysFlag=4 subscription=A"), "")
	require.Contains(g.t, []int32{protocol.Success, protocol.PullNotFound}, resp.Code, resp.Remark)
	return len(messagesIn(g.t, resp))
}

func TestAPlannedSwitchHandsOverTheSubscriptions(t *testing.T) {
	inElectedModes(t, holdAllGroups, func(t *testing.T, g *memberGroup, elect func(int64)) {
		startHoldingGroup(g, g.master("<one>"))
		elect(2)
		elect(3)
		require.Equal(t, 1, pullTagA(g, g.elected()), "after electMaster")
		g.elected().stop()
		testkit.Eventually(t, func() bool { return g.elected() != nil }, "another replica is master")
		master := g.master("<two>")
		require.Equal(t, 1, pullTagA(g, master), "after a shutdown")
		time.Sleep(holdGrace)
		require.Equal(t, 2, pullTagA(g, master), "the other member has not returned")
	})
}

// addTagX declares a new filter of G. The first message has that tag, so pullTagA returns 0 unless the master skips it.
func addTagX(g *memberGroup, master *liveMember) {
	c := g.staleClient(master, nil)
	resp := c.call(protocol.HeartBeat, "", `{"clientID":"x","consumerDataSet":[{"groupName":"G","messageModel":"CLUSTERING",`+
		`"subscriptionDataSet":[{"topic":"T","subString":"X","subVersion":1}]}]}`)
	require.Equal(g.t, protocol.Success, resp.Code, resp.Remark)
	require.NoError(g.t, c.conn.Close())
}

func TestNoReplicaKeepsAListThatLacksANewSubscription(t *testing.T) {
	for _, aborted := range []bool{false, true} {
		t.Run(fmt.Sprint("aborted=", aborted), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				g := newMachines(t)
				g.useController()
				for _, m := range g.members {
					m.disk, m.configure = vfs.NewMem(), holdAllGroups
					g.start(m)
				}
				g.awaitAllInSync()
				master := g.master("<one>")
				startHoldingGroup(g, master)
				savedList := func(m *liveMember) string {
					text, err := vfs.ReadFile(m.disk, m.current.Load().cfg.Load().StorePathRootDir+"/config/leases.json")
					require.NoError(t, err)
					return string(text)
				}
				manager := master.current.Load().replication
				var version protocol.DataVersion
				manager.StampVersion(&version)
				announcement := fmt.Sprintf("clusterName=DefaultCluster brokerName=broker-a designateElect=true brokerId=2 %s=%d", rpc.ExtHandover, version.StateVersion)
				_, err := g.admin(master, protocol.ControllerElectMaster, announcement, "") // no election follows
				require.NoError(t, err)
				require.NoError(t, manager.SaveLeases())
				require.Contains(t, savedList(g.members[1]), "subscriptions")
				if aborted {
					testkit.Eventually(t, func() bool { return !manager.HandingOver() }, "the master serves again")
				}
				addTagX(g, master)
				for _, m := range g.members {
					if aborted {
						require.NotContains(t, savedList(m), "subscriptions")
					} else {
						require.Contains(t, savedList(m), `"expression":"X"`)
					}
				}
			})
		})
	}
}

func TestACrashJustAfterARestartSkipsNoMessageOfANewSubscription(t *testing.T) {
	popTagX := func(g *memberGroup, master *liveMember) {
		resp := g.staleClient(master, nil).call(protocol.Notification, popFields("T", "expType=TAG exp=X"), "")
		require.Equal(g.t, protocol.Success, resp.Code, resp.Remark)
	}
	for name, declare := range map[string]func(*memberGroup, *liveMember){"heartbeat": addTagX, "pop": popTagX} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newLiteModel(t, 1, 1)
				m.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","attributes":{"+subscription.hold":"true"}}`)
				startHoldingGroup(m.g, m.master)
				m.master.stop()
				m.start(m.master)
				m.awaitMaster()
				declare(m.g, m.master)
				m.kill()
				require.Zero(t, pullTagA(m.g, m.master))
			})
		})
	}
}

func TestAGroupWithOnlyAStartOffsetIsHeldAfterACrash(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newLiteModel(t, 1, 1)
		m.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","attributes":{"+subscription.hold":"true"}}`)
		for _, tag := range []string{"B", "A"} {
			require.NoError(t, m.g.sendWith(m.master, tag, props("TAGS="+tag)))
		}
		m.must(protocol.HeartBeat, "", `{"clientID":"b","consumerDataSet":[{"groupName":"G","messageModel":"CLUSTERING","consumeType":"CONSUME_PASSIVELY",`+
			`"consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","subscriptionDataSet":[{"topic":"T","subString":"B"}]}]}`)
		time.Sleep(15 * time.Second) // the Broker saves its offsets
		m.kill()
		require.Zero(t, pullTagA(m.g, m.master))
		time.Sleep(holdGrace)
		require.Equal(t, 1, pullTagA(m.g, m.master))
	})
}

func TestARestartedMasterWaitsForUnknownSubscriptions(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newLiteModel(t, 1, 1)
		m.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"G","attributes":{"+subscription.hold":"true"}}`)
		restart := func(downtime time.Duration) {
			m.master.stop()
			time.Sleep(downtime)
			m.start(m.master)
			m.awaitMaster()
		}
		startHoldingGroup(m.g, m.master)
		restart(5 * time.Second)
		require.Zero(t, pullTagA(m.g, m.master), "a member with a new filter may have started meanwhile")
		time.Sleep(holdGrace)
		require.Equal(t, 2, pullTagA(m.g, m.master))

		m.kill()
		require.Zero(t, pullTagA(m.g, m.master), "a member may have joined just before the crash")
		time.Sleep(holdGrace)
		require.Equal(t, 2, pullTagA(m.g, m.master))

		restart(holdGrace)
		require.Zero(t, pullTagA(m.g, m.master), "the members may have changed")
	})
}
