// SPDX-License-Identifier: Apache-2.0

package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// A short queue is counted exactly; a long one is extrapolated from its start.
func TestEstimate(t *testing.T) {
	cfg := smallConfig("/store")
	cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize = 8<<20, 10_000*cqEntryBytes
	s := newStore(t, vfs.NewMem(), cfg)
	defer func() { require.NoError(t, s.Close()) }()
	const all = 2 * estimateMaxEntries
	for n := 0; n < all; {
		batch := make([]message.Message, 100)
		for i := range batch {
			batch[i] = message.Message{Topic: "T", Body: []byte("x"), StoreHost: testHost, BornHost: testHost}
			if n++; n%10 == 0 && n <= estimateMaxEntries {
				batch[i].SetProperty(message.PropTags, "a")
			}
		}
		_, err := s.PutBatch(batch)
		require.NoError(t, err)
	}
	count := func(from, to int64, code int64) int64 {
		return s.Estimate("T", 0, from, to, func(tagsCode int64) bool { return tagsCode == code }, nil)
	}
	require.EqualValues(t, 1, count(0, 10, 'a'))
	require.EqualValues(t, estimateMaxEntries/10, count(0, estimateMaxEntries, 'a'))
	require.EqualValues(t, all/10, count(0, all, 'a'), "the rest has no matches, but is not sampled")
	require.EqualValues(t, 0, count(estimateMaxEntries, all, 'a'))
	require.InDelta(t, all*9/10, count(0, all, 0), 100, "sampling stops early when many entries match")
	require.Zero(t, s.Estimate("T", 1, 0, 5, nil, nil), "no such queue")
}
