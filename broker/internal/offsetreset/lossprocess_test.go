// SPDX-License-Identifier: Apache-2.0

package offsetreset

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/clients"
	"rocketd/protocol"
)

func (t *Tracker) joinAs(peerID uint64, group, clientID string) {
	t.deps.Consumers.Register(group, clients.Client{Peer: fakePeer{id: peerID}, ClientID: clientID},
		protocol.ConsumerData{GroupName: group, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Broadcasting})
}

func TestARestartedCppConsumerContinuesItsPredecessorsRewinds(t *testing.T) {
	for _, format := range []string{"10.0.0.1@%d#DEFAULT", "%d-10.0.0.1@DEFAULT"} {
		t.Run(format, func(t *testing.T) {
			tracker, _, _ := newTracker(t)
			start := func(pid uint64, offsets ...int64) []string {
				tracker.joinAs(pid, "G", fmt.Sprintf(format, pid))
				return tracker.pullAt(pid, offsets...)
			}
			exit := func(pid uint64) { tracker.deps.Consumers.Unregister("G", fakePeer{id: pid}) }
			tracker.MessagesLost(200, true)
			require.Equal(t, []string{"retry 2", "served"}, start(1, 4, 2))
			exit(1)
			require.Equal(t, []string{"retry 2", "served"}, start(2, 4, 2), "its predecessor had not processed the new messages")
			exit(2)
			tracker = restarted(t, tracker)
			require.Equal(t, []string{"served"}, start(3, 5))
			require.Len(t, tracker.loss.content().Readers, 1)

			require.Equal(t, []string{"retry 2"}, start(4, 5), "a second process has its own offset")
			exit(3)
			require.Equal(t, []string{"retry 2"}, tracker.pullAt(4, 5), "it has not moved yet")
			tracker.joinAs(5, "G", "10.0.0.1@DEFAULT")
			require.Equal(t, []string{"retry 2"}, tracker.pullAt(5, 5), "a Java client on the same host")
		})
	}
}

func TestARollingRestartOfCppConsumersOnOneHostRewindsNone(t *testing.T) {
	tracker, _, _ := newTracker(t)
	start := func(pid uint64, offsets ...int64) []string {
		tracker.joinAs(pid, "G", fmt.Sprintf("10.0.0.1@%d#DEFAULT", pid))
		return tracker.pullAt(pid, offsets...)
	}
	tracker.MessagesLost(200, true)
	require.Equal(t, []string{"served"}, start(1, 2))
	require.Equal(t, []string{"served"}, start(2, 2))
	for pid := uint64(1); pid <= 4; pid++ {
		tracker.deps.Consumers.Unregister("G", fakePeer{id: pid})
		require.Equal(t, []string{"served"}, start(pid+2, 5), "the successor of process %d", pid)
	}
	require.Len(t, tracker.loss.content().Readers, 2)
}
