// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

func TestScanCommitsReadsABoundedPartOfTheLog(t *testing.T) {
	cfg := smallConfig("/store")
	s := newStore(t, vfs.NewMem(), cfg)
	defer func() { require.NoError(t, s.Close()) }()
	var commits [][2]int64
	for i := range int64(300) {
		m := newMessage("T", 0, fmt.Sprint(i))
		if i%3 == 0 {
			m.SysFlag, m.PreparedTransactionOffset = message.TranCommit, i
		}
		receipt, err := s.Put(m)
		require.NoError(t, err)
		if i%3 == 0 {
			commits = append(commits, [2]int64{receipt.PhyOffset, i})
		}
	}
	scan := func(from, maxBytes int64) (began int64, found [][2]int64) {
		began, err := s.ScanCommits(from, maxBytes, func(phyOffset, half int64) { found = append(found, [2]int64{phyOffset, half}) })
		require.NoError(t, err)
		return began, found
	}
	end, fileSize := s.Marks().Appended, cfg.CommitLogFileSize
	require.Greater(t, end, 4*fileSize)

	began, found := scan(commits[5][0], end)
	require.Equal(t, commits[5][0], began)
	require.Equal(t, commits[5:], found)

	began, found = scan(0, fileSize)
	require.Equal(t, (end/fileSize-1)*fileSize, began)
	require.Equal(t, slices.DeleteFunc(commits, func(c [2]int64) bool { return c[0] < began }), found)
}

func TestScanCommitsSkipsWhatTheLastStopHasRecorded(t *testing.T) {
	fsys, cfg := vfs.NewMem(), smallConfig("/store")
	commit := func(s *Store) int64 {
		m := newMessage("T", 0, "committed")
		m.SysFlag = message.TranCommit
		return mustPut(t, s, m).PhyOffset
	}
	scan := func(s *Store) (found []int64) {
		began, err := s.ScanCommits(0, 1<<30, func(phyOffset, _ int64) { found = append(found, phyOffset) })
		require.NoError(t, err)
		require.Zero(t, began)
		return found
	}
	s := newStore(t, fsys, cfg)
	s.ran.Store(true) // otherwise the new store's losses carry over to the next start
	first, second := commit(s), commit(s)
	s.MarkCommitsRecorded()
	require.NoError(t, s.Close())
	closed := fsys.Clone()

	s = newStore(t, fsys, cfg)
	require.Empty(t, scan(s))
	third := commit(s)
	require.Equal(t, []int64{third}, scan(s))
	require.Equal(t, []int64{first, second, third}, scan(newStore(t, fsys.Clone(), cfg)), "after a kill")
	require.NoError(t, s.Close())
	require.Equal(t, []int64{first, second, third}, scan(newStore(t, fsys, cfg)), "after a clean stop as a slave")

	s = newStore(t, closed, cfg)
	require.NoError(t, s.TruncateTo(second))
	require.Equal(t, []int64{first}, scan(s), "its op record may have been truncated")
}
