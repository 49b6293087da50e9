// SPDX-License-Identifier: Apache-2.0

// inflight.go: counts the popped but unacknowledged messages per consumer group and queue. Java:
// PopInflightMessageCounter.
// Deviation: each message counts once, however often it is acknowledged or its invisible time is changed.

package pop

import (
	"math"
	"math/bits"
	"slices"
	"sync"

	"rocketd/protocol"
)

// maxFlights limits the tracked pops, at about 100 bytes each. Further pops are not counted.
const maxFlights = 500_000

// Flights tracks the in-flight messages that were popped since startup. The zero value is ready for use.
type Flights struct {
	mu     sync.Mutex
	queues map[Queue]*flight
	pops   int // number of tracked pops in all queues

	tracking bool // all unacknowledged pops since sinceMs are tracked
	sinceMs  int64
	latestMs int64 // the time of the newest pop so far
}

// flight is the in-flight state of one group and queue.
type flight struct {
	messages int
	pops     map[popID]popped
	changes  map[int64]change // current changes of invisible time, by the message's queue offset
}

// change is the latest change of a message's invisible time.
type change struct {
	original            popID // the pop whose receipt handle the client sent with the change
	timeMs, invisibleMs int64 // pop time and invisible time of the new checkpoint
}

// popID identifies a pop within a queue.
type popID struct{ startOffset, timeMs int64 }

// popped is a pop with unacknowledged messages. It holds no strings of the request, which would keep its header in
// memory.
type popped struct {
	offsetDiffs []int32 // queue offsets of the messages, relative to the pop's start offset
	acked       uint32  // bit i is set once the pop's i-th message is acknowledged
	redeliverMs int64   // the time by which the pop's unacknowledged messages are redelivered
}

func (p popped) unacked() int { return len(p.offsetDiffs) - bits.OnesCount32(p.acked) }

func (c *Checkpoint) queue() Queue { return Queue{Topic: c.Topic, Group: c.Group, QueueID: c.QueueID} }

// Track starts complete tracking of pops from popTimeMs on, unless it is already active. Call it before Begin. Tracking
// is incomplete after a restart, a failover or ForgetIf, and once maxFlights was reached.
func (f *Flights) Track(popTimeMs int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.tracking {
		f.tracking, f.sinceMs = true, max(popTimeMs, f.latestMs+1)
	}
}

// Done reports whether the receipt handle in an ack is known to be obsolete: its message was acknowledged or
// redelivered, or has a newer handle.
func (f *Flights) Done(a *Ack) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tracking && a.PopTimeMs >= f.sinceMs && !f.holds(a)
}

// Begin adds the messages of a new checkpoint to the in-flight count.
func (f *Flights) Begin(c *Checkpoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.latestMs = max(f.latestMs, c.PopTimeMs)
	if f.pops >= maxFlights {
		f.tracking = false
		return
	}
	q := f.queues[c.queue()]
	if q == nil {
		if f.queues == nil {
			f.queues = map[Queue]*flight{}
		}
		q = &flight{pops: map[popID]popped{}}
		f.queues[c.queue()] = q
	}
	id, diffs := popID{c.StartOffset, c.PopTimeMs}, c.Diffs[:c.count()]
	if old, known := q.pops[id]; known {
		q.messages -= old.unacked()
	} else {
		f.pops++
	}
	q.pops[id] = popped{offsetDiffs: diffs, redeliverMs: c.PopTimeMs + c.InvisibleMs + AgainAfter.Milliseconds()}
	q.messages += len(diffs)
}

// Ack removes the acknowledged messages and returns the queue's in-flight count before and after.
func (f *Flights) Ack(a *Ack) (before, now int) {
	offsets := a.Offsets
	if offsets == nil {
		offsets = []int64{a.Offset}
	}
	return f.end(Queue{Topic: a.Topic, Group: a.Group, QueueID: a.QueueID}, popID{a.StartOffset, a.PopTimeMs}, offsets)
}

// End removes the remaining messages of an expired checkpoint and returns the queue's in-flight count before and after.
func (f *Flights) End(c *Checkpoint) (before, now int) {
	return f.end(c.queue(), popID{c.StartOffset, c.PopTimeMs}, nil)
}

// end removes the messages at the given offsets, or the whole pop if offsets is nil.
func (f *Flights) end(name Queue, id popID, offsets []int64) (before, now int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	q := f.queues[name]
	if q == nil {
		return 0, 0
	}
	before = q.messages
	if p, known := q.pops[id]; known {
		q.messages -= p.unacked()
		for _, offset := range offsets {
			if i := slices.Index(p.offsetDiffs, int32(offset-id.startOffset)); i >= 0 {
				p.acked |= 1 << i
			}
		}
		if offsets == nil || p.unacked() == 0 {
			delete(q.pops, id)
			if q.changes[id.startOffset].timeMs == id.timeMs {
				delete(q.changes, id.startOffset)
			}
			f.pops--
		} else {
			q.pops[id] = p
			q.messages += p.unacked()
		}
	}
	if now = q.messages; now == 0 {
		delete(f.queues, name)
	}
	return before, now
}

// Count returns the number of in-flight messages of a group and queue.
func (f *Flights) Count(q Queue) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if have := f.queues[q]; have != nil {
		return have.messages
	}
	return 0
}

// Holds reports whether the message that an ack refers to is in flight (popped and not yet acknowledged).
func (f *Flights) Holds(a *Ack) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.holds(a)
}

func (f *Flights) holds(a *Ack) bool {
	q := f.queues[Queue{Topic: a.Topic, Group: a.Group, QueueID: a.QueueID}]
	if q == nil {
		return false
	}
	p := q.pops[popID{a.StartOffset, a.PopTimeMs}]
	i := slices.Index(p.offsetDiffs, int32(a.Offset-a.StartOffset))
	return i >= 0 && p.acked>>i&1 == 0
}

// RedeliveryMs returns when the message at a queue offset is delivered again, or 0 if it is not in flight.
func (f *Flights) RedeliveryMs(name Queue, offset int64) (ms int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if q := f.queues[name]; q != nil {
		for id, p := range q.pops {
			if diff := offset - id.startOffset; diff >= 0 && diff <= math.MaxInt32 {
				if i := slices.Index(p.offsetDiffs, int32(diff)); i >= 0 && p.acked>>i&1 == 0 {
					ms = max(ms, p.redeliverMs)
				}
			}
		}
	}
	return ms
}

// NoteChange records a change of invisible time: checkpoint c, already passed to Begin, replaces the original receipt.
func (f *Flights) NoteChange(original protocol.PopReceipt, c *Checkpoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	q := f.queues[c.queue()]
	if q == nil || q.pops[popID{c.StartOffset, c.PopTimeMs}].offsetDiffs == nil {
		return // not tracked: maxFlights was reached
	}
	if q.changes == nil {
		q.changes = map[int64]change{}
	}
	q.changes[c.StartOffset] = change{popID{original.StartOffset, original.PopTimeMs}, c.PopTimeMs, c.InvisibleMs}
}

// Current returns the receipt that replaced r after a change of invisible time, or r itself.
func (f *Flights) Current(name Queue, offset int64, r protocol.PopReceipt) protocol.PopReceipt {
	f.mu.Lock()
	defer f.mu.Unlock()
	if q := f.queues[name]; q != nil {
		if last, ok := q.changes[offset]; ok && last.original == (popID{r.StartOffset, r.PopTimeMs}) {
			r.StartOffset, r.PopTimeMs, r.InvisibleMs = offset, last.timeMs, last.invisibleMs
		}
	}
	return r
}

// Overdue reports whether any in-flight message should have been redelivered by now.
func (f *Flights) Overdue(nowMs int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, q := range f.queues {
		for _, p := range q.pops {
			if p.redeliverMs <= nowMs {
				return true
			}
		}
	}
	return false
}

// Oldest returns the lowest in-flight offset of a queue, or math.MaxInt64 if there is none.
func (f *Flights) Oldest(q Queue) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := int64(math.MaxInt64)
	if have := f.queues[q]; have != nil {
		for id, p := range have.pops {
			if id.startOffset < oldest {
				oldest = min(oldest, id.startOffset+int64(p.offsetDiffs[bits.TrailingZeros32(^p.acked)]))
			}
		}
	}
	return oldest
}

// ForgetIf stops tracking the queues for which gone returns true.
func (f *Flights) ForgetIf(gone func(Queue) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tracking = false
	for name, q := range f.queues {
		if gone(name) {
			f.pops -= len(q.pops)
			delete(f.queues, name)
		}
	}
}
