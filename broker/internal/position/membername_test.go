// SPDX-License-Identifier: Apache-2.0

package position

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/broker/session"
	"rocketd/protocol"
)

func (t *Tracker) joinAs(peerID uint64, group, clientID string) {
	t.deps.Consumers.Register(group, session.Client{Peer: fakePeer{id: peerID}, ClientID: clientID},
		protocol.ConsumerData{GroupName: group, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Broadcasting})
}

func TestARestartedCppConsumerIsNotRewoundAgain(t *testing.T) {
	for _, format := range []string{"10.0.0.1@%d#DEFAULT", "%d-10.0.0.1@DEFAULT"} {
		t.Run(format, func(t *testing.T) {
			tracker, _, _ := newTracker(t)
			tracker.MessagesLost(200, false)
			tracker.joinAs(1, "G", fmt.Sprintf(format, 100))
			require.Equal(t, []string{"served", "served"}, tracker.pullAt(1, 2, 5))
			tracker.joinAs(2, "G", fmt.Sprintf(format, 200))
			require.Equal(t, []string{"retry 2"}, tracker.pullAt(2, 4), "a second process has its own offset")

			for peerID := range uint64(3) {
				tracker.deps.Consumers.Unregister("G", fakePeer{id: peerID})
			}
			tracker.joinAs(3, "G", fmt.Sprintf(format, 300))
			require.Equal(t, []string{"served"}, tracker.pullAt(3, 5))
			tracker.forgetDisconnectedMembers()
			require.Len(t, tracker.members.names, 1)

			tracker.joinAs(4, "G", "10.0.0.1@DEFAULT")
			require.Equal(t, []string{"retry 2"}, tracker.pullAt(4, 4), "a Java client on the same host")
		})
	}
}
