// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
)

// The store's files are removed or replaced while in use. Nothing that the next start would miss is acknowledged as
// durable.
func TestRemovedCommitLogIsDetected(t *testing.T) {
	for name, tamper := range map[string]func(t *testing.T, dir, file string){
		"removed": func(t *testing.T, dir, _ string) { require.NoError(t, os.RemoveAll(dir)) },
		"exchanged": func(t *testing.T, dir, file string) { // as if another volume were mounted there
			require.NoError(t, os.Rename(dir, dir+"-before"))
			require.NoError(t, os.CopyFS(dir, os.DirFS(dir+"-before")))
		},
		"shortened": func(t *testing.T, _, file string) { require.NoError(t, os.Truncate(file, 1<<19)) },
	} {
		for _, restarted := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				dir := filepath.Join(t.TempDir(), "store")
				cfg := smallConfig(dir)
				cfg.CommitLogFileSize = 1 << 20
				s, err := Open(cfg, newDeps(vfs.OS))
				require.NoError(t, err)
				mustPut(t, s, newMessage("T", 0, "safe"))
				require.NoError(t, s.flushLog())
				if restarted {
					require.NoError(t, s.Close())
					s, err = Open(cfg, newDeps(vfs.OS))
					require.NoError(t, err)
				}
				tamper(t, dir, filepath.Join(dir, "commitlog", segmentName(0)))
				lost := mustPut(t, s, newMessage("T", 0, "lost"))
				require.ErrorIs(t, s.flushLog(), errGone)
				require.Less(t, s.Marks().Flushed, lost.EndOffset)
				_, err = s.Put(newMessage("T", 0, "rejected"))
				require.ErrorIs(t, err, ErrNotWriteable)
				require.ErrorIs(t, s.Close(), errGone)
			})
		}
	}
}

// A removed directory is detected even before the first message, when there is no write that could fail.
func TestRemovedEmptyStoreIsDetected(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	s := newStore(t, vfs.OS, smallConfig(dir))
	require.NoError(t, s.Writeable())
	require.NoError(t, os.Rename(dir, dir+"-before"))
	require.ErrorIs(t, s.Writeable(), errGone)
	require.ErrorIs(t, s.Close(), errGone)
}

// A volume is mounted over an empty store. The volume's messages are not modified, and OnFlush reports the failure
// although there is nothing to flush.
func TestEmptyLogDoesNotOverwriteAnotherStore(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	deps, flushErr := newDeps(vfs.OS), make(chan error, 1)
	deps.OnFlush = func(_ int64, err error) {
		select {
		case flushErr <- err:
		default:
		}
	}
	s, err := Open(smallConfig(dir), deps)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	log := filepath.Join(dir, "commitlog", segmentName(0))
	other := make([]byte, s.log.fileSize)
	other[100] = 1
	require.NoError(t, os.MkdirAll(filepath.Dir(log), 0o755))
	require.NoError(t, os.WriteFile(log, other, 0o644))
	_, err = s.Put(newMessage("T", 0, "x"))
	require.ErrorIs(t, err, errGone)
	select {
	case err := <-flushErr:
		require.ErrorIs(t, err, errGone)
	case <-testkit.Context(t).Done():
		t.Fatal("OnFlush was not called")
	}
	stop()
	require.ErrorIs(t, <-ended, errGone)
	require.ErrorIs(t, s.Close(), errGone)
	b, err := os.ReadFile(log)
	require.NoError(t, err)
	require.Equal(t, other, b)
}

// A segment that retention deletes while the flusher fsyncs it is not reported as lost.
func TestAnOldFileIsRemovedWhileItIsSynced(t *testing.T) {
	m := vfs.NewMem()
	s := newStore(t, m, smallConfig("/store"))
	for len(s.log.segments()) < 2 {
		mustPut(t, s, newMessage("T", 0, "x"))
	}
	first, done := s.log.segments()[0], make(chan error)
	s.log.mu.Lock() // simulates an append blocked on the disk
	go func() { done <- s.log.dropFirst(first) }()
	require.Eventually(t, func() bool {
		there, err := vfs.Exists(m, first.name)
		return err == nil && !there
	}, 10*time.Second, time.Millisecond)
	require.NoError(t, s.log.checkPresent(first))
	s.log.mu.Unlock()
	require.NoError(t, <-done)
	require.NoError(t, s.Close())
}

// An fsync fails because the volume is gone, and another volume is mounted instead. The rescue must not write to it.
func TestAFailedSyncWritesToNoOtherFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	s := newStore(t, vfs.OS, smallConfig(dir))
	mustPut(t, s, newMessage("T", 0, "x"))
	log := s.log.segments()[0].name
	s.fail(syscall.EIO)
	require.NoError(t, os.Rename(log, log+"-before"))
	other := make([]byte, s.log.fileSize)
	require.NoError(t, os.WriteFile(log, other, 0o644))
	require.ErrorIs(t, s.rescueLog(), errGone)
	b, err := os.ReadFile(log)
	require.NoError(t, err)
	require.Equal(t, other, b)
	require.ErrorIs(t, s.Close(), errGone)
}
