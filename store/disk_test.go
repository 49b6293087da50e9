// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"math/rand"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// big returns a body of about one kilobyte.
func big(i int) string { return fmt.Sprint(i) + strings.Repeat(".", 1000) }

// After any failed fsync of commit log, consume queues, index, recovery marker or checkpoint, the store rejects all
// messages.
func TestFailedSyncIsFinal(t *testing.T) {
	for at := 1; ; at++ {
		fsys, cfg := vfs.NewMem(), smallConfig("/store")
		s := newStore(t, fsys, cfg)
		n, failed := 0, ""
		fsys.SetFault(func(op vfs.Op) error {
			// failing to write the queue list is not fatal
			if !op.Syncs() || strings.Contains(op.Name, listName) || op.Name == "/store" {
				return nil
			}
			if n++; n == at {
				failed = op.Kind + " " + op.Name
				return syscall.EIO
			}
			return nil
		})
		for i := 0; i < 60 && failed == ""; i++ {
			_, _ = s.Put(newMessage("T", int32(i%3), big(i)))
			_ = s.dispatchAll()
			if i%20 == 10 {
				_ = s.flushAll()
			}
		}
		if failed == "" {
			require.Greater(t, at, 30)
			s.release()
			return
		}
		fsys.SetFault(nil)
		require.ErrorIs(t, s.failed(), syscall.EIO, "sync %d: %s", at, failed)
		_, err := s.Put(newMessage("T", 0, "after"))
		require.ErrorIs(t, err, ErrNotWriteable)
		require.Error(t, s.Close())
	}
}

// fewFiles is a disk with a limit on open descriptors.
type fewFiles struct {
	*vfs.Mem
	open, limit atomic.Int64
}

func (d *fewFiles) take() error {
	if d.open.Add(1) > d.limit.Load() {
		d.open.Add(-1)
		return syscall.EMFILE
	}
	return nil
}

func (d *fewFiles) Open(name string, flag vfs.Flag) (vfs.File, error) {
	if err := d.take(); err != nil {
		return nil, err
	}
	f, err := d.Mem.Open(name, flag)
	if err != nil {
		d.open.Add(-1)
		return nil, err
	}
	return &descriptor{f, &d.open}, nil
}

func (d *fewFiles) OpenDir(name string) (vfs.Dir, error) {
	if err := d.take(); err != nil {
		return nil, err
	}
	dir, err := d.Mem.OpenDir(name)
	if err != nil {
		d.open.Add(-1)
		return nil, err
	}
	return &openDir{dir, &d.open}, nil
}

func (d *fewFiles) List(dir string) ([]vfs.Info, error) {
	if err := d.take(); err != nil {
		return nil, err
	}
	defer d.open.Add(-1)
	return d.Mem.List(dir)
}

func (d *fewFiles) WriteFileAt(name string, p []byte, off int64) error {
	if err := d.take(); err != nil {
		return err
	}
	defer d.open.Add(-1)
	return d.Mem.WriteFileAt(name, p, off)
}

type openDir struct {
	vfs.Dir
	open *atomic.Int64
}

func (d *openDir) Close() error {
	d.open.Add(-1)
	return d.Dir.Close()
}

// With fewer descriptors than queues, all queues are still written, fsynced and read.
func TestFewerDescriptorsThanQueues(t *testing.T) {
	disk, cfg := &fewFiles{Mem: vfs.NewMem()}, smallConfig("/store")
	disk.limit.Store(40)
	cfg.CommitLogFileSize = 1 << 20
	s := newStore(t, disk, cfg)
	s.queues.syncfsThreshold = 1 << 30
	mustPut(t, s, newMessage("Old", 0, "removed below"))
	for i := range 400 {
		mustPut(t, s, newMessage("T", int32(i%200), fmt.Sprint(i)))
	}
	require.NoError(t, s.flushAll())
	for id := range int32(200) {
		require.Len(t, readAll(t, s, "T", id), 2)
	}
	// The fsyncs above may have closed nearly all files. Without a limit nothing is evicted, so the dispatcher leaves ten open.
	disk.limit.Store(1 << 30)
	for id := range int32(10) {
		mustPut(t, s, newMessage("T", id, "third"))
	}
	require.NoError(t, s.dispatchAll())
	require.NoError(t, s.flushAll())
	require.GreaterOrEqual(t, len(s.queues.opened.ring), 10)
	disk.limit.Store(disk.open.Load()) // no descriptor is free
	require.NoError(t, s.DeleteTopic("Old"))
	disk.limit.Store(disk.open.Load())
	s.dispatch.mu.Lock()
	list, generation := s.takeList(), s.dispatch.listGeneration
	s.dispatch.mu.Unlock()
	require.NoError(t, s.saveList(list, generation))
	require.NoError(t, s.Close())
	require.Zero(t, disk.open.Load())
}

// Temporarily running out of descriptors is not fatal: the flush is retried later, and OnFlush reports no error.
func TestTemporaryLackOfDescriptorsIsNotFatal(t *testing.T) {
	disk, cfg := &fewFiles{Mem: vfs.NewMem()}, smallConfig("/store")
	disk.limit.Store(1 << 30)
	cfg.CommitLogFileSize = 1 << 20
	var flushErrs []error
	deps := newDeps(disk)
	deps.OnFlush = func(_ int64, err error) { flushErrs = append(flushErrs, err) }
	s, err := Open(cfg, deps)
	require.NoError(t, err)
	s.queues.syncfsThreshold = 1 << 30
	for i := range 50 {
		mustPut(t, s, newMessage("T", int32(i), fmt.Sprint(i)))
	}
	require.NoError(t, s.dispatchAll())
	require.NoError(t, s.queues.opened.sweep())
	require.NoError(t, s.queues.opened.sweep())
	disk.limit.Store(0)
	require.NoError(t, s.flushLog(), "its file and its directory are open")
	require.ErrorIs(t, s.flushQueues(0), syscall.EMFILE)
	mustPut(t, s, newMessage("T", 0, "meanwhile"))
	disk.limit.Store(1 << 30)
	require.NoError(t, s.flushAll())
	for _, err := range flushErrs {
		require.NoError(t, err)
	}
	for seed := range int64(20) {
		after := newStoreAfter(t, disk.CrashClone(rand.New(rand.NewSource(seed))), cfg, " later")
		for id := range int32(50) {
			require.NotEmpty(t, readAll(t, after, "T", id))
		}
		after.release()
	}
	s.release()
}

// On a file system without directory fsync the store works, and logs one warning.
func TestDirectoriesThatCannotBeSynced(t *testing.T) {
	fsys, cfg := vfs.NewMem(), smallConfig("/store")
	fsys.SetFault(func(op vfs.Op) error {
		if op.Kind == "syncdir" {
			return syscall.EINVAL
		}
		return nil
	})
	var log strings.Builder
	deps := newDeps(fsys)
	deps.Log = zerolog.New(&log)
	s, err := Open(cfg, deps)
	require.NoError(t, err)
	for i := range 30 {
		mustPut(t, s, newMessage("T", 0, big(i)))
	}
	require.NoError(t, s.Close())
	require.Equal(t, 1, strings.Count(log.String(), "does not support directory fsync"), log.String())
	s, err = Open(cfg, deps)
	require.NoError(t, err)
	require.Len(t, readAll(t, s, "T", 0), 30)
	require.NoError(t, s.Close())
}

// If the clock steps back, the thorough flush does not wait for it to catch up.
func TestThoroughFlushAfterTheClockStepsBack(t *testing.T) {
	began := time.UnixMilli(1_700_000_000_000)
	x := flushThreshold{last: began}
	require.EqualValues(t, 4*osPageBytes, x.minBytes(began.Add(time.Second), 10_000, 4))
	require.Zero(t, x.minBytes(began.Add(-time.Hour), 10_000, 4))
	require.EqualValues(t, 4*osPageBytes, x.minBytes(began.Add(time.Second-time.Hour), 10_000, 4))
	require.Zero(t, x.minBytes(began.Add(10*time.Second-time.Hour), 10_000, 4))
}

// A topic can be deleted while the flusher has its directory open.
func TestADirectoryThatIsRemovedDuringItsFsyncDoesNotFailTheStore(t *testing.T) {
	mem := vfs.NewMem()
	require.NoError(t, vfs.MkdirAllSync(mem, "/topic"))
	mem.SetFault(func(op vfs.Op) error {
		if op.Syncs() {
			return mem.Remove("/topic")
		}
		return nil
	})
	d := &disk{FS: mem, fail: func(err error) { t.Error(err) }}
	require.NoError(t, unlessDropped(d.SyncDir("/topic")))
}
