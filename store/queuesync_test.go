// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// opsOnQueues runs fn and returns the kinds of the wanted operations on the consume queues' files and volume.
func opsOnQueues(m *vfs.Mem, wanted func(op vfs.Op) bool, fn func()) (kinds []string) {
	var mu sync.Mutex
	m.SetFault(func(op vfs.Op) error {
		if wanted(op) && strings.HasPrefix(op.Name, "/store/consumequeue") {
			mu.Lock()
			defer mu.Unlock()
			kinds = append(kinds, op.Kind)
		}
		return nil
	})
	defer m.SetFault(nil)
	fn()
	return kinds
}

// putInto appends a message to each of n queues.
func putInto(t testing.TB, s *Store, n int) {
	for i := range n {
		mustPut(t, s, newMessage("T", int32(i), "x"))
	}
	require.NoError(t, s.dispatchAll())
}

// A few files are fsynced individually, very many with one syncfs.
func TestVeryManyFilesShareASync(t *testing.T) {
	for _, c := range []struct {
		queues int
		want   []string
	}{
		{syncfsThreshold - 1, []string{"sync", "syncdir"}},
		{syncfsThreshold, []string{"syncfs"}},
	} {
		m := vfs.NewMem()
		s := newStore(t, m, smallConfig("/store"))
		putInto(t, s, c.queues)
		syncs := opsOnQueues(m, vfs.Op.Syncs, func() { require.NoError(t, s.flushAll()) })
		slices.Sort(syncs)
		require.Equal(t, c.want, slices.Compact(syncs), "%d queues", c.queues)

		later := newStoreAfter(t, m.CrashClone(rand.New(rand.NewSource(1))), *s.config(), " later")
		for i := range c.queues {
			require.Equal(t, []string{"x"}, readAll(t, later, "T", int32(i)))
		}
	}
}

// After a kill, one syncfs is issued if very many files must be rewritten.
func TestAfterAKillVeryManyFilesShareASync(t *testing.T) {
	for _, queues := range []int{syncfsThreshold - 1, syncfsThreshold} {
		cfg := smallConfig("/store")
		cfg.QueueTailMaxUnits = 10 * queues
		m := vfs.NewMem()
		putInto(t, newStore(t, m, cfg), queues)
		m = m.Clone()
		var s *Store
		done := opsOnQueues(m, func(op vfs.Op) bool { return op.Kind == "syncfs" || op.Kind == "renew" }, func() {
			s = newStore(t, m, cfg)
			putInto(t, s, queues)
		})
		want := slices.Repeat([]string{"renew"}, queues)
		if queues >= syncfsThreshold {
			want = slices.Insert(want, syncfsThreshold-1, "syncfs")
		}
		require.Equal(t, want, done)
		for i := range queues {
			require.Equal(t, []string{"x", "x"}, readAll(t, s, "T", int32(i)))
		}
	}
}

// A failed syncfs is fatal, like a failed fsync.
func TestFailedSyncfsIsFatal(t *testing.T) {
	m, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, m, cfg)
	putInto(t, s, syncfsThreshold)
	require.NoError(t, s.flushLog())
	m.SetFault(func(op vfs.Op) error {
		if op.Kind == "syncfs" {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, s.flushQueues(0), syscall.EIO)
	m.SetFault(nil)
	_, err := s.Put(newMessage("T", 0, "more"))
	require.ErrorIs(t, err, ErrNotWriteable)
	require.ErrorIs(t, s.Close(), syscall.EIO)
	for _, disk := range []*vfs.Mem{m.Clone(), m.CrashClone(rand.New(rand.NewSource(2)))} {
		later := newStoreAfter(t, disk, cfg, " later")
		for i := range syncfsThreshold {
			require.Equal(t, []string{"x"}, readAll(t, later, "T", int32(i)))
		}
	}
}

// If syncfs is available, the first queue list is written promptly however many files are dirty, so that a start after
// a kill need not list the directories.
func TestQueueListIsWrittenPromptlyWithSyncfs(t *testing.T) {
	const queues = maxUnlistedSyncs + 1
	for _, syncfs := range []bool{true, false} {
		m, cfg := vfs.NewMem(), smallConfig("/store")
		s := newStore(t, m, cfg)
		if !syncfs {
			require.NoError(t, s.queues.closeVolumes())
		}
		putInto(t, s, queues)
		require.NoError(t, s.flushQueues(1<<40))
		require.NoError(t, s.saveCheckpoint())
		disk := m.Clone()
		var log strings.Builder
		deps := newDeps(disk)
		deps.Log = zerolog.New(&log)
		later, err := Open(cfg, deps)
		require.NoError(t, err)
		require.Contains(t, log.String(), fmt.Sprintf(`"listed":%v`, syncfs))
		if syncfs {
			require.Contains(t, log.String(), `"records":0`)
		}
		for i := range queues {
			require.Equal(t, []string{"x"}, readAll(t, later, "T", int32(i)))
		}
	}
}

func TestATailOfManyChunksIsOneWrite(t *testing.T) {
	m := vfs.NewMem()
	s := newStore(t, m, smallConfig("/store"))
	putInto(t, s, 1)
	for range 19 { // as many as fit into the file
		mustPut(t, s, newMessage("T", 0, "x"))
	}
	writes := opsOnQueues(m, func(op vfs.Op) bool { return op.Kind == "write" }, func() { require.NoError(t, s.dispatchAll()) })
	require.Len(t, writes, 1)
}

// Between queue lists, the index is not fsynced, so the checkpoint must not advance.
func TestIndexIsFsyncedWithTheQueueList(t *testing.T) {
	s := newStore(t, vfs.NewMem(), smallConfig("/store"))
	mustPut(t, s, newMessage("T", 0, "first"))
	require.NoError(t, s.dispatchAll())
	require.NoError(t, s.flushAll())
	before, clock := s.checkpoint.logics, s.deps.Clock.(*clockwork.FakeClock)

	clock.Advance(time.Second)
	second := mustPut(t, s, newMessage("T", 0, "second"))
	require.NoError(t, s.dispatchAll())
	require.NoError(t, s.flushQueues(1))
	require.True(t, s.index.files[0].dirty)
	require.Equal(t, before, s.checkpoint.logics)

	clock.Advance(listEveryMs * time.Millisecond)
	require.NoError(t, s.flushQueues(1))
	require.False(t, s.index.files[0].dirty)
	require.Equal(t, second.StoreTimestampMs, s.checkpoint.logics)
	require.NoError(t, s.Close())
}

// Sends wait for these fsyncs while a replica changes its role.
func TestAFewDozenQueuesAreFsyncedInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, fsyncTime = 32, 10 * time.Millisecond
		m := vfs.NewMem()
		s := newStore(t, m, smallConfig("/store"))
		putInto(t, s, queues)
		m.SetFault(func(op vfs.Op) error {
			if op.Syncs() && strings.HasPrefix(op.Name, "/store/consumequeue") {
				time.Sleep(fsyncTime)
			}
			return nil
		})
		defer m.SetFault(nil)
		began := time.Now()
		require.NoError(t, s.flushAll())
		require.Less(t, time.Since(began), queues*fsyncTime/2)
	})
}
