// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestRecordBefore(t *testing.T) {
	s := newStore(t, vfs.NewMem(), smallConfig("/store"))
	defer s.Close()
	var starts []int64
	for i := range 150 {
		starts = append(starts, mustPut(t, s, newMessage("T", int32(i%2), fmt.Sprint(i))).PhyOffset)
	}
	require.Greater(t, s.Marks().Appended, s.CommitLogFileSize(), "the commit log has several files")
	record, _, err := s.RecordBefore(0)
	require.NoError(t, err)
	require.Nil(t, record)
	for i, next := range append(starts[1:], s.Marks().Appended+1) {
		want, err := s.Record(starts[i])
		require.NoError(t, err)
		for _, offset := range []int64{starts[i] + 1, next} {
			record, at, err := s.RecordBefore(offset)
			require.NoError(t, err)
			require.Equal(t, starts[i], at)
			require.Equal(t, want, record)
		}
	}
}

func TestConfirmOffsetInTheCheckpoint(t *testing.T) {
	disk := vfs.NewMem()
	saved := func() int64 {
		b, err := vfs.ReadFile(disk, "/store/checkpoint")
		require.NoError(t, err)
		return int64(binary.BigEndian.Uint64(b[32:]))
	}
	s := newStore(t, disk, smallConfig("/store"))
	mustPut(t, s, newMessage("T", 0, "first"))
	second := mustPut(t, s, newMessage("T", 0, "second")).PhyOffset
	end := s.Marks().Appended
	require.NoError(t, s.Close())
	require.Zero(t, saved(), "outside controller mode")

	s = newStore(t, disk, smallConfig("/store"))
	s.CheckpointConfirmOffset()
	require.NoError(t, s.flushAll())
	require.Equal(t, end, saved())
	require.NoError(t, s.TruncateTo(second))
	require.Equal(t, second, saved())
	require.NoError(t, s.Close())
}
