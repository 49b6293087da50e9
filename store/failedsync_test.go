// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
)

// An fsync of any kind of file fails, and the kernel evicts the pages. Readers miss nothing until shutdown. The Broker
// is restarted on a healthy disk, possibly with a kill during the first start, and acknowledges messages as durable.
// After a subsequent power loss, all of them are in commit log, consume queues and index.
func TestFailedSyncThenStartThenPowerLoss(t *testing.T) {
	kinds := []string{"/commitlog/", "/consumequeue", "/index/", "/checkpoint", "/" + markerName, "/"}
	for seed := int64(1); seed <= int64(600/testkit.Sparse(20)); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := &crashModel{t: t, seed: seed, rng: rand.New(rand.NewSource(seed)), fs: vfs.NewMem(), cfg: smallConfig("/store")}
			m.cfg.EnableConsumeQueueExt, m.cfg.ConsumeQueueExtFileSize = m.rng.Intn(4) == 0, 400
			m.s = m.open(m.fs, "")
			for range 1 + m.rng.Intn(3) {
				for range m.rng.Intn(30) {
					m.step()
				}
				fault := m.failSyncs(kinds[m.rng.Intn(len(kinds))])
				if m.rng.Intn(4) > 0 {
					m.rescue(fault)
				}
				if m.rng.Intn(2) == 0 {
					_ = m.s.Close()
				} else {
					m.s.release()
				}
				m.reopen()
				m.flushed = m.s.Marks().Flushed
				require.GreaterOrEqual(t, m.s.Marks().Appended, m.acknowledged())
			}
			for range m.rng.Intn(20) {
				m.step()
			}
			if m.rng.Intn(4) > 0 {
				require.NoError(t, m.s.flushAll())
				m.flushed = m.s.Marks().Flushed
			}
			for range 5 {
				m.verify(m.fs.CrashClone(m.rng), " later", m.flushed, true)
			}
			m.s.release()
		})
	}
}

// rescue does what runRescue does after a failed fsync; the first attempt may fail.
func (m *crashModel) rescue(fault func(op vfs.Op) error) {
	if m.s.failed() == nil {
		return
	}
	if m.rng.Intn(2) == 0 {
		m.fs.SetFault(fault)
		_ = m.s.rescueLog()
		m.fs.Reclaim(m.rng)
		m.read()
		m.fs.SetFault(nil)
	}
	require.NoError(m.t, m.s.rescueLog())
	require.NoError(m.t, m.s.AwaitFlush(m.t.Context(), m.s.Marks().Appended), "the progress of consumers can be saved")
	m.fs.Reclaim(m.rng)
	m.read()
}

// read requires that consumers and slaves can read all messages.
func (m *crashModel) read() {
	have := map[string][]string{}
	for _, x := range m.log {
		if x.deletes != "" {
			continue
		}
		if have[x.queue()] == nil {
			have[x.queue()] = readAll(m.t, m.s, x.topic, x.queueID)
		}
		require.NotEmpty(m.t, have[x.queue()], "%s lacks %.9s", x.queue(), x.body)
		require.Equal(m.t, x.body, have[x.queue()][0])
		have[x.queue()] = have[x.queue()][1:]
		record := make([]byte, x.r.Size)
		_, err := m.s.ReadRaw(x.r.PhyOffset, record)
		require.NoError(m.t, err)
		require.Contains(m.t, string(record), x.body, "the bytes replicated to a slave")
	}
}

// reopen starts the store, sometimes after a start that was killed.
func (m *crashModel) reopen() {
	if m.rng.Intn(2) == 0 {
		at, killed := m.rng.Intn(60), (*vfs.Mem)(nil)
		m.fs.SetFault(func(op vfs.Op) error {
			if op.Changes() {
				if at--; at == 0 {
					killed = m.fs.Clone()
				}
			}
			return nil
		})
		m.open(m.fs, "").release()
		m.fs.SetFault(nil)
		if killed != nil {
			m.fs = killed
		}
	}
	m.s = m.open(m.fs, "")
}

// failSyncs runs operations until an fsync of a path that contains part has failed, for at most 30 steps.
func (m *crashModel) failSyncs(part string) (fault func(op vfs.Op) error) {
	fault = func(op vfs.Op) error {
		if op.Syncs() && strings.Contains(op.Name, part) {
			return syscall.EIO
		}
		return nil
	}
	m.fs.SetFault(fault)
	for range 30 {
		if m.s.failed() != nil {
			break
		}
		m.stepFailing()
	}
	m.fs.SetFault(nil)
	return fault
}

// Unflushed data can be lost without a reboot, if the volume was detached and reattached or the store is a copy of a
// running one. That is not damage.
func TestCacheLostOnTheSameBoot(t *testing.T) {
	for seed := int64(1); seed <= int64(400/testkit.Sparse(20)); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := &crashModel{t: t, seed: seed, rng: rand.New(rand.NewSource(seed)), fs: vfs.NewMem(), cfg: smallConfig("/store")}
			m.cfg.CommitLogFileSize = []int64{8 << 10, 1 << 20}[m.rng.Intn(2)]
			m.s = m.open(m.fs, "")
			for range 10 + m.rng.Intn(40) {
				m.step()
			}
			disk := m.fs.CrashClone(m.rng)
			if m.rng.Intn(2) == 0 { // in a copy, the marker has another inode
				b, err := vfs.ReadFile(disk, "/store/"+markerName)
				require.NoError(t, err)
				require.NoError(t, disk.Remove("/store/"+markerName))
				require.NoError(t, vfs.WriteFile(disk, "/store/"+markerName, b))
			}
			m.verify(disk, "", m.flushed, true)
			m.s.release()
		})
	}
}

func TestAKilledEmptyStoreReportsNoDataLoss(t *testing.T) {
	m, cfg := vfs.NewMem(), smallConfig("/store")
	require.NoError(t, newStore(t, m, cfg).Close()) // writes the queue list
	newStore(t, m, cfg).release()
	var log strings.Builder
	deps := newDeps(m)
	deps.Log = zerolog.New(&log)
	s, err := Open(cfg, deps)
	require.NoError(t, err)
	s.release()
	require.NotContains(t, log.String(), "lost unflushed data")
	require.Contains(t, log.String(), `"before":"killed"`)
}

// The start after a failed fsync evicts commit log pages before rewriting them. A kill at any point loses nothing.
func TestAKilledStartAfterAFailedSync(t *testing.T) {
	m, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, m, cfg)
	for range 20 {
		mustPut(t, s, newMessage("T", 0, "x"))
	}
	m.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	})
	require.Error(t, s.flushLog())
	m.SetFault(nil)
	s.release()
	var killed []*vfs.Mem
	m.SetFault(func(op vfs.Op) error {
		if op.Changes() {
			killed = append(killed, m.Clone())
		}
		return nil
	})
	newStore(t, m, cfg).release()
	for _, disk := range killed {
		s := newStore(t, disk, cfg)
		require.Len(t, readAll(t, s, "T", 0), 20)
		s.release()
	}
}

// An fsync of the index fails, and the process is killed while it rewrites the commit log. The next start must know of
// the failure and find all keys.
func TestAKillSoonAfterAFailedSync(t *testing.T) {
	m, cfg := vfs.NewMem(), smallConfig("/store")
	cfg.MaxHashSlotNum = 5000 // the slots span several pages
	s := newStore(t, m, cfg)
	mustPut(t, s, newMessage("T", 0, "first"))
	require.NoError(t, s.flushAll())
	mustPut(t, s, newMessage("T", 0, "x"))
	require.NoError(t, s.dispatchAll())
	m.SetFault(func(op vfs.Op) error {
		if op.Syncs() {
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, s.syncIndex(), syscall.EIO)
	var killed *vfs.Mem
	m.SetFault(func(op vfs.Op) error {
		if killed == nil && op.Changes() && strings.Contains(op.Name, "/commitlog/") {
			killed = m.Clone()
		}
		return nil
	})
	require.NoError(t, s.rescueLog())
	s.release()
	for seed := range int64(10) {
		disk := killed.Clone()
		disk.Reclaim(rand.New(rand.NewSource(seed)))
		s := newStore(t, disk, cfg)
		found, _, _, err := s.QueryIndex("T", "Kx", 32, 0, math.MaxInt64)
		require.NoError(t, err)
		require.Len(t, found, 1)
		s.release()
	}
}

// The fsyncs of the start after a kill fail from each point on, and the kernel drops pages that it has not written.
func TestAFailedSyncDuringTheStartAfterAKill(t *testing.T) {
	m, cfg := vfs.NewMem(), smallConfig("/store")
	cfg.MaxHashSlotNum = 5000 // the slots span several pages
	s := newStore(t, m, cfg)
	mustPut(t, s, newMessage("T", 0, "first"))
	require.NoError(t, s.flushAll())
	mustPut(t, s, newMessage("T", 0, "x"))
	require.NoError(t, s.flushLog())
	require.NoError(t, s.dispatchAll())
	deps := s.deps
	s.release()
	for failing := 1; ; failing++ {
		disk, syncs := m.Clone(), 0
		disk.SetFault(func(op vfs.Op) error {
			if op.Syncs() {
				if syncs++; syncs >= failing {
					return syscall.EIO
				}
			}
			return nil
		})
		deps.FS = disk
		if started, err := Open(cfg, deps); err == nil {
			started.release()
			require.Greater(t, failing, 1)
			require.Less(t, syncs, failing, "the start has ignored a failed fsync")
			return
		}
		for seed := range int64(10) {
			after := disk.Clone()
			after.Reclaim(rand.New(rand.NewSource(seed)))
			s := newStore(t, after, cfg)
			found, _, _, err := s.QueryIndex("T", "Kx", 32, 0, math.MaxInt64)
			require.NoError(t, err)
			require.Len(t, found, 1, "fsync %d, seed %d", failing, seed)
			s.release()
		}
	}
}

// The rewrite fails after Renew has evicted the pages. The spare file keeps their data, even across further Renew
// calls.
func TestRenewFailsHalfway(t *testing.T) {
	m := vfs.NewMem()
	d := &disk{FS: m, spare: "/store/" + spareName, fail: func(error) {}, verifyMount: func() error { return nil }}
	require.NoError(t, m.MkdirAll("/store"))
	failOn := func(kind, name string) {
		m.SetFault(func(op vfs.Op) error {
			if op.Kind == kind && op.Name == name {
				return syscall.EIO
			}
			return nil
		})
	}
	names, files := []string{"/store/a", "/store/b"}, map[string]vfs.File{}
	for _, name := range names {
		require.NoError(t, vfs.WriteFile(m, name, []byte("old")))
		f, err := d.Open(name, vfs.ReadWrite)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte("new"), 0)
		require.NoError(t, err)
		failOn("sync", name)
		require.ErrorIs(t, f.Sync(), syscall.EIO)
		files[name] = f
	}
	failOn("write", "/store/a")
	require.ErrorIs(t, files["/store/a"].Renew(0, 3, ""), syscall.EIO)
	m.SetFault(nil)
	for _, next := range names {
		killed := m.Clone()
		require.NoError(t, vfs.PutBack(killed, d.spare))
		require.NoError(t, files[next].Renew(0, 3, ""))
		for _, disk := range []*vfs.Mem{killed, m} {
			b, err := vfs.ReadFile(disk, "/store/a")
			require.NoError(t, err)
			require.Equal(t, "new", string(b))
		}
	}
}

// A spare file left by a killed start is ignored if Java or an earlier release, which do not know it, has run since.
func TestStaleSpareFileIsIgnored(t *testing.T) {
	cfg := smallConfig(t.TempDir())
	s := newStore(t, vfs.OS, cfg)
	log := s.log.nameAt(0)
	mustPut(t, s, newMessage("T", 0, "x"))
	s.release()
	spare := append([]byte("RKTDSPR1"), make([]byte, 16)...)
	binary.BigEndian.PutUint32(spare[12:], uint32(len(log)))
	spare = append(append(spare, log...), make([]byte, 4096)...)
	binary.BigEndian.PutUint32(spare[8:], crc32.Checksum(spare[12:], castagnoli))
	name := filepath.Join(cfg.StorePathRootDir, spareName)
	require.NoError(t, os.WriteFile(name, spare, 0o644))
	before := time.Now().Add(-time.Minute)
	require.NoError(t, os.Chtimes(name, before, before))
	s = newStore(t, vfs.OS, cfg)
	require.Equal(t, []string{"x"}, readAll(t, s, "T", 0))
	require.NoFileExists(t, name)
	s.release()
}

// The kernel reports an error to only one fsync, so the segment must repeat it to concurrent and later callers.
func TestSegmentRepeatsItsFsyncError(t *testing.T) {
	m := vfs.NewMem()
	s := newStore(t, m, smallConfig("/store"))
	mustPut(t, s, newMessage("T", 0, "x"))
	m.SetFault(func(op vfs.Op) error {
		if op.Syncs() {
			return syscall.EIO
		}
		return nil
	})
	file := s.log.segments()[0].file
	require.ErrorIs(t, file.Sync(), syscall.EIO)
	m.SetFault(nil)
	require.ErrorIs(t, file.Sync(), syscall.EIO)
	s.release()
}

// If the final fsync in Close fails, Close rewrites the commit log before it returns.
func TestAStopWhoseSyncFails(t *testing.T) {
	m, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, m, cfg)
	mustPut(t, s, newMessage("T", 0, "x"))
	failed := false
	m.SetFault(func(op vfs.Op) error {
		if !failed && op.Syncs() && strings.Contains(op.Name, "/commitlog/") {
			failed = true
			return syscall.EIO
		}
		return nil
	})
	require.ErrorIs(t, s.Close(), syscall.EIO)
	for seed := range int64(10) {
		s := newStoreAfter(t, m.CrashClone(rand.New(rand.NewSource(seed))), cfg, "another")
		require.Equal(t, []string{"x"}, readAll(t, s, "T", 0))
		s.release()
	}
}
