// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestQueueIDsWithGapsInAnyOrder(t *testing.T) {
	disk, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, disk, cfg)
	var ids []int32
	check := func() {
		t.Helper()
		require.Equal(t, slices.Sorted(slices.Values(ids)), s.Queues("T"))
		for _, id := range []int32{-1, 0, 1, 2, 3, 4, 5, 6, 7, MaxQueueID} {
			_, _, exists := s.QueueRange("T", id)
			require.Equal(t, slices.Contains(ids, id), exists, "queue %d", id)
			if exists {
				require.Equal(t, []string{fmt.Sprint(id)}, readAll(t, s, "T", id))
			}
		}
	}
	var offsets []int64
	for _, id := range []int32{3, MaxQueueID, 0, 6, 2, 1} {
		offsets = append(offsets, mustPut(t, s, newMessage("T", id, fmt.Sprint(id))).PhyOffset)
		ids = append(ids, id)
		check()
	}
	require.NoError(t, s.Close())
	s = newStore(t, disk, cfg)
	check()
	require.NoError(t, s.DropBefore("T", offsets[3]))
	ids = ids[3:]
	check()
	require.NoError(t, s.Close())
}
