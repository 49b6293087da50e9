// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// A message becomes visible, and AwaitFlush returns, only once the confirm offset has passed it.
func TestConfirmOffsetHidesUnconfirmedMessages(t *testing.T) {
	s := newStore(t, vfs.NewMem(), smallConfig("/store"))
	defer s.Close()
	var ends []int64
	for i := range 3 {
		ends = append(ends, mustPut(t, s, newMessage("T", 0, fmt.Sprint(i))).EndOffset)
	}
	s.SetConfirmOffset(ends[0])
	for i := 3; i < 100; i++ {
		ends = append(ends, mustPut(t, s, newMessage("T", int32(i%2), fmt.Sprint(i))).EndOffset)
	}
	seen := func(want int64) {
		t.Helper()
		_, end, ok := s.QueueRange("T", 0)
		require.True(t, ok)
		require.Equal(t, want, end)
		require.Len(t, readAll(t, s, "T", 0), int(want))
		_, unconfirmedEnd, _ := s.QueueRangeWithUnconfirmed("T", 0)
		require.Equal(t, int64(51), unconfirmedEnd)
	}
	seen(1)
	require.NoError(t, s.flushLog())
	require.NoError(t, s.AwaitFlush(t.Context(), ends[0]))
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, s.AwaitFlush(cancelled, ends[1]), context.Canceled)

	s.AdvanceConfirmOffset(ends[2] + 1) // a partly confirmed message stays hidden
	seen(3)
	s.AdvanceConfirmOffset(ends[1]) // the confirm offset never moves backwards
	seen(3)
	require.NoError(t, s.AwaitFlush(t.Context(), ends[2]))

	ended := make(chan error)
	go func() { ended <- s.AwaitFlush(context.Background(), ends[99]) }()
	s.AbortConfirmWaits()
	require.ErrorIs(t, <-ended, ErrUnconfirmed)
	require.ErrorIs(t, s.AwaitFlush(t.Context(), ends[99]), ErrUnconfirmed)
	require.NoError(t, s.AwaitFlush(t.Context(), ends[2]))
	s.AdvanceConfirmOffset(ends[99])
	seen(51)
}
