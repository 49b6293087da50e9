// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
)

// putCombined is PutEach for requests of two messages that share an append. It stays on the test's goroutine.
func (m *crashModel) putCombined(each []*Pending) {
	requests := make([]*appendRequest, (len(each)+1)/2)
	for i, p := range each {
		if i%2 == 0 {
			requests[i/2] = new(appendRequest)
		}
		require.NoError(m.t, m.s.add(requests[i/2], &p.Message, false))
	}
	m.s.log.mu.Lock()
	m.s.appendCombined(requests)
	m.s.unlockAppend()
	for i, p := range each {
		if a := requests[i/2]; i%2 < a.stored {
			p.Receipt = a.recs[i%2].receipt
		} else {
			p.Err = a.err
		}
	}
}

// contend holds the append lock until n calls of put wait for it, in order, and returns when they have ended.
func contend(t *testing.T, s *Store, n int, put func(i int)) {
	newest := func() *appendRequest {
		s.combiner.mu.Lock()
		defer s.combiner.mu.Unlock()
		if c := s.combiner.open.Load(); c != nil {
			return c.requests[len(c.requests)-1]
		}
		return nil
	}
	var calls sync.WaitGroup
	s.log.mu.Lock()
	for i := range n {
		before := newest()
		calls.Go(func() { put(i) })
		testkit.Eventually(t, func() bool { return newest() != before }, "the request waits")
	}
	s.unlockAppend()
	calls.Wait()
}

func TestCombinedAppendsEqualSeparateOnes(t *testing.T) {
	const requests = 12 // more than a segment
	type outcome struct {
		receipts [requests][]Receipt
		log      []byte
		light    []string
		indexed  [requests][]int64
		arrivals map[Arrival]int
	}
	run := func(dledger, combined bool) (o outcome) {
		cfg, deps := lightConfig("/store"), newDeps(vfs.NewMem())
		cfg.DLedger, cfg.DLedgerSelfID, cfg.EnabledAppendPropCRC = dledger, "n0", true
		var mu sync.Mutex
		o.arrivals = map[Arrival]int{}
		deps.OnArrive = func(a Arrival) {
			mu.Lock()
			defer mu.Unlock()
			o.arrivals[a]++
		}
		s, err := Open(cfg, deps)
		require.NoError(t, err)
		put := func(i int) {
			m := newMessage("T", int32(i%2), fmt.Sprint(i))
			m.Body = []byte(strings.Repeat("x", 50*i))
			if i == 4 {
				m.SetProperty(message.PropInnerMultiDispatch, "%LMQ%a")
			}
			receipts, err := s.PutBatch(slices.Repeat([]message.Message{*m}, 1+i%3))
			require.NoError(t, err)
			o.receipts[i] = receipts
		}
		if combined {
			contend(t, s, requests, put)
		} else {
			for i := range requests {
				put(i)
			}
		}
		for i := range requests {
			o.indexed[i], _, _, err = s.QueryIndex("T", fmt.Sprint("K", i), 10, 0, 1<<60)
			require.NoError(t, err)
		}
		require.Len(t, s.log.segments(), 2)
		for _, seg := range s.log.segments() {
			b, err := vfs.ReadFile(deps.FS, seg.name)
			require.NoError(t, err)
			o.log = append(o.log, b...)
		}
		_, light := mustGet(t, s, GetRequest{Topic: "%LMQ%a", MaxMsgs: 32})
		require.Len(t, light, 2)
		o.light = []string{light[0].Properties, light[1].Properties}
		require.NoError(t, s.Close())
		return o
	}
	for _, dledger := range []bool{false, true} {
		require.Equal(t, run(dledger, false), run(dledger, true))
	}
}

func TestWaitingAppendsShareWritesOfLimitedSize(t *testing.T) {
	disk, writes := vfs.NewMem(), 0
	s := newStore(t, disk, zeroFillConfig("/store"))
	disk.SetFault(func(op vfs.Op) error {
		if isLogWrite(s, op) {
			writes++
		}
		return nil
	})
	contend(t, s, 15, func(int) { mustPut(t, s, benchMessage(fullCombinedBytes/10)) })
	require.Equal(t, 2, writes)
	require.Len(t, readAll(t, s, "BenchmarkTest", 0), 15)
	require.NoError(t, s.Close())
}

func TestAFailedCombinedAppendRejectsOnlyWhatIsNotStored(t *testing.T) {
	disk, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, disk, cfg)
	disk.SetFault(func(op vfs.Op) error {
		if isLogWrite(s, op) && strings.HasSuffix(op.Name, segmentName(cfg.CommitLogFileSize)) {
			return syscall.EIO
		}
		return nil
	})
	var stored [3]int
	var failed [3]bool
	contend(t, s, 3, func(i int) { // three messages fit into the first segment
		receipts, err := s.PutCopies([]*message.Message{benchMessage(2000), benchMessage(2000)})
		stored[i], failed[i] = len(receipts), err != nil
	})
	require.Equal(t, [3]int{2, 1, 0}, stored)
	require.Equal(t, [3]bool{false, true, true}, failed)
	require.Len(t, readAll(t, s, "BenchmarkTest", 0), 3)
	require.NoError(t, s.Close())
}

// BenchmarkCombinedAppend measures the time per message under the append lock, when that many connections wait with one
// message of 1 KiB each. It does not depend on the number of cores.
func BenchmarkCombinedAppend(b *testing.B) {
	for _, waiting := range []int{1, 2, 8, 64} {
		b.Run(fmt.Sprint("waiting=", waiting), func(b *testing.B) {
			cfg := DefaultConfig()
			cfg.StorePathRootDir = b.TempDir()
			s, m := newRunning(b, cfg), benchMessage(1024)
			requests := make([]*appendRequest, waiting)
			var locked []time.Duration
			var total time.Duration
			for i := 0; i < b.N; i += waiting {
				for k := range requests {
					requests[k], m.QueueID = appendRequestPool.Get().(*appendRequest), int32((i+k)&7)
					setID(m, i+k)
					require.NoError(b, s.add(requests[k], m, false))
				}
				s.log.mu.Lock()
				began := time.Now()
				s.appendCombined(requests)
				took := time.Since(began)
				s.unlockAppend()
				s.kickDispatcher()
				locked, total = append(locked, took), total+took
				for _, a := range requests {
					require.NoError(b, a.err)
					a.free()
				}
			}
			slices.Sort(locked)
			b.ReportMetric(float64(total)/float64(b.N), "locked-ns/op")
			b.ReportMetric(float64(locked[len(locked)/2])/float64(waiting), "median-locked-ns/op")
		})
	}
}

// writeCounter counts the writes to the commit log.
type writeCounter struct {
	vfs.FS
	writes atomic.Int64
}

type writeCountingFile struct {
	vfs.File
	writes *atomic.Int64
}

func (c *writeCounter) Open(name string, flag vfs.Flag) (vfs.File, error) {
	f, err := c.FS.Open(name, flag)
	if err == nil && strings.Contains(name, "/commitlog/") {
		f = writeCountingFile{f, &c.writes}
	}
	return f, err
}

func (f writeCountingFile) WriteAt(p []byte, off int64) (int, error) {
	f.writes.Add(1)
	return f.File.WriteAt(p, off)
}

// BenchmarkContendedAppend puts single messages of 1 KiB from many goroutines. cpu-ns/op is the CPU time of all threads.
func BenchmarkContendedAppend(b *testing.B) {
	for _, senders := range []int{1, 4, 256} {
		b.Run(fmt.Sprint("senders=", senders), func(b *testing.B) {
			cfg, disk := DefaultConfig(), &writeCounter{FS: vfs.OS}
			cfg.StorePathRootDir = b.TempDir()
			s, err := Open(cfg, Deps{FS: disk, Log: zerolog.Nop()})
			require.NoError(b, err)
			runUntilCleanup(b, s)
			var running sync.WaitGroup
			from := cpuTime()
			b.ResetTimer()
			for first := range senders {
				running.Go(func() {
					m := benchMessage(1024)
					m.QueueID = int32(first & 7)
					for i := first; i < b.N; i += senders {
						setID(m, i)
						if _, err := s.Put(m); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			running.Wait()
			b.ReportMetric(float64(cpuTime()-from)/float64(b.N), "cpu-ns/op")
			b.ReportMetric(float64(b.N)/float64(disk.writes.Load()), "messages/write")
		})
	}
}
