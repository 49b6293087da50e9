// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestACatalogThatDropsFailedAppendsCountsAsDamaged(t *testing.T) {
	disk := vfs.NewMem()
	a := offline(disk, "/", catalogFile)
	entries := []entry{{kind: entryAdded, data: make([]byte, maxUnwrittenBytes/4)}}
	disk.SetFault(func(vfs.Op) error { return syscall.ENOSPC })
	for range 5 {
		require.ErrorIs(t, a.file.append(entries), syscall.ENOSPC)
		require.LessOrEqual(t, len(a.file.unwritten), maxUnwrittenBytes)
	}
	disk.SetFault(nil)
	a.local.setCatalogBytes(a.file.flush())
	require.NoError(t, a.file.append(entries))
	require.False(t, a.catalogIsIntact())
}

func TestTheFirstEntryOfACatalogIsRecordedBeforeTheRoundEnds(t *testing.T) {
	disk := vfs.NewMem()
	a := offline(disk, "/", catalogFile)
	a.inUse.Store(true)
	a.local.setCatalogBytes(0)
	a.saveLocalState()
	a.save(entry{kind: entryAdded})
	require.NoError(t, disk.Remove(a.file.name))
	require.True(t, offlineWithState(disk, "/").catalogIsLost())
}
