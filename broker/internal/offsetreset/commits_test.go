// SPDX-License-Identifier: Apache-2.0

package offsetreset

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

func (t *Tracker) pushAt(peerID uint64, offset int64) string {
	return outcome(t.TakeReset(peerID, &protocol.PullHeader{
		ConsumerGroup: "G", Topic: "T", QueueOffset: offset, CommitOffset: offset, SysFlag: protocol.PullFlagCommitOffset,
	}))
}

// withNewOwner returns a Tracker whose queue has lost the offsets from 11 on. Since then, a new owner has pulled at 8.
func withNewOwner(t *testing.T) *Tracker {
	tracker, _, _ := newTracker(t)
	tracker.deps.LogStart = func() int64 { return 0 }
	tracker.deps.ReadsFromSlave = func(string, int64) bool { return false }
	tracker.deps.Offsets.Commit("G", "T", 0, 8)
	tracker.MessagesLost(1100, true)
	tracker.NoteReuse(1100)
	require.Equal(t, outcome(0, protocol.Success), tracker.pushAt(1, 8))
	tracker.deps.Offsets.CommitPull("G", "T", 0, 8)
	return tracker
}

func TestAFormerOwnerIsRewoundAfterAnotherMemberHasPulled(t *testing.T) {
	tracker := withNewOwner(t)
	require.Equal(t, outcome(0, protocol.Success), tracker.pushAt(2, 8), "the new owner reconnects")
	require.Equal(t, outcome(8, protocol.PullOffsetMoved), tracker.pushAt(3, 15))
}

func reloadLosses(t *testing.T, tracker *Tracker) {
	saved, err := fastjson.Marshal(tracker.loss.content())
	require.NoError(t, err)
	tracker.ForgetLosses(false)
	require.NoError(t, tracker.loss.read(saved))
}

func TestAFormerOwnerThatPullsFirstAfterARestartIsRewound(t *testing.T) {
	tracker := withNewOwner(t)
	reloadLosses(t, tracker)
	require.Equal(t, outcome(8, protocol.PullOffsetMoved), tracker.pushAt(2, 15))
}

func TestAFormerOwnerThatHasMissedTwoLossesSkipsNothing(t *testing.T) {
	tracker := withNewOwner(t)
	reloadLosses(t, tracker)
	tracker.MessagesLost(1500, true)
	tracker.NoteReuse(1500)
	limit, limited := tracker.CommitLimit("G", "T", 0)
	require.True(t, limited)
	require.EqualValues(t, 11, limit)
	require.Equal(t, outcome(11, protocol.PullOffsetMoved), tracker.pushAt(2, 15))
}

func TestTheNewOwnerIsNotRewoundAfterARestart(t *testing.T) {
	tracker := withNewOwner(t)
	offsets := tracker.deps.Offsets
	require.NoError(t, offsets.Save())
	offsets.CommitPull("G", "T", 0, 15)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	require.NoError(t, tracker.Run(stopped))
	require.NoError(t, offsets.Save())

	require.NoError(t, offsets.Load())
	reloadLosses(t, tracker)
	require.Equal(t, outcome(0, protocol.Success), tracker.pushAt(2, 15))
}
