// SPDX-License-Identifier: Apache-2.0

package coldread

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

const (
	latency         = 700 * time.Microsecond
	recordBytes     = 1200
	kernelReadAhead = 4 << 20
)

// volume is a page cache on a disk with one FIFO queue and 125 MB/s, in virtual time.
type volume struct {
	iops int

	mu           sync.Mutex
	readyAt      map[int64]time.Time // by page
	nextAt       time.Time
	reads, bytes int64
}

func newReader(iops int, cacheBytes int64) (*Reader, *volume) {
	v := &volume{iops: iops, readyAt: map[int64]time.Time{}}
	return New(v, clockwork.NewRealClock(), cacheBytes), v
}

func (v *volume) request(bytes int64) time.Time {
	start := time.Now().Add(max(time.Until(v.nextAt), 0))
	cost := max(time.Second/time.Duration(v.iops), time.Duration(bytes*8))
	v.nextAt = start.Add(cost)
	return start.Add(max(latency, cost))
}

// state returns the pages that nobody has requested, and the time until the others are cached.
func (v *volume) state(r Range) (missing []int64, wait time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for page := r.From / pageBytes; page*pageBytes < r.End; page++ {
		if at, ok := v.readyAt[page]; ok {
			wait = max(wait, time.Until(at))
		} else {
			missing = append(missing, page)
		}
	}
	return missing, wait
}

func (v *volume) Cached(r Range) bool {
	missing, wait := v.state(r)
	return missing == nil && wait == 0
}

func (v *volume) StartRead(r Range) {
	missing, _ := v.state(r)
	v.mu.Lock()
	defer v.mu.Unlock()
	if bytes := int64(len(missing)) * pageBytes; bytes > 0 {
		at := v.request(bytes)
		v.reads, v.bytes = v.reads+1, v.bytes+bytes
		for _, page := range missing {
			v.readyAt[page] = at
		}
	}
}

func (v *volume) Load(r Range) {
	if missing, _ := v.state(r); missing != nil {
		v.StartRead(Range{r.From, r.End + kernelReadAhead})
	}
	_, wait := v.state(r)
	time.Sleep(wait)
}

func (v *volume) Evict(r Range) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for page := r.From / pageBytes; page*pageBytes < r.End; page++ {
		delete(v.readyAt, page)
	}
}

// keepSyncing runs fsyncs of three serial requests. stop returns their sorted durations.
func (v *volume) keepSyncing(c *Reader) (stop func() []time.Duration) {
	var stopped atomic.Bool
	var flusher sync.WaitGroup
	var took []time.Duration
	flusher.Go(func() {
		for !stopped.Load() {
			began := time.Now()
			c.Fsync(func() {
				for range 3 {
					v.mu.Lock()
					at := v.request(pageBytes)
					v.mu.Unlock()
					time.Sleep(time.Until(at))
				}
			})
			took = append(took, time.Since(began))
		}
	})
	synctest.Wait()
	return func() []time.Duration {
		stopped.Store(true)
		flusher.Wait()
		slices.Sort(took)
		return took
	}
}

// batch returns 32 records of a queue that has one in every stride, from the record with the number first.
func batch(first, stride int64) (records []Range) {
	for i := range int64(32) {
		from := (first + i*stride) * recordBytes
		records = append(records, Range{from, from + recordBytes})
	}
	return records
}

func TestSparseRecordsAreReadExactlyAndInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, v := newReader(100_000, 1<<30)
		began := time.Now()
		for range 20 { // more consumer groups do not make a queue dense
			c.PageIn(batch(0, 50), IfDense)
		}
		c.PageIn(batch(32*50, 50), IfDense)
		require.EqualValues(t, 64, v.reads)
		require.Less(t, v.bytes, int64(64*6000))
		require.Less(t, time.Since(began), 8*latency)
		for _, r := range batch(32*50, 50) {
			require.True(t, v.Cached(r))
		}
	})
}

func TestNeighborsShareARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, v := newReader(3000, 1<<30)
		c.PageIn(batch(0, 10)[:5], IfDense)
		require.EqualValues(t, 1, v.reads)
	})
}

func TestQueuesThatAreDenseTogetherGetReadAhead(t *testing.T) {
	for _, mode := range []ReadAhead{IfDense, Never} {
		synctest.Test(t, func(t *testing.T) {
			c, v := newReader(3000, 1<<30)
			for pull := range int64(20) {
				for queue := range int64(64) {
					c.PageIn(batch(pull*32*64+queue, 64), mode)
				}
			}
			require.Equal(t, mode == IfDense, v.reads < 200, "%d reads", v.reads)
		})
	}
}

func TestReadsUseTheCapacityThatFsyncsLeave(t *testing.T) {
	for _, load := range []struct{ iops, stride int }{{3000, 50}, {16_000, 50}, {3000, 1}} {
		t.Run(fmt.Sprintf("%+v", load), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const seconds = 3
				c, v := newReader(load.iops, 1<<30)
				stop, began := v.keepSyncing(c), time.Now()
				var consumers sync.WaitGroup
				for i := range int64(8) {
					consumers.Go(func() {
						for at := i * 400_000; time.Since(began) < seconds*time.Second; at += 32 * int64(load.stride) {
							c.PageIn(batch(at, int64(load.stride)), IfDense)
						}
					})
				}
				consumers.Wait()
				took := stop()
				spare := seconds - float64(3*len(took))/float64(load.iops)
				used := max(float64(v.reads)/float64(load.iops), float64(v.bytes)/125e6)
				require.Greater(t, used/spare, 0.8)
				require.LessOrEqual(t, took[len(took)*99/100], 2*3*latency)
			})
		})
	}
}

func TestReplicaGainsOnAFastMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const appendedPerMs = 90_000
		c, v := newReader(3000, 1<<30)
		defer v.keepSyncing(c)()
		began, at := time.Now(), int64(0)
		for ; time.Since(began) < time.Second; at += 32 << 10 {
			c.PageInForReplica(Range{at, at + 32<<10}, 1<<30+time.Since(began).Milliseconds()*appendedPerMs)
		}
		require.Greater(t, at, int64(1200*appendedPerMs))
	})
}

func TestOnlyDiskReadsAreEvicted(t *testing.T) {
	const logBytes, cacheBytes = 100 << 20, 16 << 20
	for _, cached := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, v := newReader(3000, cacheBytes)
			v.Load(Range{20 << 20, logBytes}) // as if the kernel's readahead always kept ahead
			if cached {
				v.Load(Range{0, logBytes})
			}
			for at := int64(0); at*recordBytes < logBytes; at += 32 {
				c.PageIn(batch(at, 1), IfDense)
			}
			if cached {
				require.True(t, v.Cached(Range{0, logBytes}))
			} else {
				require.LessOrEqual(t, len(v.readyAt)*pageBytes, cacheBytes+kernelReadAhead)
			}
		})
	}
}

func TestCatchUpCreditOutlastsOneRead(t *testing.T) {
	var u catchUp
	now := time.Unix(1, 0)
	require.EqualValues(t, aheadBytes, u.take(now, 1<<30))
	for range catchUpFactor {
		require.EqualValues(t, maxCatchUpBytes, u.take(now, 1<<30+maxCatchUpBytes))
	}
	require.EqualValues(t, aheadBytes, u.take(now, 1<<30+maxCatchUpBytes))
	require.EqualValues(t, aheadBytes, u.take(now.Add(time.Hour), 2<<30))
}

func TestArchiveReadsASegmentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segmentBytes = 40 << 20
		c, v := newReader(3000, segmentBytes/4)
		for queue := range int64(4) {
			for at := queue; at*recordBytes < segmentBytes; at += 32 * 4 {
				c.PageIn(batch(at, 4), Always)
			}
		}
		require.Less(t, v.bytes, int64(segmentBytes+2*kernelReadAhead))
	})
}

func TestConsumersOfTheSameDataLeaveTheWindowToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, v := newReader(100_000, 1<<30)
		var consumers sync.WaitGroup
		for range maxWindow {
			consumers.Go(func() {
				c.PageIn([]Range{{0, recordBytes}}, Never)
				if !v.Cached(Range{0, recordBytes}) {
					t.Error("PageIn has returned before the record was read")
				}
			})
			synctest.Wait()
		}
		began := time.Now()
		c.PageIn([]Range{{1 << 20, 1<<20 + recordBytes}}, Never)
		took := time.Since(began)
		consumers.Wait()
		require.Less(t, took, 2*latency)
	})
}
