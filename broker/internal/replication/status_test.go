// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/ha"
	"rocketd/internal/raft/election"
	"rocketd/protocol"
)

// A slave that reconnects from another port keeps its series.
func TestSlavesAreNamedByTheirHosts(t *testing.T) {
	slowest := slowestByHost([]protocol.HAConnection{{Addr: "10.0.0.2:45038", Diff: 2}, {Addr: "[fd00::2]:9", Diff: 0}, {Addr: "10.0.0.2:45040", Diff: 4}})
	require.Len(t, slowest, 2)
	require.EqualValues(t, 4, slowest["10.0.0.2"].Diff, "the largest lag")
	require.Equal(t, "[fd00::2]:9", slowest["fd00::2"].Addr)
}

// An operator who sees "in sync" may kill the master, so the slave must be electable by then.
func TestAJoiningSlaveIsReportedInSyncOnlyAfterTheCommit(t *testing.T) {
	voter := &fakeVoter{state: election.State{InSync: setOf(one)}}
	master := &electedMaster{node: &node{epoch: NewEpoch(voter, nil, 1), online: make(chan struct{})}, set: newSyncStateSet(one, setOf(one))}
	close(master.online)
	slave := &ha.Replica{Who: ha.Greeting{Broker: two.Broker, Log: two.Log}}
	require.True(t, master.set.propose(setOf(one), setOf(one, two), replicas{two: {offset: 0}}.progress))
	require.False(t, master.isInSync(slave, 0))
	voter.state.InSync, voter.state.Unconfirmed = setOf(one, two), setOf(two)
	master.setCommitted(voter.state.InSync)
	require.False(t, master.isInSync(slave, 0), "the request to the controller has timed out")
	voter.state.Unconfirmed = nil
	require.True(t, master.isInSync(slave, 0))
}

// Until its replicas have caught up, a new master rejects sends, so the group must not look healthy.
func TestNoSlaveIsReportedInSyncBeforeTheMasterIsOnline(t *testing.T) {
	voter := &fakeVoter{state: election.State{InSync: setOf(one, two)}}
	master := &electedMaster{node: &node{epoch: NewEpoch(voter, nil, 1), online: make(chan struct{})}, set: newSyncStateSet(one, setOf(one, two))}
	slave := &ha.Replica{Who: ha.Greeting{Broker: two.Broker, Log: two.Log}}
	require.False(t, master.isInSync(slave, 0))
	close(master.online)
	require.True(t, master.isInSync(slave, 0))
}
