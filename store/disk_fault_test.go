// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
)

var faults = []struct {
	name  string
	fault func(rng *rand.Rand) func(op vfs.Op) error
	heals bool // the store accepts messages again once the fault ends
}{
	{"ENOSPC", func(*rand.Rand) func(vfs.Op) error { return vfs.FullDisk }, true},
	{"EROFS", func(*rand.Rand) func(vfs.Op) error { return vfs.ReadOnlyDisk }, true},
	{"gone", func(*rand.Rand) func(vfs.Op) error { return vfs.GoneDisk }, false},
	{"EIO now and then", func(rng *rand.Rand) func(vfs.Op) error {
		return func(vfs.Op) error {
			if rng.Intn(3) == 0 {
				return syscall.EIO
			}
			return nil
		}
	}, false},
	{"EIO of writes", func(rng *rand.Rand) func(vfs.Op) error {
		return func(op vfs.Op) error {
			if op.Changes() && !op.Syncs() && rng.Intn(2) == 0 {
				return syscall.EIO
			}
			return nil
		}
	}, true},
}

// TestDiskFails injects disk errors at random operations for a while. Calls return errors; afterwards all acknowledged
// messages are present in the running store and after a kill, and all flushed ones after a power loss. After a
// non-fatal error, such as a full disk, the store resumes by itself.
func TestDiskFails(t *testing.T) {
	for _, f := range faults {
		for seed := int64(1); seed <= 60; seed += int64(testkit.Sparse(6)) {
			t.Run(fmt.Sprintf("%s/seed=%d", f.name, seed), func(t *testing.T) { faultRun(t, seed, f.fault, f.heals) })
		}
	}
}

func faultRun(t *testing.T, seed int64, fault func(rng *rand.Rand) func(op vfs.Op) error, heals bool) {
	m := &crashModel{t: t, seed: seed, rng: rand.New(rand.NewSource(seed)), fs: vfs.NewMem(), cfg: smallConfig("/store")}
	m.s = m.open(m.fs, "")
	for range 10 + m.rng.Intn(20) {
		m.step()
	}
	fails := fault(m.rng)
	m.fs.SetFault(func(op vfs.Op) error {
		err := fails(op)
		if err == nil || op.Data == nil {
			return err
		}
		return &vfs.Cut{Bytes: m.rng.Int63n(op.N + 1), Err: err}
	})
	for range 20 {
		m.stepFailing()
	}
	m.fs.SetFault(nil)
	_ = m.s.flushLog() // the flusher keeps running after any error
	if heals {
		require.NoError(t, m.s.failed())
	}
	if m.s.failed() == nil {
		for range 10 {
			m.step()
		}
		m.compare(m.s, m.acknowledged())
	} else {
		_, err := m.s.Put(newMessage("T0", 0, "x"))
		require.ErrorIs(t, err, ErrNotWriteable)
	}
	m.verify(m.fs.Clone(), "", m.acknowledged(), true)
	m.verify(m.fs.CrashClone(m.rng), " later", m.flushed, true)
	if err := m.s.Close(); m.s.failed() == nil {
		require.NoError(t, err)
	}
	m.verify(m.fs.Clone(), "", m.acknowledged(), true)
}

// stepFailing runs one random operation that may fail.
func (m *crashModel) stepFailing() {
	switch m.rng.Intn(6) {
	case 0:
		if m.flushLog() == nil {
			m.flushed = m.s.Marks().Flushed
		}
	case 1:
		_ = m.s.dispatchAll()
	case 2:
		if m.s.flushQueues(0) == nil {
			_ = m.s.saveCheckpoint()
		}
	case 3:
		_, _ = m.s.Get(GetRequest{Topic: "T0", MaxMsgs: 32})
		_, _, _, _ = m.s.QueryIndex("T0", "common", 10, 0, 1<<60)
	default:
		for _, err := range m.put() {
			require.ErrorIs(m.t, err, ErrNotWriteable)
		}
	}
}

// A start on a failing disk may fail, but the next start recovers everything.
func TestStartOnFailingDisk(t *testing.T) {
	step, first := testkit.Sparse(5), 0
	for _, shutdown := range shutdowns {
		for _, f := range faults {
			first++ // vary the fault points between cases
			for at := first % step; at < 30; at += step {
				d := newStopped(t, shutdown)
				fail, n := f.fault(rand.New(rand.NewSource(int64(at)))), 0
				d.fs.SetFault(func(op vfs.Op) error {
					if n++; n > at*4 {
						return fail(op)
					}
					return nil
				})
				deps := newDeps(d.fs)
				deps.Host.BootID += d.boot
				s, err := Open(d.cfg, deps)
				d.fs.SetFault(nil)
				if err == nil {
					s.release()
				}
				d.open(t)
			}
		}
	}
}

// After a failed fsync Run keeps running, stored messages stay readable, and the failure is logged once.
func TestRunSurvivesAFailingDisk(t *testing.T) {
	fsys, cfg := vfs.NewMem(), smallConfig("/store")
	cfg.FlushIntervalCommitLog, cfg.FlushIntervalConsumeQueue = 1, 1
	var failures atomic.Int64
	s, err := Open(cfg, Deps{FS: fsys, Clock: clockwork.NewRealClock(), Host: Host{BootID: "x"}, Log: zerolog.New(zerolog.LevelWriterAdapter{
		Writer: writerFunc(func(p []byte) { failures.Add(int64(strings.Count(string(p), "store flush failed"))) }),
	})})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	mustPut(t, s, newMessage("T", 0, "before"))
	fsys.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	})
	r, err := s.Put(newMessage("T", 0, "while"))
	if err == nil {
		require.ErrorIs(t, s.AwaitFlush(ctx, r.EndOffset), syscall.EIO)
	}
	testkit.Eventually(t, func() bool { return failures.Load() > 0 }, "the failure in the log")
	_, err = s.Put(newMessage("T", 0, "after"))
	require.ErrorIs(t, err, ErrNotWriteable)
	require.Equal(t, "before", readAll(t, s, "T", 0)[0])
	select {
	case err := <-done:
		t.Fatal("Run has ended:", err)
	default:
	}
	cancel()
	require.Error(t, <-done)
	require.Error(t, s.Close())
	require.EqualValues(t, 1, failures.Load())
	ok, err := vfs.Exists(fsys, "/store/abort")
	require.NoError(t, err)
	require.True(t, ok, "the next start checks everything")
}

// Concurrent waiters share one fsync.
func TestGroupCommit(t *testing.T) {
	fsys, cfg := vfs.NewMem(), smallConfig("/store")
	cfg.CommitLogFileSize, cfg.FlushDiskType = 1<<20, SyncFlush
	s := newStore(t, fsys, cfg)
	const waiting = 20
	flushed := make(chan error, waiting)
	for i := range waiting {
		r := mustPut(t, s, newMessage("T", 0, fmt.Sprint(i)))
		go func() { flushed <- s.AwaitFlush(t.Context(), r.EndOffset) }()
	}
	testkit.Eventually(t, func() bool {
		s.waiters.mu.Lock()
		defer s.waiters.mu.Unlock()
		return len(s.waiters.list) == waiting
	}, "all callers wait for the fsync")
	var syncs atomic.Int64
	fsys.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" && strings.HasPrefix(op.Name, "/store/commitlog/") {
			syncs.Add(1)
		}
		return nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	for range waiting {
		require.NoError(t, <-flushed)
	}
	require.LessOrEqual(t, syncs.Load(), int64(2), "one fsync for the data, and one for the segment's creation")
	cancel()
	require.NoError(t, <-done)
	require.NoError(t, s.Close())
}

// A slow write or fsync of a consume queue does not delay the commit log's fsync.
func TestSlowQueuesDoNotDelayLogFlush(t *testing.T) {
	for _, slow := range []string{"write", "sync"} {
		t.Run(slow, func(t *testing.T) {
			fsys, cfg := vfs.NewMem(), smallConfig("/store")
			cfg.FlushDiskType, cfg.FlushIntervalConsumeQueue, cfg.FlushConsumeQueueThoroughInterval = SyncFlush, 1, 1
			s, err := Open(cfg, Deps{FS: fsys, Clock: clockwork.NewRealClock(), Host: Host{BootID: "x"}, Log: zerolog.Nop()})
			require.NoError(t, err)
			reached, resume := make(chan struct{}), make(chan struct{})
			var once sync.Once
			fsys.SetFault(func(op vfs.Op) error {
				if op.Kind == slow && strings.HasPrefix(op.Name, "/store/consumequeue/") {
					once.Do(func() { close(reached) })
					<-resume
				}
				return nil
			})
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- s.Run(ctx) }()
			mustPut(t, s, newMessage("T", 0, "first"))
			<-reached
			for i := range 10 {
				r := mustPut(t, s, newMessage("T", 0, fmt.Sprint(i)))
				require.NoError(t, s.AwaitFlush(ctx, r.EndOffset))
			}
			close(resume)
			cancel()
			require.NoError(t, <-done)
			require.NoError(t, s.Close())
		})
	}
}

type writerFunc func(p []byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

// Truncating a mapped segment externally makes reads return errors instead of crashing the process.
func TestMappedFileVanishes(t *testing.T) {
	cfg := smallConfig(t.TempDir())
	cfg.CommitLogFileSize = 1 << 20
	s := newStore(t, vfs.OS, cfg)
	var rs []Receipt
	for i := range 100 {
		rs = append(rs, mustPut(t, s, newMessage("T", 0, fmt.Sprint(i))))
	}
	require.NoError(t, s.dispatchAll())
	require.NoError(t, os.Truncate(cfg.StorePathRootDir+"/commitlog/"+segmentName(0), 0))
	_, err := s.Get(GetRequest{Topic: "T", MaxMsgs: 10})
	require.ErrorIs(t, err, vfs.ErrFault)
	require.ErrorContains(t, err, cfg.StorePathRootDir+"/commitlog/"+segmentName(0)+": byte 0: I/O error on this memory-mapped page")
	_, err = s.Message(rs[5].PhyOffset)
	require.ErrorIs(t, err, vfs.ErrFault)
	_, ok := s.StoreTime("T", 0, 5)
	require.False(t, ok)
	s.release()
}

// The same operations give identical results with different file sizes, file systems and flush modes.
func TestResultsAreIndependentOfStoreLayout(t *testing.T) {
	shapes := map[string]func(cfg *Config) vfs.FS{
		"small": func(*Config) vfs.FS { return vfs.NewMem() },
		"real disk": func(cfg *Config) vfs.FS {
			cfg.StorePathRootDir = t.TempDir()
			return vfs.OS
		},
		"large files": func(cfg *Config) vfs.FS {
			cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize, cfg.MaxIndexNum = 1<<20, 6000, 5000
			return vfs.NewMem()
		},
		"tiny queue files": func(cfg *Config) vfs.FS {
			cfg.ConsumeQueueFileSize, cfg.MaxIndexNum, cfg.QueueTailMaxUnits, cfg.MaxOpenQueueFiles = cqEntryBytes, 10, 1, 1
			return vfs.NewMem()
		},
		"synchronous": func(cfg *Config) vfs.FS {
			cfg.FlushDiskType = SyncFlush
			return vfs.NewMem()
		},
	}
	for seed := max(*crashSeed, 1); seed < max(*crashSeed, 1)+8; seed += int64(testkit.Sparse(4)) {
		var want []string
		for _, name := range []string{"small", "real disk", "large files", "tiny queue files", "synchronous"} {
			cfg := smallConfig("/store")
			fsys := shapes[name](&cfg)
			got := runOperations(t, seed, fsys, cfg)
			if want == nil {
				want = got
			}
			require.Equal(t, want, got, "%s, seed %d", name, seed)
		}
	}
}

// runOperations runs operations determined by the seed, and returns their results as text.
func runOperations(t *testing.T, seed int64, fsys vfs.FS, cfg Config) (results []string) {
	rng := rand.New(rand.NewSource(seed))
	s := newStore(t, fsys, cfg)
	record := func(format string, args ...any) { results = append(results, fmt.Sprintf(format, args...)) }
	for i := range 150 {
		topic, id := fmt.Sprintf("T%d", rng.Intn(3)), int32(rng.Intn(3))
		switch rng.Intn(12) {
		case 0:
			require.NoError(t, s.flushLog())
		case 1:
			require.NoError(t, s.flushQueues(int64(rng.Intn(2)*100)))
		case 2:
			s.deps.Clock.(*clockwork.FakeClock).Advance(time.Second)
		case 3:
			now := s.deps.Clock.Now()
			require.NoError(t, s.Close())
			s = newStore(t, fsys, cfg)
			s.deps.Clock.(*clockwork.FakeClock).Advance(now.Sub(s.deps.Clock.Now()))
		case 4:
			if rng.Intn(4) == 0 {
				record("delete %v", s.DeleteTopic(topic))
			}
		case 5, 6:
			offset, _, _ := s.QueueRange(topic, id)
			b, ms := mustGet(t, s, GetRequest{Topic: topic, QueueID: id, Offset: offset + int64(rng.Intn(30)), MaxMsgs: 1 + rng.Intn(8)})
			record("get %s %v %d %d", b.Status, bodiesOf(ms), b.NextOffset, b.MaxOffset)
		case 7:
			offs, _, _, err := s.QueryIndex(topic, "common", 5, 0, 1<<60)
			require.NoError(t, err)
			var found []string
			for _, off := range offs {
				if m, err := s.Message(off); err == nil {
					found = append(found, string(m.Body))
				}
			}
			record("key %v", found)
		case 8:
			at, err := s.OffsetByTime(topic, id, s.nowMs()-int64(rng.Intn(5000)), rng.Intn(2) == 0)
			record("time %d %v", at, err)
		default:
			var ms []message.Message
			for k := range 1 + rng.Intn(4) {
				ms = append(ms, *newMessage(topic, id, fmt.Sprintf("%d.%d", i, k)))
			}
			rs, err := s.PutBatch(ms)
			require.NoError(t, err)
			record("put %d %d", rs[0].QueueOffset, rs[0].StoreTimestampMs)
		}
	}
	for _, topic := range s.Topics() {
		for _, id := range s.Queues(topic) {
			if bodies := readAll(t, s, topic, id); len(bodies) > 0 {
				record("%s-%d %v", topic, id, bodies)
			}
		}
	}
	require.NoError(t, s.Close())
	return slices.Clip(results)
}
