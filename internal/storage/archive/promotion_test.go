// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/vfs"
)

// diskWithoutObjects returns the disk of a slave that has not got the objects of master.
func diskWithoutObjects(t *testing.T, master *Archive) vfs.FS {
	disk := vfs.NewMem()
	require.NoError(t, disk.MkdirAll("/store"))
	slave := openReplica(t, disk, "slave", nil, master)
	slave.identity.set(func(id *identity) { id.Owned = nil }) // as with another archiveUrl
	require.NoError(t, slave.setComplete(false))
	return disk
}

func TestPromotedSlaveWaitsUntilItIsGivenItsMastersBucket(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	bucket, wrong := NewDirectory(goldenDisk(t, nil), "/bucket"), NewDirectory(vfs.NewMem(), "/bucket")
	disk := diskWithoutObjects(t, startReplica(t, goldenDisk(t, catalog), "master", bucket, nil))
	promoted := openReplica(t, disk, "slave", wrong, nil)
	require.ErrorIs(t, promoted.begin(t.Context()), errLacksObjects)
	require.False(t, promoted.Known())

	other := vfs.NewMem()
	require.NoError(t, other.MkdirAll("/store"))
	slave := startReplica(t, other, "other", wrong, promoted)
	require.NoError(t, slave.CheckInSync(), "sends do not wait for a takeover")
	require.False(t, slave.Known(), "the master's bucket lacks the objects")

	promoted = startReplica(t, disk, "slave", bucket, nil)
	require.True(t, promoted.writes())
	requireGoldenMessages(t, promoted)
}

// muchLaterLog begins after the end of laterLog.
type muchLaterLog struct{ laterLog }

func (muchLaterLog) Bounds() Bounds { return Bounds{Start: 2 << 20, End: 2 << 20, FileBytes: 1 << 20} }

func TestPromotedSlaveDoesNotAcceptAnOutdatedCopyOfTheArchive(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	bucket := NewDirectory(goldenDisk(t, nil), "/bucket")
	disk := diskWithoutObjects(t, startReplica(t, goldenDisk(t, catalog), "master", bucket, nil))
	promoted := openReplica(t, disk, "slave", bucket, nil)
	promoted.log = muchLaterLog{}
	promoted.identity.set(func(id *identity) { id.LacksBefore = 0 })
	promoted.Lead()
	require.NoError(t, promoted.Save())
	require.ErrorIs(t, promoted.begin(t.Context()), errLacksObjects)

	contents, err := ReadContents(t.Context(), bucket)
	require.NoError(t, err)
	require.ErrorContains(t, contents.RequestTakeover(disk, "/store", TakeoverOptions{Force: true}), "--drop-missing")
	require.NoError(t, contents.RequestTakeover(disk, "/store", TakeoverOptions{DropMissing: true}))
	require.NoError(t, promoted.begin(t.Context()))
	requireGoldenMessages(t, promoted)
}
