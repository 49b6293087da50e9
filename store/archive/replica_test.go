// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// startReplica returns an Archive after its first listing and manifest. It is a slave unless master is nil.
func startReplica(t *testing.T, disk vfs.FS, addr string, bucket Objects, master *Archive) *Archive {
	a := openReplica(t, disk, addr, bucket, master)
	require.NoError(t, a.begin(t.Context()))
	return a
}

func openReplica(t *testing.T, disk vfs.FS, addr string, bucket Objects, master *Archive) *Archive {
	a := New(Config{Root: "/store", Dir: "/bucket", Bucket: bucket, Addr: addr, Explicit: true, CacheBytes: MinCacheBytes}, Deps{
		Clock: clockwork.NewFakeClockAt(time.UnixMilli(goldenMs)), Log: zerolog.Nop(), Random: rand.New(rand.NewPCG(1, 1)).Int64,
		Policy:        func(string) Policy { return Policy{} },
		PolicyVersion: func() string { return "" },
		Consumed:      func(string) map[int32]int64 { return nil },
		IsMaster:      func() bool { return master == nil },
		CheckCurrent:  func() error { return nil },
		Tombstones:    func() map[string]int64 { return nil },
		Metadata:      func(context.Context) (map[string][]byte, error) { return map[string][]byte{}, nil },
	})
	t.Cleanup(a.cache.close)
	a.Open(laterLog{}, disk)
	a.loadCatalog(t.Context())
	if master == nil {
		a.Lead()
	} else {
		require.NoError(t, a.Follow(t.Context(), master.Serve))
	}
	return a
}

func TestRunningMasterLeavesTheArchiveToItsPromotedSlaveButNotToASnapshotOfIt(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for addr, reclaims := range map[string]bool{"slave": false, "elsewhere": true} {
		bucket, disk := NewDirectory(goldenDisk(t, nil), "/bucket"), goldenDisk(t, nil)
		master := startReplica(t, goldenDisk(t, catalog), "master", bucket, nil)
		startReplica(t, disk, "slave", bucket, master)
		require.Equal(t, !reclaims, startReplica(t, disk, addr, bucket, nil).writes())
		require.NoError(t, master.list(t.Context()))
		require.Equal(t, reclaims, master.writes(), addr)
	}
}

func TestSlaveAtANewAddressNeedsNoTakeover(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	bucket, disk := NewDirectory(goldenDisk(t, nil), "/bucket"), goldenDisk(t, nil)
	master := startReplica(t, goldenDisk(t, catalog), "master", bucket, nil)
	startReplica(t, disk, "old", bucket, master)
	startReplica(t, disk, "new", bucket, master)
	require.NoError(t, startReplica(t, disk, "new", bucket, nil).checkNotMoved())
}

func TestSlaveCopiesACoveredObjectOnceItHasLostItsEquivalent(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master, disk := startReplica(t, goldenDisk(t, catalog), "master", nil, nil), goldenDisk(t, nil)
	theirs := master.catalog.all(0)[0]
	x, err := readIndex(t.Context(), master.objects, theirs.name, theirs.size)
	require.NoError(t, err)
	equivalent := theirs.name
	equivalent.hours++
	require.NoError(t, disk.Rename("/bucket/"+theirs.name.String(), "/bucket/"+equivalent.String()))
	slave := startReplica(t, disk, "slave", nil, master)
	slave.save(slave.accept(equivalent, theirs.size, x.summary(), true)...)
	require.NoError(t, slave.list(t.Context()))
	require.NoError(t, slave.catchUp(t.Context()))
	require.Equal(t, nameSet{equivalent}, slave.catalog.names(0, maxOffset))

	require.NoError(t, slave.objects.Remove(t.Context(), equivalent.String()))
	slave = startReplica(t, disk, "slave", nil, master)
	require.NoError(t, slave.catchUp(t.Context()))
	require.Equal(t, nameSet{theirs.name}, slave.catalog.names(0, maxOffset))
	require.Empty(t, slave.catalog.faulty())
}

// longerLog has records that laterLog lacks.
type longerLog struct{ laterLog }

func (l longerLog) Bounds() Bounds {
	bounds := l.laterLog.Bounds()
	bounds.End, bounds.Durable = bounds.End+100, bounds.End+100
	return bounds
}

func TestLaggingPromotedSlaveWritesOnlyIfItsMasterHasStopped(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for _, running := range []bool{true, false} {
		bucket, disk := NewDirectory(goldenDisk(t, nil), "/bucket"), goldenDisk(t, nil)
		master := startReplica(t, goldenDisk(t, catalog), "master", bucket, nil)
		master.log = longerLog{}
		master.deps.Clock.(*clockwork.FakeClock).Advance(epochInterval)
		require.NoError(t, master.publish(t.Context()))
		startReplica(t, disk, "slave", bucket, master)
		promoted := startReplica(t, disk, "slave", bucket, nil)
		require.False(t, promoted.writes())
		requireGoldenMessages(t, promoted)
		if running {
			require.NoError(t, master.begin(t.Context()))
		}
		promoted.deps.Clock.(*clockwork.FakeClock).Advance(claimWait)
		require.NoError(t, promoted.list(t.Context()))
		require.Equal(t, !running, promoted.writes())
	}
}

func TestSlaveUsesADirectoryOf020OnlyIfItHasAnObjectOfTheMaster(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	rebuilt := startReplica(t, goldenDisk(t, nil), "slave", nil, master)
	for range 2 {
		require.NoError(t, rebuilt.catchUp(t.Context()))
	}
	require.NoError(t, rebuilt.CheckInSync())
	requireGoldenMessages(t, rebuilt)

	disk, name := goldenDisk(t, nil), master.catalog.all(0)[0].name
	other := name
	other.recordCRC++
	require.NoError(t, disk.Rename("/bucket/"+name.String(), "/bucket/"+other.String()))
	slave := startReplica(t, disk, "slave", nil, master)
	require.ErrorContains(t, slave.catchUp(t.Context()), "objects that the master does not know")
	require.Error(t, slave.CheckInSync())
	files, err := disk.List("/bucket")
	require.NoError(t, err)
	require.Len(t, files, 1)
}

type readOnlyBucket struct{ Objects }

func (readOnlyBucket) Put(context.Context, string, io.ReaderAt, int64) error {
	return errors.New("access denied")
}

func TestReadOnlySlaveReliesOnTheProbeOfItsMaster(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	bucket := NewDirectory(goldenDisk(t, nil), "/bucket")
	master := startReplica(t, goldenDisk(t, catalog), "master", bucket, nil)
	slave := startReplica(t, goldenDisk(t, nil), "slave", readOnlyBucket{bucket}, master)
	slave.checkAccess(t.Context())
	require.False(t, slave.probePasses())
	master.checkAccess(t.Context())
	require.NoError(t, slave.Follow(t.Context(), master.Serve))
	require.True(t, slave.probePasses())
}

// losingCatalogAndObjects returns the disk of a former replica of master.
func losingCatalogAndObjects(t *testing.T, master *Archive) vfs.FS {
	_, catalog := golden(t, catalogFile)
	disk := goldenDisk(t, catalog)
	require.NoError(t, startReplica(t, disk, "slave", master.cfg.Bucket, master).Save())
	require.NoError(t, errors.Join(disk.Remove("/store/"+catalogFile), vfs.RemoveAll(disk, "/bucket")))
	return disk
}

func TestSlaveWithoutCatalogAndObjectsIsNotInSyncUntilItHasCopiedThem(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	slave := startReplica(t, losingCatalogAndObjects(t, master), "slave", nil, master)
	require.Error(t, slave.CheckInSync())
	require.False(t, slave.Known())
	require.NoError(t, slave.catchUp(t.Context()))
	require.NoError(t, slave.CheckInSync())
	requireGoldenMessages(t, slave)

	disk := losingCatalogAndObjects(t, master)
	startReplica(t, disk, "slave", nil, master)
	promoted := openReplica(t, disk, "slave", nil, nil)
	require.ErrorIs(t, promoted.begin(t.Context()), errLacksObjects)
	require.False(t, promoted.Known(), "a promotion skips nothing")
}

func TestSlaveWithoutCatalogAndBucketIsNotInSync(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", NewDirectory(goldenDisk(t, nil), "/bucket"), nil)
	slave := openReplica(t, losingCatalogAndObjects(t, master), "slave", nil, master)
	require.ErrorContains(t, slave.begin(t.Context()), "archiveUrl")
	require.ErrorContains(t, slave.CheckInSync(), "archiveUrl")
}

func TestPromotedSlaveThatNeverHadObjectsNeedsNoCatalog(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master, disk := startReplica(t, goldenDisk(t, catalog), "master", nil, nil), vfs.NewMem()
	require.NoError(t, disk.MkdirAll("/store"))
	require.NoError(t, openReplica(t, disk, "slave", nil, master).setComplete(true)) // as if no object preceded its commit log
	require.True(t, startReplica(t, disk, "slave", nil, nil).writes())
}

func TestNewSlaveOfAMasterWithTheWrongArchiveIsNotInSync(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for _, wrong := range []Objects{nil, NewDirectory(vfs.NewMem(), "/bucket")} {
		disk, empty := goldenDisk(t, catalog), vfs.NewMem()
		require.NoError(t, startReplica(t, disk, "master", nil, nil).Save())
		require.NoError(t, errors.Join(disk.Remove("/store/"+catalogFile), vfs.RemoveAll(disk, "/bucket"), empty.MkdirAll("/store")))
		master := openReplica(t, disk, "master", wrong, nil)
		master.cfg.Location = "mistyped"
		require.Error(t, master.begin(t.Context()))
		slave := openReplica(t, empty, "slave", wrong, master)
		slave.cfg.Location = master.cfg.Location
		require.NoError(t, slave.setComplete(false))
		require.NoError(t, slave.Follow(t.Context(), master.Serve))
		require.Error(t, slave.CheckInSync())
	}
}

func TestSlaveOfJavaWithoutCatalogAcceptsOnlyItsNewestLocation(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for _, moved := range []bool{false, true} {
		disk := goldenDisk(t, catalog)
		former := startReplica(t, disk, "slave", nil, nil)
		if moved {
			former.identity.set(func(id *identity) { id.own("elsewhere", id.newest()+"0") })
		}
		require.NoError(t, errors.Join(former.Save(), disk.Remove("/store/"+catalogFile)))
		slave := openReplica(t, disk, "slave", nil, former)
		slave.cfg.Explicit = false
		require.NoError(t, slave.Follow(t.Context(), nil))
		require.Equal(t, moved, slave.list(t.Context()) != nil)
	}
}
