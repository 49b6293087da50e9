// SPDX-License-Identifier: Apache-2.0

package offsetreset

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// restoredMaster returns an elected master that has lost the messages from offset 2.
func restoredMaster(t *testing.T) *Tracker {
	master, _, _ := newTracker(t)
	master.MessagesLost(200, false)
	master.NoteRestore()
	return master
}

// restarted returns a Tracker with the saved table of old.
func restarted(t *testing.T, old *Tracker) *Tracker {
	require.NoError(t, old.LossTable().Save())
	tracker := New(old.deps)
	tracker.Open(old.store)
	require.NoError(t, tracker.LossTable().Load())
	return tracker
}

func slaveOf(t *testing.T, master *Tracker) *Tracker {
	slave, _, _ := newTracker(t)
	snapshot, err := master.SnapshotRestores()
	require.NoError(t, err)
	require.NoError(t, slave.FollowRestores(snapshot, 0))
	return slave
}

func successorOf(t *testing.T, master *Tracker) *Tracker {
	next := restarted(t, slaveOf(t, master))
	next.TakeOverRestores()
	next.MessagesLost(400, false)
	return next
}

func (t *Tracker) broadcastAt(peerID uint64, offsets ...int64) []string {
	t.join(peerID, protocol.Broadcasting)
	return t.pullAt(peerID, offsets...)
}

func TestTheRewindsOfARestoreOutlastElections(t *testing.T) {
	master := restoredMaster(t)
	require.Equal(t, []string{"served"}, master.broadcastAt(1, 2))
	master = successorOf(t, successorOf(t, master))
	require.Equal(t, []string{"served"}, master.broadcastAt(1, 4), "it has pulled since the restore")
	require.Equal(t, []string{"retry 2"}, master.broadcastAt(2, 4))
	master.join(3, protocol.Clustering)
	require.False(t, master.LimitsCommits("G", "T", 0, func() bool { return true }), "the consumer offsets have the rewinds of groups")
}

func TestTheLossOfAnElectionIsNotSavedWithThatOfARestore(t *testing.T) {
	master := successorOf(t, restoredMaster(t))
	require.Equal(t, []string{"served"}, master.broadcastAt(1, 2))
	master = restarted(t, master)
	master.TakeOverRestores()
	require.Equal(t, []string{"served"}, master.broadcastAt(1, 5))
	master.MessagesLost(300, false)
	require.Equal(t, []string{"retry 3"}, master.broadcastAt(1, 5), "it has not pulled since this loss")
}

func TestASlaveDoesNotUseItsCopyOfARestore(t *testing.T) {
	master := restoredMaster(t)
	slave := restarted(t, slaveOf(t, master))
	require.False(t, slave.AwaitsMaster(&protocol.PullHeader{ConsumerGroup: "other", Topic: "T", QueueOffset: 4}))
	require.Equal(t, []string{"served"}, slave.broadcastAt(1, 4))

	require.NoError(t, slave.FollowRestores([]byte("{}"), 0))
	slave = restarted(t, slave)
	slave.TakeOverRestores()
	require.Equal(t, []string{"served"}, slave.broadcastAt(1, 4), "its master no longer has the table")
}

func TestRetentionEndsTheRewindsOfARestoreButNoReplay(t *testing.T) {
	master := restoredMaster(t)
	require.Equal(t, []string{"retry 2", "served"}, master.broadcastAt(1, 4, 2))
	master.loss.expire(300, reconnectTime)
	master = successorOf(t, master)
	stored := &protocol.PullHeader{ConsumerGroup: "G", Topic: "T", QueueOffset: 4}
	require.True(t, master.AwaitsHeartbeat(1, nil, stored))
	require.False(t, master.AwaitsHeartbeat(1, nil, &protocol.PullHeader{ConsumerGroup: "other", Topic: "T", QueueOffset: 4}))
	require.Equal(t, []string{"retry 2"}, master.broadcastAt(1, 4), "the consumer has restarted at its stored offset")
	require.Equal(t, []string{"served"}, master.broadcastAt(2, 4))

	master = successorOf(t, restoredMaster(t))
	master.loss.expire(300, reconnectTime)
	snapshot, err := master.SnapshotRestores()
	require.NoError(t, err)
	require.Nil(t, snapshot, "only the loss of the election is left")
}

func TestTheVersionOfARestoreChangesOnlyWithItsRewinds(t *testing.T) {
	master := restoredMaster(t)
	master.broadcastAt(1, 2)
	master = successorOf(t, master)
	require.NoError(t, master.LossTable().Save())
	slave := slaveOf(t, master)
	version := slave.RestoresVersion()
	require.NotEmpty(t, version)

	mark := master.LossTable().Mark()
	master.broadcastAt(1, 4)
	require.Equal(t, mark, master.LossTable().Mark(), "the first pull after an election")
	require.Equal(t, version, master.RestoresVersion())
	master.broadcastAt(2, 2)
	require.NotEqual(t, version, slaveOf(t, master).RestoresVersion())
}
