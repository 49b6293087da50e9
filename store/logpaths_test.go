// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"math/rand"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// readOnlyDisk rejects changes under /a once frozen is set.
type readOnlyDisk struct {
	*vfs.Mem
	frozen bool
}

func (d *readOnlyDisk) checkWritable(name string) error {
	if d.frozen && strings.HasPrefix(name, "/a/") {
		return fmt.Errorf("%s: %w", name, syscall.EROFS)
	}
	return nil
}

func (d *readOnlyDisk) Open(name string, flag vfs.Flag) (vfs.File, error) {
	if flag != vfs.ReadOnly {
		if err := d.checkWritable(name); err != nil {
			return nil, err
		}
	}
	return d.Mem.Open(name, flag)
}

func (d *readOnlyDisk) Remove(name string) error {
	return errors.Join(d.checkWritable(name), d.Mem.Remove(name))
}

// A directory in readOnlyCommitLogStorePaths may be on a read-only disk: no kind of start writes to it.
func TestReadOnlyPathOnAReadOnlyDisk(t *testing.T) {
	for _, shutdown := range []string{"closed", "killed", "queues lost"} {
		t.Run(shutdown, func(t *testing.T) {
			disk, cfg := &readOnlyDisk{Mem: vfs.NewMem()}, retentionConfig("/store")
			cfg.StorePathCommitLog = "/a/log"
			r := newRetained(t, disk, cfg)
			r.fill(t, 4)
			require.NoError(t, r.Close())
			cfg.StorePathCommitLog, cfg.ReadOnlyCommitLogStorePaths = "/b/log", "/a/log"
			again := newRetained(t, disk, cfg)
			again.bodies = r.bodies
			again.fill(t, 2)
			if shutdown == "killed" {
				disk.Mem = disk.Clone()
			} else {
				require.NoError(t, again.Close())
			}
			disk.frozen = true
			requireNoDamage(t, disk, cfg)
			if shutdown == "queues lost" {
				require.NoError(t, vfs.RemoveAll(disk.Mem, "/store/consumequeue"))
			}
			last := newRetained(t, disk, cfg)
			last.bodies = again.bodies
			last.requireTail(t)
			last.fill(t, 2)
			last.requireTail(t)
			require.Len(t, last.files(t, "../a/log"), 4)
			require.NoError(t, last.Close())
		})
	}
}

// With several directories a power loss loses no more than with one, and retention deletes segments in commit log
// order.
func TestLogOverSeveralPathsIsOneLog(t *testing.T) {
	for seed := range int64(20) {
		rng := rand.New(rand.NewSource(seed))
		disk, cfg := vfs.NewMem(), retentionConfig("/store")
		cfg.StorePathCommitLog = "/a,/b,/c"
		r := newRetained(t, disk, cfg)
		r.fill(t, 5)
		require.NoError(t, r.flushAll())
		flushed := len(r.bodies)
		r.fill(t, 1+int(seed%4))
		crashed := disk.CrashClone(rng)
		again := newRetainedAfter(t, crashed, cfg, " later")
		_, high, _ := again.QueueRange("T", 0)
		require.GreaterOrEqual(t, high, int64(flushed))
		again.bodies = r.bodies[:high]
		again.requireTail(t)
		again.fill(t, 3)
		again.clock.Advance(100 * time.Hour)
		again.DeleteExpired()
		before := len(again.log.segments())
		limited := *again.config()
		limited.DeleteFileBatchMax = 1 + int(seed%5)
		require.NoError(t, again.SetConfig(limited))
		again.round(t)
		require.Len(t, again.log.segments(), before-limited.DeleteFileBatchMax)
		again.requireTail(t)
		require.NoError(t, again.Close())
		requireNoDamage(t, crashed, cfg)
		last := newRetainedAfter(t, crashed, cfg, " later")
		last.bodies = again.bodies
		last.requireTail(t)
		require.NoError(t, last.Close())
	}
}

// If the disk with the oldest segments is not mounted, startup fails without changes until the disk is back or its path
// is removed from the configuration. A directory emptied by retention is accepted.
func TestMissingLogPathFailsStartup(t *testing.T) {
	for _, key := range []string{"storePathCommitLog", "readOnlyCommitLogStorePaths"} {
		t.Run(key, func(t *testing.T) {
			disk, cfg := vfs.NewMem(), retentionConfig("/store")
			cfg.StorePathCommitLog = "/a/log,/b/log"
			r := newRetained(t, disk, cfg)
			r.fill(t, 2)
			require.NoError(t, r.Close())
			only := cfg
			only.StorePathCommitLog = "/b/log"
			if key != "storePathCommitLog" {
				cfg = only
				cfg.ReadOnlyCommitLogStorePaths = "/a/log"
			}
			without := disk.Clone()
			require.NoError(t, vfs.RemoveAll(without, "/a/log"))
			for range 2 {
				require.ErrorContains(t, openFail(t, without, cfg), "/a/log has no file of the commit log, which began at 0 when the store was closed")
			}
			copyFile(t, without, disk, "/a/log/"+segmentName(0))
			again := newRetained(t, without, cfg)
			require.Equal(t, r.bodies, readAll(t, again.Store, "T", 0))
			require.NoError(t, again.Close())

			require.NoError(t, vfs.RemoveAll(without, "/a/log"))
			last := newStore(t, without, only)
			require.NotEmpty(t, readAll(t, last, "T", 0))
			require.NoError(t, last.Close())
		})
	}
	disk, cfg := vfs.NewMem(), retentionConfig("/store")
	cfg.StorePathCommitLog = "/a/log,/b/log"
	r := newRetained(t, disk, cfg)
	r.fill(t, 2)
	require.NoError(t, r.flushEverything())
	r.clock.Advance(100 * time.Hour)
	r.DeleteExpired()
	r.round(t)
	require.NoError(t, r.Close())
	require.Empty(t, mustList(t, disk, "/a/log"))
	last := newStore(t, disk, cfg)
	require.Equal(t, int64(8192), last.Marks().Min)
	require.NoError(t, last.Close())
}

func copyFile(t *testing.T, to, from vfs.FS, name string) {
	t.Helper()
	require.NoError(t, to.MkdirAll(path.Dir(name)))
	require.NoError(t, copySparse(to, name, readFile(t, from, name)))
}
