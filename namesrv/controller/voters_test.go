// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

// addMember returns the index of a new member, which has not started.
func (c *cluster) addMember(id, peers string) int {
	i, cfg := len(c.configs), c.configs[0]
	cfg.BindAddress, cfg.ControllerStorePath = fmt.Sprintf("10.0.0.%d", i+1), filepath.Join(filepath.Dir(cfg.ControllerStorePath), fmt.Sprint(i))
	cfg.DLedgerPeers, cfg.DLedgerSelfID = peers, id
	c.configs, c.stops = append(c.configs, cfg), append(c.stops, func() {})
	return i
}

func (c *cluster) updateVoters(h protocol.UpdateVotersHeader) (resp *protocol.Command) {
	c.eventually(func() bool {
		resp = call(c, protocol.UpdateVoters, h, nil)
		return resp.Code != protocol.ControllerNotLeader
	}, "a leader decides")
	return resp
}

func (c *cluster) awaitVoters(entries ...string) {
	c.t.Helper()
	c.eventually(func() bool {
		var all protocol.Voters
		_ = fastjson.Unmarshal(call(c, protocol.GetVoters, protocol.Empty{}, nil).Body, &all) // empty after a rejection
		return slices.EqualFunc(all.Members, entries, func(m protocol.VoterState, entry string) bool {
			return m.Entry == entry && m.Role != "non-voter" && m.Problem == ""
		})
	}, fmt.Sprint("the voters are ", entries))
}

// The new member's id sorts first, so every member's position in the new key differs from its Raft id.
func TestTheLeaderIsReplacedOnline(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		c.startAll()
		c.ok(c.apply(groupName, 1))
		old := c.leader()
		entries := append(slices.Delete(strings.Split(c.configs[0].DLedgerPeers, ";"), old, old+1), "a0-"+addrOf(3))
		peers := strings.Join(entries, ";")
		c.start(c.addMember("a0", peers))
		require.Contains(t, c.updateVoters(protocol.UpdateVotersHeader{Add: "a0"}).Remark, "add a member as in n")
		c.ok(c.updateVoters(protocol.UpdateVotersHeader{Add: entries[2]}))
		c.awaitVoters(append(strings.Split(c.configs[0].DLedgerPeers, ";"), entries[2])...)
		c.ok(c.updateVoters(protocol.UpdateVotersHeader{Remove: c.configs[old].DLedgerSelfID}))
		c.stops[old]()

		updated, outdated := (old+1)%3, (old+2)%3
		c.configs[updated].DLedgerPeers = peers
		for _, i := range []int{updated, outdated, 3} {
			c.stops[i]()
			c.start(i)
			c.awaitVoters(entries...)
		}
		c.stops[outdated]()
		next, _ := call(c, protocol.ControllerGetNextBrokerID, protocol.NextBrokerIDHeader{ClusterName: "c", BrokerName: groupName}, nil).Field("nextBrokerId")
		require.Equal(t, "2", next, "the state has survived")
		listed, _ := call(c, protocol.ControllerGetMetadataInfo, protocol.Empty{}, nil).Field("peers")
		require.Contains(t, listed, "a0:"+addrOf(3))
		require.NotContains(t, listed, addrOf(old))
	})
}

func TestOneControllerBecomesThree(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		c.startAll()
		entries := []string{"n0-" + addrOf(0), "n1-" + addrOf(1), "n2-" + addrOf(2)}
		for i := 1; i < 3; i++ {
			c.start(c.addMember(fmt.Sprint("n", i), strings.Join(entries, ";")))
			c.ok(c.updateVoters(protocol.UpdateVotersHeader{Add: entries[i]}))
			c.awaitVoters(entries[:i+1]...)
		}
		c.stops[0]()
		require.NotZero(t, c.leader())
	})
}

func TestJRaftMembersAreAddedWithBothAddresses(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		raftAddr := func(i int) string { return fmt.Sprintf("10.0.0.%d:9880", i+1) }
		cfg := &c.configs[0]
		cfg.ControllerType, cfg.JRaftInitConf, cfg.JRaftRPCAddrs, cfg.JRaftServerID = typeJRaft, raftAddr(0), addrOf(0), raftAddr(0)
		c.startAll()
		cfg = &c.configs[c.addMember("", "")]
		cfg.JRaftInitConf, cfg.JRaftServerID = raftAddr(0)+","+raftAddr(1)+","+raftAddr(2), raftAddr(1)
		cfg.JRaftRPCAddrs = addrOf(0) + "," + addrOf(1) + "," + addrOf(2)
		c.start(1)
		c.ok(c.updateVoters(protocol.UpdateVotersHeader{Add: raftAddr(1) + "," + addrOf(1)}))
		c.awaitVoters(raftAddr(0)+","+addrOf(0), raftAddr(1)+","+addrOf(1))
	})
}

func TestAControllerIsInSyncWhileItCountsForTheQuorum(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *cluster) {
		var servers [3]*Server
		start := func(i int) {
			var err error
			servers[i], err = c.build(i)
			require.NoError(t, err)
			require.ErrorContains(t, servers[i].CheckInSync(t.Context()), "starting")
			c.stops[i] = c.background(servers[i].Run)
			<-servers[i].Ready()
		}
		inSync := func(i int) bool { return servers[i].CheckInSync(t.Context()) == nil }
		start(0)
		require.ErrorContains(t, servers[0].CheckInSync(t.Context()), "cannot vote")
		start(1)
		start(2)
		c.eventually(func() bool { return inSync(0) && inSync(1) && inSync(2) }, "all are in sync")
		leader := c.leader()
		second, third := (leader+1)%3, (leader+2)%3
		c.stops[leader]()
		for range 300 {
			time.Sleep(50 * time.Millisecond)
			require.True(t, inSync(second) && inSync(third), "one failed member does not affect the others")
		}
		c.stops[second]()
		c.eventually(func() bool { return !inSync(third) }, "the quorum is lost")
		c.stops[third]()
		start(third)
		require.False(t, inSync(third), "a restarted member has no leader")
		start(second)
		c.eventually(func() bool { return inSync(second) && inSync(third) }, "the quorum is back")
	})
}
