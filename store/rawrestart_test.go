// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// The Broker saves a tombstone in OnQueueRecreated. Without one, it does not restore a queue whose deletion a failover undoes.
func TestASlaveThatCrashesBeforeOnQueueRecreatedKeepsTheOldQueue(t *testing.T) {
	cfg := smallConfig("/store")
	master := newStore(t, vfs.NewMem(), cfg)
	defer master.Close()
	for i := range 150 {
		mustPut(t, master, newMessage("T", 0, fmt.Sprint(i)))
	}
	require.Greater(t, master.Marks().Appended, master.log.fileSize, "the data includes a filler")
	old := readAll(t, master, "T", 0)
	require.NoError(t, master.DeleteTopic("T"))
	mustPut(t, master, newMessage("T", 0, "new"))
	all := logBytes(t, master, 0, master.Marks().Appended)

	for _, chunkBytes := range []int{7, 100, 1500, len(all)} {
		disk := vfs.NewMem()
		deps := newDeps(disk)
		var crashed *vfs.Mem
		deps.OnQueueRecreated = func(string, int32) { crashed = disk.Clone() }
		slave, err := Open(cfg, deps)
		require.NoError(t, err)
		for chunk := range slices.Chunk(all, chunkBytes) {
			require.NoError(t, slave.AppendRaw(slave.Marks().Appended, chunk))
		}
		require.Equal(t, []string{"new"}, readAll(t, slave, "T", 0))
		require.NoError(t, slave.Close())

		restarted := newStore(t, crashed, cfg)
		require.Equal(t, old, readAll(t, restarted, "T", 0), "chunks of %d bytes", chunkBytes)
		require.NoError(t, restarted.Close())
	}
}

func TestASlaveContinuesAnEmptyQueueThatEndsFarBelowTheMasters(t *testing.T) {
	withEnd := func(end int64) *Store {
		deps := newDeps(vfs.NewMem())
		deps.OnQueueRecreated = func(string, int32) { t.Error("the queue was not recreated") }
		s, err := Open(smallConfig("/store"), deps)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, s.Close()) })
		require.NoError(t, s.StartAt(0))
		mustPut(t, s, newMessage("Other", 0, "first"))
		require.NoError(t, s.ExtendQueues(map[string]map[int32]int64{"T": {0: end}}))
		return s
	}
	master, slave := withEnd(2*maxGapEntries), withEnd(30)
	mustPut(t, master, newMessage("T", 0, "new"))
	from := slave.Marks().Appended
	require.NoError(t, slave.AppendRaw(from, logBytes(t, master, from, master.Marks().Appended)))
	require.Equal(t, []string{"new"}, readAll(t, slave, "T", 0))
}
