// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/invariant"
	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

func cpuTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// newRunning opens a store on the real disk and runs it.
func newRunning(b testing.TB, cfg Config) *Store {
	s, err := Open(cfg, Deps{FS: vfs.OS, Clock: clockwork.NewRealClock(), Log: zerolog.Nop()})
	require.NoError(b, err)
	return runUntilCleanup(b, s)
}

func runUntilCleanup(b testing.TB, s *Store) *Store {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	b.Cleanup(func() {
		cancel()
		require.NoError(b, <-done)
		require.NoError(b, s.Close())
	})
	return s
}

func benchMessage(n int) *message.Message {
	props := message.AppendProperty(nil, message.PropUniqKey, "7F0000010A2B18B4AAC2000000000000")
	props = message.AppendProperty(props, message.PropWait, "true")
	props = message.AppendProperty(props, message.PropTags, "TagA")
	props = message.AppendProperty(props, message.PropMsgRegion, "DefaultRegion")
	props = message.AppendProperty(props, message.PropTraceOn, "true")
	props = message.AppendProperty(props, message.PropCluster, "DefaultCluster")
	return &message.Message{
		Topic: "BenchmarkTest", Body: []byte(strings.Repeat("x", n)), BornHost: testHost, StoreHost: testHost,
		BornTimestampMs: 1, Properties: string(props),
	}
}

// BenchmarkAppend stores 1 KiB messages in 8 queues, several per call, including consume queue files, index and flush.
// cpu-ns/op is the CPU time of all threads.
func BenchmarkAppend(b *testing.B) {
	for _, together := range []int{1, 4, 16, 32} {
		b.Run(fmt.Sprintf("together=%d", together), func(b *testing.B) {
			cfg := DefaultConfig()
			cfg.StorePathRootDir = b.TempDir()
			s := newRunning(b, cfg)
			group := make([]*Pending, together)
			for i := range group {
				group[i] = &Pending{Message: *benchMessage(1024)}
			}
			b.ReportAllocs()
			b.SetBytes(1024)
			from := cpuTime()
			b.ResetTimer()
			for i := 0; i < b.N; i += together {
				for k, p := range group {
					p.Message.QueueID = int32((i + k) & 7)
					setID(&p.Message, i+k)
				}
				s.PutEach(group)
				for _, p := range group {
					if p.Err != nil {
						b.Fatal(p.Err)
					}
				}
			}
			require.NoError(b, s.dispatchAll())
			b.StopTimer()
			b.ReportMetric(float64(cpuTime()-from)/float64(b.N), "cpu-ns/op")
		})
	}
}

// BenchmarkSerialTime measures the two steps of a put that more cores cannot speed up: the time under the append lock,
// and the time of the dispatcher. It runs with and without prefaulting, in turns.
func BenchmarkSerialTime(b *testing.B) {
	const perDispatch = 4096 // about the messages of one dispatchLinger at full load
	for _, together := range []int{32, 1} {
		for _, step := range []int64{math.MaxInt64, prefaultBytes} {
			b.Run(fmt.Sprintf("together=%d/prefault=%t", together, step == prefaultBytes), func(b *testing.B) {
				cfg := DefaultConfig()
				cfg.StorePathRootDir = b.TempDir()
				s, err := Open(cfg, Deps{FS: vfs.OS, Log: zerolog.Nop()})
				require.NoError(b, err)
				s.log.prefault.step = step
				s.kicked.Store(true) // the benchmark dispatches, instead of the dispatcher's goroutine
				runUntilCleanup(b, s)
				m := benchMessage(1024)
				var locked, dispatching time.Duration
				for i := 0; i < b.N; i += together {
					a := appendRequestPool.Get().(*appendRequest)
					for k := range together {
						m.QueueID = int32((i + k) & 7)
						setID(m, i+k)
						err = errors.Join(err, s.add(a, m, false))
					}
					start := time.Now()
					_, failed := s.append(a)
					appended := time.Now()
					locked += appended.Sub(start)
					a.free()
					if (i+together)%perDispatch == 0 {
						failed = errors.Join(failed, s.dispatchAll())
						dispatching += time.Since(appended)
					}
					if err = errors.Join(err, failed); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(locked)/float64(b.N), "locked-ns/op")
				b.ReportMetric(float64(dispatching)/float64(b.N), "dispatch-ns/op")
			})
		}
	}
}

// setID changes the unique key of a message from benchMessage, without allocating.
func setID(m *message.Message, n int) {
	id := unsafe.Slice(unsafe.StringData(m.Properties), len(m.Properties))[len("UNIQ_KEY")+1+24:]
	for k := range 8 {
		id[k], n = "0123456789ABCDEF"[n&15], n>>4
	}
}

// BenchmarkAppendParallel appends from several goroutines.
func BenchmarkAppendParallel(b *testing.B) {
	cfg := DefaultConfig()
	cfg.StorePathRootDir = b.TempDir()
	s := newRunning(b, cfg)
	b.ReportAllocs()
	b.SetBytes(1024)
	b.RunParallel(func(pb *testing.PB) {
		m := benchMessage(1024)
		for i := 0; pb.Next(); i++ {
			m.QueueID = int32(i & 7)
			if _, err := s.Put(m); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

// BenchmarkGet reads 32 messages of 1 KiB at a time, through the consume queue's file and through its in-memory tail.
func BenchmarkGet(b *testing.B) {
	cfg := DefaultConfig()
	cfg.StorePathRootDir = b.TempDir()
	s := newRunning(b, cfg)
	m := benchMessage(1024)
	const n = 10000
	for range n {
		mustPut(b, s, m)
	}
	require.NoError(b, s.dispatchAll())
	for _, where := range []string{"file", "tail"} {
		b.Run(where, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; i < b.N; i++ {
				offset := int64(i*32) % (n - 1000)
				if where == "tail" {
					offset = n - 32
				}
				batch, err := s.Get(GetRequest{Topic: m.Topic, Offset: offset, MaxMsgs: 32})
				if err != nil || batch.Count != 32 {
					b.Fatal(err, batch.Count)
				}
				batch.Release()
			}
		})
	}
}

// Put must allocate at most once per message.
func TestPutAllocs(t *testing.T) {
	if invariant.On {
		t.Skip("the race detector allocates")
	}
	cfg := smallConfig(t.TempDir())
	cfg.CommitLogFileSize = 64 << 20
	cfg.QueueTailMaxUnits = 1 << 20
	s := newStore(t, vfs.OS, cfg)
	m := benchMessage(1024)
	got := testing.AllocsPerRun(1000, func() { mustPut(t, s, m) })
	require.LessOrEqual(t, got, 1.0)
	require.NoError(t, s.Close())
}

// BenchmarkStartWithLightQueues opens a killed store with 100,000 light queues of ten messages each. The records after
// the snapshot take 64 MiB and replace a tenth of the queues.
func BenchmarkStartWithLightQueues(b *testing.B) {
	const queues = 100_000
	cfg := DefaultConfig()
	cfg.StorePathRootDir, cfg.EnableLmq, cfg.EnableMultiDispatch = b.TempDir(), true, true
	deps := Deps{FS: vfs.OS, Log: zerolog.Nop()}
	s, err := Open(cfg, deps)
	require.NoError(b, err)
	template := benchMessage(64)
	put := func(i int) {
		m := *template
		m.SetProperty(message.PropInnerMultiDispatch, fmt.Sprint("%LMQ%$BenchmarkTest$conversation-", i%queues))
		mustPut(b, s, &m)
	}
	for i := range 10 * queues {
		put(i)
	}
	require.NoError(b, errors.Join(s.light.flush(), s.dispatchAll(), s.flushAll()))
	_, err = s.DeleteLightQueues(s.LightQueues("")[:queues/10])
	require.NoError(b, err)
	for i, end := 0, s.Marks().Appended+listEveryBytes; s.Marks().Appended < end; i++ {
		put(i)
	}
	s.release()
	began := cpuTime()
	for b.Loop() {
		s, err = Open(cfg, deps)
		require.NoError(b, err)
		require.Equal(b, queues, s.LightQueueCount())
		s.release()
	}
	b.ReportMetric(float64(cpuTime()-began)/float64(b.N), "cpu-ns/op")
}
