// SPDX-License-Identifier: Apache-2.0

// latency.go: request latency histograms, by request code and outcome. Latency runs from the read that completed a
// request to the write of its response. Requests from one read share one write, so the clock is read only twice for all
// of them. Java: RemotingMetricsManager, with the same buckets.

package remoting

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// latencyBounds are the buckets' upper bounds: the union of latencyBoundsMs and the Broker's putMessageDistributeTime.
var latencyBounds = [...]time.Duration{
	time.Millisecond, 3 * time.Millisecond, 5 * time.Millisecond, 7 * time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 3 * time.Second,
	4 * time.Second, 5 * time.Second, 10 * time.Second,
}

// Latency is a histogram of how long requests took, since the start.
type Latency struct {
	Bounds []time.Duration // the upper bounds of all buckets but the last
	Counts []uint64        // number of requests in each bucket
	Max    time.Duration
}

// Latency returns the combined histogram of all request and response codes for which match returns true.
func (m *Mux) Latency(match func(request, response int32) bool) Latency {
	sum := Latency{Bounds: slices.Clone(latencyBounds[:]), Counts: make([]uint64, len(latencyBounds)+1)}
	for _, code := range m.Codes() {
		for _, l := range m.lookup(code).latencies.all() {
			if !match(code, l.code) {
				continue
			}
			for i := range l.buckets {
				sum.Counts[i] += l.buckets[i].Load()
			}
			sum.Max = max(sum.Max, time.Duration(l.maxNs.Load()))
		}
	}
	return sum
}

// delivery says whether a response was sent.
type delivery uint8

const (
	delivered   delivery = iota
	oneway               // the request wants no response
	undelivered          // the connection had closed
)

// outcome is the set of labels under which a completed request is counted.
type outcome struct {
	code     int32 // response code
	delivery delivery
	waited   bool   // the request was a parked long poll
	protocol string // the client's protocol: remoting or gRPC
}

// maxOutcomes limits the label cardinality per request code, because some responses echo a code from a client. Further
// outcomes are counted as otherCode.
const (
	maxOutcomes = 32
	otherCode   = -1
)

// latency is the histogram of one request code and outcome.
type latency struct {
	outcome
	buckets [len(latencyBounds) + 1]atomic.Uint64
	sumNs   atomic.Int64
	maxNs   atomic.Int64
}

func (l *latency) add(requests uint64, took time.Duration) {
	bucket := 0
	for bucket < len(latencyBounds) && took > latencyBounds[bucket] {
		bucket++
	}
	l.buckets[bucket].Add(requests)
	l.sumNs.Add(int64(requests) * int64(took))
	for longest := l.maxNs.Load(); int64(took) > longest && !l.maxNs.CompareAndSwap(longest, int64(took)); {
		longest = l.maxNs.Load()
	}
}

// latencies are the histograms of one request code, in order of first occurrence.
type latencies struct {
	list atomic.Pointer[[]*latency]
	mu   sync.Mutex // serializes additions to list
}

func (t *latencies) all() []*latency {
	if list := t.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (t *latencies) of(e outcome) *latency {
	for _, l := range t.all() {
		if l.outcome == e {
			return l
		}
	}
	return t.add(e)
}

func (t *latencies) add(e outcome) *latency {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := t.all()
	if len(list) >= maxOutcomes {
		e = outcome{code: otherCode, protocol: e.protocol}
	}
	for _, l := range list {
		if l.outcome == e {
			return l
		}
	}
	l := &latency{outcome: e}
	longer := append(slices.Clip(list), l)
	t.list.Store(&longer)
	return l
}

// served returns the number of completed requests.
func (t *latencies) served() (all uint64) {
	for _, l := range t.all() {
		for i := range l.buckets {
			all += l.buckets[i].Load()
		}
	}
	return all
}

// latencyBatch counts requests from one socket read that have the same outcome, so that their latency is recorded in
// one step after the responses are written.
type latencyBatch struct {
	readNs   int64 // when the read returned, on the monitor's clock
	latency  *latency
	requests uint64
}

// sinceStart returns the precise time on the monitor's clock.
func (w *monitor) sinceStart() int64 { return int64(time.Since(w.start)) }

// countInline counts a request served on the reader. The requests of one read rarely have different outcomes.
func (c *conn) countInline(l *latency) {
	if b := &c.batch; b.latency != l {
		c.endBatch()
		b.latency = l
	}
	c.batch.requests++
}

// endBatch records the latency of the requests whose responses have been written.
func (c *conn) endBatch() {
	b := &c.batch
	if b.requests > 0 {
		b.latency.add(b.requests, time.Duration(c.monitor.sinceStart()-b.readNs))
		b.requests = 0
	}
}
