// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
)

func TestAnAckMayPrecedeItsCheckpoint(t *testing.T) {
	q := reviveQueue{byID: map[ID]*Checkpoint{}, early: map[ID]earlyAck{}}
	take := func(m *message.Message, err error) {
		require.NoError(t, err)
		require.NoError(t, q.take(m, &Deps{Read: func(*message.Message, *Checkpoint, *Ack) {}}))
	}
	take((&Ack{Offset: 1, PopTimeMs: 7}).Message(0))
	take((&Ack{Offset: 0, PopTimeMs: 6}).Message(0))
	q.expireEarly(99, 100)
	take((&Checkpoint{Count: 2, PopTimeMs: 7}).Message())
	require.EqualValues(t, 0b10, q.pending[0].Acked)
	q.expireEarly(100, 200)
	require.Empty(t, q.early)
}
