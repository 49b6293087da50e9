// SPDX-License-Identifier: Apache-2.0

package offsetreset

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
)

func TestAFullTableAcceptsANewPullStart(t *testing.T) {
	var starts pullStarts
	var now time.Time
	for peerID := range uint64(maxPullStarts) {
		starts.add(peerQueue{peerID, "T", 0}, "monitored", 1, now)
	}
	key := peerQueue{0, "T", 1}
	starts.add(key, "G", 7, now)
	starts.noteEnd(key, 9, now)
	start, ok := starts.find(key, "G", 9, now)
	require.True(t, ok)
	require.EqualValues(t, 7, start)
	require.EqualValues(t, maxPullStarts, starts.size.Load())

	require.Equal(t, droppedEntries{starts: 1}, starts.expire(now.Add(pullStartTTL+time.Second)))
	require.Zero(t, starts.size.Load())
	require.Nil(t, starts.entries)
}

func TestRunningConsumersDoNotEvictPullStarts(t *testing.T) {
	var starts pullStarts
	now := time.Now()
	for peerID := range uint64(maxPullStarts + 10) {
		starts.add(peerQueue{peerID, "T", 0}, "broadcasting", 0, now)
		starts.markPulled(peerQueue{peerID, "T", 0}, "broadcasting", now)
	}
	starts.add(peerQueue{0, "T", 0}, "broadcasting", 0, now)
	require.Zero(t, starts.size.Load())
	require.Len(t, starts.pulled, maxPullStarts)

	require.Equal(t, droppedEntries{marks: 10}, starts.expire(now.Add(pullStartTTL+time.Second)))
	require.Nil(t, starts.pulled)
}

func TestOnlyRecentlyQueriedEndsMoveAPull(t *testing.T) {
	var starts pullStarts
	key, now := peerQueue{0, "T", 0}, time.Now()
	starts.add(key, "G", 0, now)
	for end := range int64(maxQueriedEnds + 1) {
		starts.noteEnd(key, 1+end, now)
	}
	moves := func(pullOffset int64, after time.Duration) bool {
		_, ok := starts.find(key, "G", pullOffset, now.Add(after))
		return ok
	}
	require.False(t, moves(1, 0), "the oldest end is dropped")
	require.True(t, moves(2, peerOffsetTTL))
	require.False(t, moves(2, peerOffsetTTL+time.Second))
}

func TestAFullTableOfPullStartsIsLoggedOnce(t *testing.T) {
	tracker, _, clock := newTracker(t)
	var log strings.Builder
	tracker.deps.Log = zerolog.New(&log)
	for peerID := range uint64(maxPullStarts + 2) {
		tracker.NoteNoOffset(peerID, "broadcasting", "T", 0)
		tracker.pullStarts.markPulled(peerQueue{peerID, "T", 0}, "broadcasting", clock.Now())
	}
	for peerID := range uint64(maxPullStarts + 3) {
		tracker.NoteNoOffset(peerID, "G", "T", 0)
	}
	tracker.expirePullStarts()
	tracker.expirePullStarts()
	lines := slices.Collect(strings.Lines(log.String()))
	require.Len(t, lines, 2)
	require.Regexp(t, `"queues":3,.*may skip`, lines[0])
	require.Regexp(t, `"queues":2,.*may receive messages again`, lines[1])
}
