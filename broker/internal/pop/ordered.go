// SPDX-License-Identifier: Apache-2.0

// ordered.go: ordered (FIFO) pops (updateSubGroup -o true). A queue delivers its next messages only when the previous
// ones are acknowledged or visible again; pop.Orders tracks them. Ordered pops use no checkpoints and no retry topic.
// Java: PopMessageProcessor, AckMessageProcessor.ackOrderly,
// ChangeInvisibleTimeProcessor.processChangeInvisibleTimeForOrder.

package pop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"rocketd/broker/internal/longpoll"
	"rocketd/protocol"
	"rocketd/remoting"
)

// retriedQueue returns the queue that an earlier ordered pop with the same attempt id read, or -1. That queue must be
// read first: once the client gets other messages, it does not retry the attempt whose response was lost.
func (t *request) retriedQueue(topic string, queues int32) int32 {
	if !t.ordered || t.h.AttemptID == "" {
		return -1
	}
	for id := range queues {
		if t.s.orders.Repeated(Queue{Topic: topic, Group: t.h.ConsumerGroup, QueueID: id}, t.h.AttemptID) {
			return id
		}
	}
	return -1
}

// recordOrdered records an ordered delivery and adds the previous delivery counts to orderCountInfo.
func (t *request) recordOrdered(ck *Checkpoint) {
	q := Queue{Topic: ck.Topic, Group: ck.Group, QueueID: ck.QueueID}
	offsets := make([]int64, len(ck.Diffs))
	for i, diff := range ck.Diffs {
		offsets[i] = ck.StartOffset + int64(diff)
	}
	before := t.s.orders.Record(q, OrderedPop{AttemptID: t.h.AttemptID, TimeMs: t.popTimeMs, InvisibleMs: t.h.InvisibleMs, Offsets: offsets})
	for i, n := range before {
		if n > 0 {
			t.s.Accounting.Unacknowledged(q.Group, q.Topic, true)
			t.counts = fmt.Appendf(appendTopic(t.counts, q), "qo%d%%%d %d", q.QueueID, offsets[i], n)
		}
	}
	// older clients read one count per queue
	t.counts = strconv.AppendInt(appendQueue(t.counts, q), int64(slices.Min(before)), 10)
}

// ackOrdered acknowledges a message of an ordered pop. It does nothing if the message was acknowledged or popped again.
func (s *Service) ackOrdered(c *remoting.Call, q Queue, offset, popTimeMs int64) (applied bool, err error) {
	s.queues.Await(q)
	applied, err = s.commitOrdered(c, q, offset, popTimeMs)
	s.queues.Leave(q)
	s.wakeIfFree(q) // only after the unlock: a pop that finds the queue locked parks again
	return applied, err
}

func (s *Service) commitOrdered(c *remoting.Call, q Queue, offset, popTimeMs int64) (applied bool, err error) {
	committed, _ := s.Offsets.Query(q.Group, q.Topic, q.QueueID)
	if offset < committed {
		return false, nil
	}
	next, err := s.orders.Ack(q, offset, popTimeMs)
	if errors.Is(err, ErrNotPopped) {
		return false, protocol.Errorf(protocol.MessageIllegal, "offset is illegal, key:%s@%s@%d, old:%d, commit:%d, next:-1, /%s",
			q.Topic, q.Group, q.QueueID, committed, offset, c.RemoteAddr())
	}
	if err != nil {
		s.Accounting.AckedLate(q.Group, q.Topic, popTimeMs)
		return false, nil
	}
	if !s.Offsets.Outdated(q.Group, q.Topic, q.QueueID, next) {
		s.Offsets.Commit(q.Group, q.Topic, q.QueueID, next)
	}
	return true, nil
}

// changeOrderedInvisibleTime sets when a message of an ordered pop is visible again. Deviation: LEDGER
// pop-ordered-suspend.
func (s *Service) changeOrderedInvisibleTime(h *protocol.ChangeInvisibleHeader, popTimeMs int64) (_ *protocol.ChangeInvisibleResult, applied bool) {
	q := Queue{Topic: h.Topic, Group: h.ConsumerGroup, QueueID: h.QueueID}
	if committed, _ := s.Offsets.Query(q.Group, q.Topic, q.QueueID); h.Offset < committed {
		return &protocol.ChangeInvisibleResult{}, false
	}
	visibleMs := s.nowMs() + h.InvisibleMs
	change := s.orders.Hide
	if h.Suspend {
		change = s.orders.Suspend
	}
	applied = change(q, h.Offset, popTimeMs, visibleMs) == nil
	if applied {
		s.wakeIfFree(q)
	}
	return &protocol.ChangeInvisibleResult{PopTimeMs: popTimeMs, InvisibleMs: visibleMs - popTimeMs, ReviveQueue: protocol.OrderedReviveQueue}, applied
}

func (s *Service) wakeIfFree(q Queue) {
	if !s.orders.Blocked(q, "") {
		s.wakePop(q)
	}
}

// wakePop wakes one parked pop of the group for a queue.
func (s *Service) wakePop(q Queue) {
	for _, id := range [...]int32{longpoll.AnyQueue, q.QueueID} {
		s.Parked.WakeNext(longpoll.Key{Topic: q.Topic, QueueID: id}, q.Group)
	}
}

// RunOrdered wakes long-polling pops when the invisible time that blocks an ordered queue expires, until ctx ends.
func (s *Service) RunOrdered(ctx context.Context) error { return s.orders.Run(ctx, s.wakePop) }
