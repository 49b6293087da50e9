// SPDX-License-Identifier: Apache-2.0

package position

import (
	"testing"
	"time"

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

	require.Equal(t, 1, starts.expire(now.Add(pullStartTTL+time.Second)), "evicted starts")
	require.Zero(t, starts.size.Load())
	require.Nil(t, starts.entries)
}
