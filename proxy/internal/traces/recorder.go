// SPDX-License-Identifier: Apache-2.0

// Package traces records the message traces of gRPC clients in the format of Apache RocketMQ's remoting clients. Recording only
// appends to a buffer, so it never fails or delays a call. Java: AsyncTraceDispatcher, in the client; its Proxy has no traces.
//
// recorder.go: collects each client's records in batches, within a memory limit.
package traces

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"rocketd/internal/base/metrics"
	"rocketd/internal/base/notify"
)

const (
	// A batch is full at either size. Its IDs become the property KEYS, and a message has at most 32 KiB of properties.
	fullBodyBytes = 100 << 10
	fullIDBytes   = 28 << 10
	// batchOverhead is what a batch counts toward the memory limit besides its records.
	batchOverhead = 512
)

// Client is the gRPC client that a record describes. Readers take its address from the trace message, so a batch has one client.
type Client struct {
	ID   string // empty for the Proxy itself
	Addr netip.Addr
}

// Deps holds the dependencies of a Recorder.
type Deps struct {
	Brokers Brokers
	Clock   clockwork.Clock // for the times in records
	Wall    clockwork.Clock // for intervals and timeouts
	Log     zerolog.Logger

	// MaxBytes limits the records that are not stored yet.
	MaxBytes int
	// Initial is what the Proxy knows at its start. If it is nil, records are buffered until a Broker has responded.
	Initial *Settings
}

// Recorder buffers records, and Run stores them. Its methods are safe for concurrent use.
type Recorder struct {
	Deps
	settings atomic.Pointer[Settings] // nil until they are known
	sequence atomic.Uint32
	filled   notify.Signal

	stored, overflowed, failed atomic.Int64 // records

	mu      sync.Mutex
	open    map[Client]*batch
	full    []*batch
	pending int // the bytes of all batches, including those being written
}

// batch becomes one message of the trace topic.
type batch struct {
	client  Client
	body    encoder
	ids     []byte // the message ID of each record, followed by a space
	records int64

	properties string    // set by the first attempt to store it
	firstTry   time.Time // the time of that attempt
}

func (b *batch) bytes() int { return batchOverhead + len(b.body) + len(b.ids) }

// New returns a Recorder.
func New(deps Deps) *Recorder {
	r := &Recorder{Deps: deps, filled: notify.NewSignal(), open: map[Client]*batch{}}
	r.settings.Store(deps.Initial)
	r.sequence.Store(uint32(deps.Wall.Now().Nanosecond())) // so that two Proxies are unlikely to share a delivery ID
	return r
}

// On reports whether the caller should record anything.
func (r *Recorder) On() bool {
	s := r.settings.Load()
	return s == nil || len(s.Targets) > 0
}

func (r *Recorder) region() string {
	if s := r.settings.Load(); s != nil && len(s.Targets) > 0 {
		return s.Targets[0].Region
	}
	return "DefaultRegion"
}

// recordBytes is the size of a usual record, which is encoded on the stack.
const recordBytes = 512

// Sent records a send.
func (r *Recorder) Sent(c Client, s *Send, region string) {
	r.add(c, s.ID, make(encoder, 0, recordBytes).pub(s, r.nowMs(), region))
}

// Decided records the end of a transaction.
func (r *Recorder) Decided(c Client, d *Decision, atMs int64) {
	r.add(c, d.ID, make(encoder, 0, recordBytes).endTransaction(d, atMs, r.region()))
}

// Recalled records the recall of a scheduled message.
func (r *Recorder) Recalled(c Client, m *Message) {
	r.add(c, m.ID, make(encoder, 0, recordBytes).recall(m, r.nowMs(), r.region()))
}

// Delivered records that a consumer has received a message.
func (r *Recorder) Delivered(c Client, m *Message, group string, d Delivery, retries int32) {
	r.add(c, m.ID, make(encoder, 0, recordBytes).subBefore(m, group, d, retries, r.region()))
}

// Finished records the outcome of a delivery.
func (r *Recorder) Finished(c Client, m *Message, group string, d Delivery, outcome Outcome) {
	if outcome != Postponed || d.isPush() {
		r.add(c, m.ID, make(encoder, 0, recordBytes).subAfter(m, group, d, outcome == Acknowledged, r.nowMs()))
	}
}

// DeadLettered records that the Proxy has moved a message to the dead-letter queue. The format has no record for that, so it
// appears as a failed delivery to the Proxy.
func (r *Recorder) DeadLettered(proxy netip.Addr, m *Message, group string, retries int32) {
	d := r.newDeadLetter()
	r.Delivered(Client{Addr: proxy}, m, group, d, retries)
	r.Finished(Client{Addr: proxy}, m, group, d, DeadLettered)
}

func (r *Recorder) nowMs() int64 { return r.Clock.Now().UnixMilli() }

// add appends a record about the message id to the client's batch, or drops it if the buffer is full.
func (r *Recorder) add(c Client, id string, record encoder) {
	if id == "" { // no query could find it
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending+len(record) > r.MaxBytes {
		r.overflowed.Add(1)
		return
	}
	b := r.open[c]
	if b == nil {
		b = &batch{client: c}
		r.open[c] = b
	} else {
		r.pending -= b.bytes()
	}
	b.body, b.ids = append(b.body, record...), append(appendText(b.ids, id), ' ')
	b.records++
	r.pending += b.bytes()
	if len(b.body) >= fullBodyBytes || len(b.ids) >= fullIDBytes {
		delete(r.open, c)
		r.full = append(r.full, b)
		r.filled.Notify()
	}
}

// take removes the full batches, and with all also the others. They count as pending until release.
func (r *Recorder) take(all bool) []*batch {
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := r.full
	r.full = nil
	if all && len(r.open) > 0 {
		for _, b := range r.open {
			taken = append(taken, b)
		}
		r.open = map[Client]*batch{}
	}
	return taken
}

func (r *Recorder) release(b *batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending -= b.bytes()
}

// Metrics returns the counters of stored and dropped records.
func (r *Recorder) Metrics() prometheus.Collector {
	var table metrics.Table
	stored := table.Row("rocketd_proxy_trace_records_total", "Trace records of gRPC clients that a Broker has stored.")
	dropped := table.Row("rocketd_proxy_trace_records_dropped_total",
		"Trace records of gRPC clients that were dropped, because the buffer was full (buffer_full) or no Broker has stored them in time (write_failed).", "reason")
	return table.Collector(nil, func(s *metrics.Scrape) {
		s.Send(stored, r.stored.Load())
		s.Send(dropped, r.overflowed.Load(), "buffer_full")
		s.Send(dropped, r.failed.Load(), "write_failed")
	})
}
