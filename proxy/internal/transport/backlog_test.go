// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

func TestWaitingResponsesDoNotBlockEachOther(t *testing.T) {
	const held = 1 << 20
	shared := &budget{limit: 16 << 20, clock: clockwork.NewFakeClock()}
	consumer, other := &Backlog{budget: shared}, &Backlog{budget: shared}
	for range 2 {
		require.True(t, consumer.TryAdd(held))
		consumer.AddWaiting(held)
	}
	require.True(t, other.TryAdd(shared.limit/2))
	require.True(t, consumer.CanGrow(held), "the client has nothing to read")

	consumer.AddWaiting(-held)
	require.False(t, consumer.CanGrow(held), "the first response is being written")
	consumer.Add(-held)
	require.True(t, consumer.CanGrow(held))

	other.Add(shared.limit)
	require.False(t, consumer.CanGrow(held), "the memory budget is used up")
	other.AddWaiting(shared.limit)
	require.True(t, consumer.CanGrow(held), "the response on the other connection waits too")
}
