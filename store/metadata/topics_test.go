// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"fmt"
	"maps"
	"math/rand"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// The table has no topics, so its tombstones alone make it use the journal.
func TestJournaledTombstonesSurviveCrashesAndFailedWrites(t *testing.T) {
	disk, rng, want := vfs.NewMem(), rand.New(rand.NewSource(1)), map[string]int64{}
	topics := newTopics(t, disk)
	topics.EnableJournal()
	for i := range int64(900) {
		want[fmt.Sprint("ADeletedTopic", i)] = i + 1
	}
	require.NoError(t, topics.FollowRemoved(want))
	for step := range int64(20) {
		fails, written := step%7 == 5, 0
		disk.SetFault(func(op vfs.Op) error {
			if written += len(op.Data); fails {
				return syscall.ENOSPC
			}
			return nil
		})
		name, logMin := fmt.Sprint("ADeletedTopic", rng.Intn(20)), step/2
		maps.DeleteFunc(want, func(_ string, end int64) bool { return end <= logMin })
		want[name] = 1000 + step
		require.Equal(t, fails, topics.Remove(name, logMin, want[name]) != nil)
		require.Less(t, written, 300)
		disk.SetFault(nil)
		require.NoError(t, topics.SaveRemoved())
		require.Equal(t, want, topics.Removed())
		require.Equal(t, want, newTopics(t, disk.CrashClone(rng)).Removed())
	}
}
