// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"fmt"
	"math/rand"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
	"rocketd/store"
)

const offsetsJournal = dir + "/" + offsetsFileName + jsontable.JournalSuffix

// newLargeOffsets returns a saved table in which G has offset 7 in the topics Topic<i>.
func newLargeOffsets(t *testing.T) (*Offsets, *vfs.Mem) {
	disk := vfs.NewMem()
	o := newOffsets(t, disk)
	for i := range 600 {
		o.Commit("G", fmt.Sprint("Topic", i), 0, 7)
	}
	require.NoError(t, o.Save())
	return o, disk
}

// A crash at any step of the next save restores no deleted offset, and deletes none that the save has written.
func TestAJournaledDeletionAppliesOnlyToTheOlderOffsets(t *testing.T) {
	o, disk := newLargeOffsets(t)
	o.DeleteTopic("Topic0")
	require.NoError(t, o.SaveDeletions())
	o.Commit("G", "Topic0", 0, 1)
	o.Commit("G", "Witness", 0, 1)
	var crashes []*vfs.Mem
	rng := rand.New(rand.NewSource(1))
	disk.SetFault(func(op vfs.Op) error {
		if op.Changes() {
			crashes = append(crashes, disk.Clone(), disk.CrashClone(rng))
		}
		return nil
	})
	require.NoError(t, o.Save())
	for _, crashed := range crashes {
		after := newOffsets(t, crashed)
		require.Equal(t, after.QueryAll("G", "Witness"), after.QueryAll("G", "Topic0"))
		require.Equal(t, []string{"G"}, after.GroupsOf("Topic1"))
		require.NoError(t, after.Save())
		left, _ := vfs.Exists(crashed, offsetsJournal)
		require.False(t, left)
	}
}

func TestAFailedDeletionOfOffsetsCanBeRepeated(t *testing.T) {
	o, disk := newLargeOffsets(t)
	disk.SetFault(func(vfs.Op) error { return syscall.ENOSPC })
	o.DeleteTopic("Topic0")
	require.ErrorIs(t, o.SaveDeletions(), syscall.ENOSPC)
	disk.SetFault(nil)
	o.DeleteTopic("Topic0")
	require.NoError(t, o.SaveDeletions())
	require.Empty(t, newOffsets(t, disk).GroupsOf("Topic0"))
}

func TestARepairWritesJournaledDeletionsToTheOffsetsFile(t *testing.T) {
	o, disk := newLargeOffsets(t)
	o.DeleteTopic("Topic0")
	require.NoError(t, o.SaveDeletions())
	inFile := func() string {
		text, err := vfs.ReadFile(disk, o.Path)
		require.NoError(t, err)
		return string(text)
	}
	require.Contains(t, inFile(), "Topic0@G")
	require.NoError(t, RepairTables(store.RepairDir{FS: disk, Root: "/store", Say: func(store.Finding) {}}))
	require.NotContains(t, inFile(), "Topic0@G")
}
