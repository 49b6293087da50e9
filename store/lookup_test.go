// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// countingFS counts the reads of all files.
type countingFS struct {
	vfs.FS
	reads atomic.Int64
}

type countingFile struct {
	vfs.File
	reads *atomic.Int64
}

func (c *countingFS) Open(name string, flag vfs.Flag) (vfs.File, error) {
	f, err := c.FS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return countingFile{f, &c.reads}, nil
}

func (f countingFile) ReadAt(b []byte, off int64) (int, error) {
	f.reads.Add(1)
	return f.File.ReadAt(b, off)
}

func TestOffsetByTimeReadsAGapInBlocks(t *testing.T) {
	const gap = 50_000
	fsys, cfg := &countingFS{FS: vfs.NewMem()}, smallConfig("/store")
	cfg.ConsumeQueueFileSize = 2 * gap * cqEntryBytes
	var log []byte
	for i, queueOffset := range []int64{0, 1, gap, gap + 1} {
		rec, err := message.AppendRecord(nil, newMessage("T", 0, "m"))
		require.NoError(t, err)
		message.PatchRecord(rec, queueOffset, int64(len(log)), int64(10*(i+1)))
		log = append(log, rec...)
	}
	s := newStore(t, fsys, cfg)
	require.NoError(t, s.AppendRaw(0, log))
	require.NoError(t, s.Close())
	s = newStore(t, fsys, cfg)
	for timeMs, want := range map[int64][2]int64{5: {0, 0}, 20: {1, 1}, 25: {2, 1}, 30: {2, gap}, 40: {gap + 1, gap + 1}, 45: {gap + 2, gap + 1}} {
		for i, upper := range []bool{false, true} {
			fsys.reads.Store(0)
			got, err := s.OffsetByTime("T", 0, timeMs, upper)
			require.NoError(t, err)
			require.Equal(t, want[i], got, "time %d, upper %t", timeMs, upper)
			require.Positive(t, fsys.reads.Load())
			require.Less(t, fsys.reads.Load(), int64(gap/20))
		}
	}
	require.NoError(t, s.Close())
}
