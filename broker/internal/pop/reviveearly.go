// SPDX-License-Identifier: Apache-2.0

// reviveearly.go: acks that reach a revive queue before their checkpoint. An ack that is already due bypasses the timer,
// and a promoted slave stores its buffered checkpoints while its timer is already delivering their acks.

package pop

import (
	"context"
	"slices"
)

// maxEarlyOffsets limits the acknowledged offsets that an ackGeneration keeps in memory. Further acks are read from the
// revive queue again, because dropping them would redeliver acknowledged messages.
const maxEarlyOffsets = 16_384

// earlyAcks has the acks without a checkpoint of one revive queue, until the timer has caught up. They expire a
// generation at a time. The zero value is ready for use.
type earlyAcks struct {
	current, previous ackGeneration
	// previousUntilMs is the watermark at which all checkpoints for the previous generation have arrived.
	previousUntilMs int64
	// appliedEnd is the revive queue offset below which all checkpoints have received their overflow acks.
	appliedEnd int64
}

type ackGeneration struct {
	offsets map[ID][]int64
	count   int // the total length of the lists in offsets
	// The acks beyond maxEarlyOffsets lie in this range of the revive queue, among other records. Both are 0 without any.
	overflowStart, overflowEnd int64
}

// add records the ack at an offset of the revive queue.
func (e *earlyAcks) add(id ID, offsets []int64, reviveOffset int64) {
	if len(offsets) == 0 {
		return
	}
	g := &e.current
	if g.count+len(offsets) > maxEarlyOffsets {
		if g.overflowEnd == 0 {
			g.overflowStart = reviveOffset
		}
		g.overflowEnd = reviveOffset + 1
		return
	}
	if g.offsets == nil {
		g.offsets = map[ID][]int64{}
	}
	g.offsets[id] = append(g.offsets[id], offsets...)
	g.count += len(offsets)
}

// apply applies the acks in memory to a new checkpoint.
func (e *earlyAcks) apply(c *Checkpoint) {
	c.ackAll(e.previous.offsets[c.id()])
	c.ackAll(e.current.offsets[c.id()])
}

// expire drops the acks whose checkpoint can no longer arrive: they are too late, or their message was never popped.
// The revive queue must have been read to its end, and the overflow acks applied.
func (e *earlyAcks) expire(pastMs, nowMs int64) {
	switch {
	case pastMs >= nowMs:
		e.previous, e.current = ackGeneration{}, ackGeneration{}
		e.previousUntilMs = nowMs
	case pastMs >= e.previousUntilMs:
		e.previous, e.current = e.current, ackGeneration{}
		e.previousUntilMs = nowMs
	}
}

// applyOverflowAcks applies the early acks that are not in memory to the checkpoints that have arrived since the last
// call. It reads nothing while the timer delivers no checkpoints.
func (s *Reviver) applyOverflowAcks(ctx context.Context, q *reviveQueue, id int32) error {
	for _, g := range [...]ackGeneration{q.early.previous, q.early.current} {
		if g.overflowEnd == 0 {
			continue
		}
		waiting := q.unackedFrom(max(q.early.appliedEnd, g.overflowStart))
		for offset := g.overflowStart; offset < g.overflowEnd && len(waiting) > 0; offset++ {
			if err := ctx.Err(); err != nil {
				return err
			}
			m, err := s.message(s.Topic, id, offset)
			if err != nil {
				return err
			}
			if m == nil {
				continue // deleted by retention meanwhile
			}
			_, a, _ := read(m, s.BrokerName) // the first read has reported an invalid record
			if a == nil {
				continue
			}
			for _, c := range waiting[a.id()] {
				c.ackAll(a.offsets())
			}
			if !slices.ContainsFunc(waiting[a.id()], func(c *Checkpoint) bool { return !c.done() }) {
				delete(waiting, a.id())
			}
		}
	}
	q.early.appliedEnd = q.next
	return nil
}

// unackedFrom returns the pending checkpoints with unacknowledged messages, from an offset of the revive queue on.
func (q *reviveQueue) unackedFrom(reviveOffset int64) map[ID][]*Checkpoint {
	unacked := map[ID][]*Checkpoint{}
	for _, c := range slices.Backward(q.pending) {
		if c.ReviveOffset < reviveOffset {
			break
		}
		if !c.done() {
			unacked[c.id()] = append(unacked[c.id()], c)
		}
	}
	return unacked
}
