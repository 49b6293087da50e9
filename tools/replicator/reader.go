// SPDX-License-Identifier: Apache-2.0

// reader.go: reads a queue in order with many pipelined pulls. A Broker returns 32 messages per pull, or 8 from disk,
// so sequential pulls would read only 80 messages per second over a 100 ms link.

package replicator

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
)

const (
	maxPullMessages = 32
	maxPulls        = 512 // in flight per queue
	minWindowBytes  = 64 << 10
	maxWindowBytes  = 8 << 20
	congestedAfter  = 2 * time.Second // a pull that takes longer indicates congestion
	endless         = math.MaxInt64
)

// budget is the memory limit shared by all readers of a route. Each reader may exceed it by one response.
type budget struct {
	limitBytes int64
	usedBytes  atomic.Int64
}

// span is a range of queue offsets that the reader fetches with one pull, or has yet to request.
type span struct {
	from, to            int64
	requested, received bool
	bytes               int64 // memory charged to the budget
	records             []record
}

// pullResponse is the response to one of the reader's pipelined pulls.
type pullResponse struct {
	pulled
	err                error
	span               *span
	waited, predicted  bool
	sentAt, receivedAt time.Time
	count              int64 // number of messages in the response, even if they were then dropped
	excessBytes        int64 // response bytes beyond twice the expected size
}

// reader pulls one queue ahead of its caller. It is not safe for concurrent use.
type reader struct {
	ctx    context.Context
	cancel context.CancelFunc
	queue  *queueConn
	clock  clockwork.Clock
	budget *budget

	spans    []*span // offset ranges not yet returned to the caller, in order
	arrivals chan *pullResponse
	pulls    int   // pulls in flight
	end      int64 // the highest known end offset of the queue
	waited   bool  // the last call of next had to wait for new messages
	forecast forecast

	step          int64 // messages per pull, adapted to what the Broker returns
	fullResponses int   // number of full pull responses since the pull size last changed
	messageBytes  int64
	heldBytes     int64
	windowBytes   int64
	excessBytes   atomic.Int64 // bytes by which the queued responses exceed twice their expected size
}

// read returns a reader for a range that the queue is known to have. With follow, it continues with new messages.
func (b *budget) read(ctx context.Context, q *queueConn, e offsetRange, follow bool) *reader {
	r := &reader{
		queue: q, clock: q.cluster.clock, budget: b, arrivals: make(chan *pullResponse, maxPulls+1), end: e.end,
		step: maxPullMessages, messageBytes: 1 << 10, windowBytes: minWindowBytes,
	}
	r.ctx, r.cancel = context.WithCancel(ctx)
	if follow {
		e.end = endless
	}
	if e.first < e.end {
		r.spans = []*span{{from: e.first, to: e.end}}
	}
	return r
}

func (r *reader) close() {
	r.cancel()
	for ; r.pulls > 0; r.pulls-- {
		<-r.arrivals
	}
	for _, s := range r.spans {
		r.charge(s, 0)
	}
	r.spans = nil
}

func (r *reader) charge(s *span, bytes int64) {
	r.heldBytes += bytes - s.bytes
	r.budget.usedBytes.Add(bytes - s.bytes)
	s.bytes = bytes
}

// next waits for the next messages and returns them with the offset after them. Their memory stays charged to the
// budget until the following call.
func (r *reader) next() (records []record, upTo int64, err error) {
	for len(r.spans) > 0 && r.spans[0].received {
		r.charge(r.spans[0], 0)
		r.spans = r.spans[1:]
	}
	r.waited = r.spans[0].from == r.end
	for r.sendPulls(); !r.spans[0].received; r.sendPulls() {
		select {
		case a := <-r.arrivals:
			for err = r.handleArrival(a); err == nil && len(r.arrivals) > 0; {
				err = r.handleArrival(<-r.arrivals)
			}
		case <-r.forecast.due(r.clock):
		case <-r.ctx.Done():
			err = r.ctx.Err()
		}
		if err != nil {
			return nil, 0, err
		}
	}
	var parts [][]record
	for _, s := range r.spans {
		if !s.received {
			break
		}
		parts, upTo, s.records = append(parts, s.records), s.to, nil
	}
	return slices.Concat(parts...), upTo, nil
}

// sendPulls sends as many pulls as the read-ahead window and the memory budget allow, always including the oldest
// range.
func (r *reader) sendPulls() {
	horizon, predicting := r.forecast.horizon(r.clock.Now())
	horizon = max(horizon, r.end)
	for i := 0; i < len(r.spans); i++ {
		s := r.spans[i]
		if s.requested {
			continue
		}
		for i+1 < len(r.spans) && !r.spans[i+1].requested {
			s.to = r.spans[i+1].to
			r.spans = slices.Delete(r.spans, i+1, i+2)
		}
		a := &pullResponse{span: s, waited: s.from == r.end && !predicting}
		to := min(s.to, s.from+r.step)
		if !a.waited {
			to = min(to, horizon)
		}
		full := r.pulls >= maxPulls || r.budget.usedBytes.Load() >= r.budget.limitBytes
		// A pull for the rest of a short response may exceed the window, because all later messages wait for it.
		if to <= s.from || i > 0 && (full || r.heldBytes >= r.windowBytes && i == len(r.spans)-1 || r.heldBytes >= 2*r.windowBytes) {
			return
		}
		r.split(i, to)
		if !a.waited {
			r.charge(s, (to-s.from)*r.messageBytes)
		}
		s.requested, a.predicted = true, !a.waited && to > r.end
		r.pulls++
		first, expectedBytes := i == 0, s.bytes
		run.Spawn("route pull", func() {
			a.sentAt = r.clock.Now()
			a.pulled, a.err = r.queue.pull(r.ctx, s.from, to, a.waited)
			a.receivedAt, a.count, a.excessBytes = r.clock.Now(), int64(len(a.records)), max(a.bytes-2*expectedBytes, 0)
			if r.excessBytes.Add(a.excessBytes) > min(maxWindowBytes, r.budget.limitBytes) && a.excessBytes > 0 && !first {
				// A slow target lets responses pile up, so drop these messages and pull them again later.
				a.records = nil
			}
			r.arrivals <- a
		})
	}
}

// split ends span i at an offset and inserts an unrequested span for the remainder.
func (r *reader) split(i int, at int64) {
	if s := r.spans[i]; at < s.to {
		r.spans = slices.Insert(r.spans, i+1, &span{from: at, to: s.to})
		s.to = at
	}
}

func (r *reader) handleArrival(a *pullResponse) error {
	r.pulls--
	r.excessBytes.Add(-a.excessBytes)
	if a.err != nil {
		return a.err
	}
	s := a.span
	empty := a.next == s.from
	if empty && !a.predicted && (!a.waited || a.end != s.from) {
		return r.queue.errorf("queue %d has the offsets from %d to %d, and no message at %d", r.queue.ID, a.first, a.end, s.from)
	}
	if r.end = max(r.end, a.end); !empty {
		r.end = max(r.end, a.next) // the queue may have grown while the Broker was reading
	}
	r.forecast.observe(a, r.end)
	r.adapt(a)
	i := slices.Index(r.spans, s)
	oversized := a.excessBytes > 0 && (r.heldBytes > maxWindowBytes || r.budget.usedBytes.Load() > r.budget.limitBytes)
	if dropped := int64(len(a.records)) < a.count; empty || dropped || oversized && i > 0 {
		s.requested = false
		r.charge(s, 0)
		return nil
	}
	r.split(i, a.next)
	r.charge(s, a.bytes)
	s.received, s.records = true, a.records
	return nil
}

// adapt adjusts the pull size to what the Broker returns, and the window to the link's capacity.
func (r *reader) adapt(a *pullResponse) {
	if a.count == 0 {
		return
	}
	r.messageBytes = a.bytes / a.count
	if a.next < min(a.span.to, a.end) {
		r.step, r.fullResponses = max(a.count, r.step/2), 0
	} else if r.fullResponses++; r.fullResponses > 4*maxPulls || a.next == a.end {
		r.step, r.fullResponses = min(2*r.step, maxPullMessages), 0
	}
	switch {
	case a.waited:
	case a.receivedAt.Sub(a.sentAt) > congestedAfter:
		r.windowBytes = max(r.windowBytes-a.bytes, minWindowBytes)
	default:
		r.windowBytes = min(r.windowBytes+2*a.bytes, maxWindowBytes)
	}
}

// entry identifies the message at an offset, without its body.
type entry struct {
	offset       int64
	origin       string // for a copy, the queue of its original; "" if produced in this cluster
	originOffset int64
	fingerprint  int64
	resent       bool // an admin tool has resent this copy
}

// scan calls fn for each message in e until fn returns false or an error.
func (b *budget) scan(ctx context.Context, q *queueConn, e offsetRange, fn func(*record) (bool, error)) error {
	if e.first >= e.end {
		return nil
	}
	r := b.read(ctx, q, e, false)
	defer r.close()
	for e.first < e.end {
		records, upTo, err := r.next()
		if err != nil {
			return err
		}
		for i := range records {
			if more, err := fn(&records[i]); !more || err != nil {
				return err
			}
		}
		e.first = upTo
	}
	return nil
}

// forward calls fn with the offset, origin and fingerprint of each message in e, oldest first, until fn returns false.
func (b *budget) forward(ctx context.Context, q *queueConn, e offsetRange, fn func(entry) (bool, error)) error {
	return b.scan(ctx, q, e, func(m *record) (bool, error) {
		origin, offset := m.marker()
		return fn(entry{m.offset, strings.Clone(origin), offset, m.fingerprint(), origin != "" && m.resent()})
	})
}

// backward calls fn for each message in e, newest first, until fn returns false.
func (b *budget) backward(ctx context.Context, q *queueConn, e offsetRange, fn func(entry) (bool, error)) error {
	const maxPage = 16384
	for count := int64(1); e.end > e.first; e.end, count = e.end-count, min(4*count, maxPage) {
		var page []entry
		err := b.forward(ctx, q, offsetRange{max(e.first, e.end-count), e.end}, func(m entry) (bool, error) {
			page = append(page, m)
			return true, nil
		})
		if err != nil {
			return err
		}
		for _, m := range slices.Backward(page) {
			if more, err := fn(m); !more || err != nil {
				return err
			}
		}
	}
	return nil
}
