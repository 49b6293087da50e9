// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A receipt that wrongly counts as done is not renewed, and its message is redelivered while a consumer works on it.
func TestOnlyReceiptsOfTrackedPopsAreDone(t *testing.T) {
	var f Flights
	receipt := func(ms int64) *Ack { return &Ack{Topic: "T", Group: "G", StartOffset: ms, Offset: ms, PopTimeMs: ms} }
	checkpoint := func(ms int64) *Checkpoint {
		return &Checkpoint{Topic: "T", Group: "G", StartOffset: ms, Diffs: []int32{0}, Count: 1, PopTimeMs: ms}
	}
	popAt := func(ms int64) {
		f.Track(ms)
		f.Begin(checkpoint(ms))
	}
	f.Begin(checkpoint(1)) // a postponed redelivery keeps its old pop time
	popAt(10)
	require.False(t, f.Done(receipt(5)), "popped before the start")
	require.False(t, f.Done(receipt(10)))
	f.Ack(receipt(10))
	require.True(t, f.Done(receipt(10)))

	popAt(20)
	f.ForgetIf(func(Queue) bool { return true })
	popAt(30)
	require.False(t, f.Done(receipt(20)), "forgotten")

	const last = 30 + maxFlights
	for ms := int64(31); ms <= last; ms++ {
		popAt(ms)
	}
	f.Ack(receipt(30))
	popAt(last + 1)
	require.False(t, f.Done(receipt(last)), "beyond the limit")
}
