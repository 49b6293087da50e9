// SPDX-License-Identifier: Apache-2.0

package offsetreset

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

func TestABroadcastConsumerIsJudgedByItsPullBeforeItsHeartbeat(t *testing.T) {
	tracker, _, _ := newTracker(t)
	tracker.MessagesLost(200, false)
	require.Equal(t, []string{"served", "served"}, tracker.pullAt(1, 2, 4))
	require.Equal(t, []string{"served"}, tracker.pullAt(2, 3))
	require.Equal(t, []string{"served"}, tracker.broadcastAt(1, 5), "it has read the new messages")
	require.Equal(t, []string{"retry 2", "served"}, tracker.broadcastAt(2, 5, 2))
}

func TestTheQueryOfANewGroupCancelsNoRewindOnItsConnection(t *testing.T) {
	tracker, store, _ := newTracker(t)
	tracker.MessagesLost(200, false)
	for _, group := range []string{"G", "new", "newer"} {
		tracker.joinAs(1, group, "c")
	}
	starts := map[string]int64{}
	for _, group := range []string{"new", "newer"} {
		starts[group] = tracker.MaxOffset(1, "T", 0)
		store.end++
	}
	for group, offset := range starts {
		require.Equal(t, "served", outcome(tracker.TakeReset(1, &protocol.PullHeader{ConsumerGroup: group, Topic: "T", QueueOffset: offset})))
	}
	require.Equal(t, []string{"retry 2"}, tracker.pullAt(1, 4))
}
