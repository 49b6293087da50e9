// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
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
	require.Zero(t, promoted.Retained("T", 0), "the former master may have archived any topic")

	_, err := promoted.Serve(t.Context(), `{"kind":"objects"}`)
	require.ErrorIs(t, err, ErrUnavailable)
	other := vfs.NewMem()
	require.NoError(t, other.MkdirAll("/store"))
	slave := startReplica(t, other, "other", wrong, promoted)
	require.NoError(t, slave.CheckInSync(), "sends do not wait for a takeover")
	require.False(t, slave.Known(), "the master's bucket lacks the objects")

	promoted = startReplica(t, disk, "slave", bucket, nil)
	require.True(t, promoted.writes())
	requireGoldenMessages(t, promoted)
}

func TestSlaveOfAPromotedMasterThatCannotListItsArchiveIsInSync(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	disk, other := diskWithoutObjects(t, startReplica(t, goldenDisk(t, catalog), "master", nil, nil)), vfs.NewMem()
	promoted := openReplica(t, disk, "slave", nil, nil)
	require.True(t, promoted.Report().LacksObjects)
	require.NoError(t, other.MkdirAll("/store"))
	require.NoError(t, startReplica(t, other, "other", nil, promoted).CheckInSync())
}

// spanningLog has the records of laterLog, and some before them.
type spanningLog struct{ laterLog }

func (l spanningLog) Bounds() Bounds {
	bounds := l.laterLog.Bounds()
	bounds.Start -= 100
	return bounds
}

func TestPromotedSlaveAcceptsOnlyAManifestFromAfterTheDeletionOfWhatItLacks(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	bucket := NewDirectory(goldenDisk(t, nil), "/bucket")
	master := openReplica(t, goldenDisk(t, catalog), "master", bucket, nil)
	master.log = spanningLog{}
	require.NoError(t, master.begin(t.Context()))
	disk := diskWithoutObjects(t, master)
	promoted := openReplica(t, disk, "slave", bucket, nil)
	require.ErrorIs(t, promoted.begin(t.Context()), errLacksObjects)
	contents, err := ReadContents(t.Context(), bucket)
	require.NoError(t, err)
	require.ErrorContains(t, contents.RequestTakeover(disk, "/store", TakeoverOptions{Force: true}), "--drop-missing")

	master.log = laterLog{}
	require.NoError(t, master.publish(t.Context()))
	promoted.log = muchLaterLog{} // its own retention does not make the manifest outdated
	promoted.Lead()
	require.NoError(t, promoted.begin(t.Context()))
	requireGoldenMessages(t, promoted)
}

func TestPromotedSlaveCountsTheFilesThatItDeletedWhileItWasDisconnected(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	bucket := NewDirectory(goldenDisk(t, nil), "/bucket")
	master := startReplica(t, goldenDisk(t, catalog), "master", bucket, nil)
	slave := openReplica(t, diskWithoutObjects(t, master), "slave", nil, master)
	require.NoError(t, slave.setComplete(false))
	slave.log, slave.objects, slave.cfg.Bucket = muchLaterLog{}, bucket, bucket
	slave.deps.IsMaster = func() bool { return true }
	require.ErrorIs(t, slave.begin(t.Context()), errLacksObjects, "before Lead")
	slave.Lead()
	require.ErrorIs(t, slave.begin(t.Context()), errLacksObjects)
}

// muchLaterLog begins after the end of laterLog.
type muchLaterLog struct{ laterLog }

func (muchLaterLog) Bounds() Bounds { return Bounds{Start: 2 << 20, End: 2 << 20, FileBytes: 1 << 20} }

func TestPromotedSlaveDoesNotAdoptTheBucketOfAnotherStore(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	bucket := NewDirectory(goldenDisk(t, nil), "/bucket")
	disk := diskWithoutObjects(t, startReplica(t, goldenDisk(t, catalog), "master", bucket, nil))
	promoted := openReplica(t, disk, "slave", bucket, nil)
	promoted.identity.set(func(id *identity) { id.join("another") })
	require.NoError(t, promoted.Save())
	contents, err := ReadContents(t.Context(), bucket)
	require.NoError(t, err)
	require.ErrorContains(t, contents.RequestTakeover(disk, "/store", TakeoverOptions{}), "--force")
	require.NoError(t, writeJSON(disk, "/store/"+takeoverName, takeover{Takeovers: 1})) // as if it was meant for another archiveUrl
	require.ErrorIs(t, promoted.begin(t.Context()), errLacksObjects)
	require.False(t, promoted.Known())
}

func TestTakeoverIsRejectedUntilASlaveWithoutObjectsHasStartedAsMaster(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	disk := diskWithoutObjects(t, master)
	contents, err := ReadContents(t.Context(), master.objects)
	require.NoError(t, err)
	require.ErrorContains(t, contents.RequestTakeover(disk, "/store", TakeoverOptions{}), "start it as master first")
}

func TestSlaveThatFailsToReplaceAnObjectIsOutOfSyncButWritesAsMaster(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master, disk := startReplica(t, goldenDisk(t, catalog), "master", nil, nil), goldenDisk(t, catalog)
	slave := startReplica(t, disk, "slave", nil, master)
	require.NoError(t, slave.catchUp(t.Context()))
	require.NoError(t, slave.objects.Remove(t.Context(), master.catalog.all(0)[0].name.String()))
	slave = startReplica(t, disk, "slave", nil, master)
	slave.objects = readOnlyBucket{slave.objects}
	require.Error(t, slave.catchUp(t.Context()))
	require.Error(t, slave.CheckInSync())

	promoted := startReplica(t, disk, "slave", nil, nil)
	require.True(t, promoted.writes())
	_, err := promoted.RecordAt(goldenQueues[0].topic, goldenQueues[0].id, goldenFirst)
	require.ErrorIs(t, err, ErrUnavailable)
}

func TestCompleteSlaveRecordsAnUnknownObjectThatItFailsToCopy(t *testing.T) {
	for name, fail := range map[string]func(t *testing.T, master, slave *Archive){
		"its directory is read-only": func(_ *testing.T, _, slave *Archive) { slave.objects = readOnlyBucket{slave.objects} },
		"the master lacks the object": func(t *testing.T, master, _ *Archive) {
			require.NoError(t, master.objects.Remove(t.Context(), master.catalog.all(0)[0].name.String()))
		},
		"the master fails during the download": func(t *testing.T, master, slave *Archive) {
			require.NoError(t, slave.Follow(t.Context(), func(ctx context.Context, request string) ([]byte, error) {
				if _, err := slave.fs.Stat(slave.spool); err == nil {
					return nil, net.ErrClosed
				}
				return master.Serve(ctx, request)
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, catalog := golden(t, catalogFile)
			master, disk := startReplica(t, goldenDisk(t, catalog), "master", nil, nil), vfs.NewMem()
			master.cfg.Times = Times{ReservedHours: 8760} // no setting of the slave archives the topic
			master.openIdentity()
			require.NoError(t, disk.MkdirAll("/store"))
			slave := startReplica(t, disk, "slave", nil, master)
			require.NoError(t, slave.setComplete(true))
			fail(t, master, slave)
			require.NoError(t, slave.list(t.Context()))
			require.True(t, slave.Known())
			_ = slave.catchUp(t.Context()) // which fails only for a fault of the slave

			requireWaits := func(a *Archive) {
				_, err := a.RecordAt(goldenQueues[0].topic, goldenQueues[0].id, goldenFirst)
				require.ErrorIs(t, err, ErrUnavailable)
			}
			requireWaits(slave)
			requireWaits(startReplica(t, disk, "slave", nil, nil))
		})
	}
}

// addVariant adds the golden object under a name with a longer retention.
func addVariant(t *testing.T, a *Archive, moreHours int64) {
	_, data := golden(t, "*"+objectSuffix)
	o := a.catalog.all(0)[0]
	x, err := readIndex(t.Context(), a.objects, o.name, o.size)
	require.NoError(t, err)
	name := o.name
	name.hours += moreHours
	require.NoError(t, vfs.WriteFile(a.fs, "/bucket/"+name.String(), data))
	a.save(a.accept(name, o.size, x.summary(), true)...)
}

func TestAFailedCopyDoesNotMakeASlaveExpectObjectsWhoseMessagesItHas(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master, disk := startReplica(t, goldenDisk(t, catalog), "master", nil, nil), goldenDisk(t, catalog)
	slave, damaged := startReplica(t, disk, "slave", nil, master), master.catalog.all(0)[0].name
	addVariant(t, master, 1)
	addVariant(t, slave, 2)
	require.NoError(t, slave.catchUp(t.Context()))
	require.NoError(t, slave.objects.Remove(t.Context(), damaged.String()))
	slave = startReplica(t, disk, "slave", nil, master)
	slave.objects = readOnlyBucket{slave.objects}
	for range 2 {
		require.Error(t, slave.catchUp(t.Context()))
	}
	require.Equal(t, nameSet{damaged}, slave.catalog.faulty())
}
