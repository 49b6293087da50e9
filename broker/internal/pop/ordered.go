// SPDX-License-Identifier: Apache-2.0

// ordered.go: ordered (FIFO) pops (updateSubGroup -o true). A queue delivers its next messages only when the previous
// ones are acknowledged or visible again; pop.Orders tracks them. readkeys.go does the same for each message group.
// Ordered pops write no checkpoints and nothing to the retry topic, but read it in order like another queue.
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

// retryTopicFirst says where a repeated attempt finds its messages. known is false for any other pop.
func (t *request) retryTopicFirst(topic *protocol.TopicConfig) (first, known bool) {
	for _, name := range t.retryTopics {
		if retry, ok := t.s.Topics.Get(name); ok {
			if t.retriedQueue(name, queueCount(retry.ReadQueueNums)) >= 0 {
				return true, true
			}
			known = known || t.retriedQueue(topic.TopicName, queueCount(topic.ReadQueueNums)) >= 0
		}
	}
	return false, known
}

func (t *request) orderedPop(offsets []int64) OrderedPop {
	return OrderedPop{AttemptID: t.h.AttemptID, TimeMs: t.popTimeMs, InvisibleMs: t.h.InvisibleMs, Offsets: offsets}
}

// recordOrdered records an ordered delivery that locks the queue.
func (t *request) recordOrdered(ck *Checkpoint) {
	q := Queue{Topic: ck.Topic, Group: ck.Group, QueueID: ck.QueueID}
	offsets := make([]int64, len(ck.Diffs))
	for i, diff := range ck.Diffs {
		offsets[i] = ck.StartOffset + int64(diff)
	}
	t.appendCounts(q, offsets, t.s.orders.Record(q, t.orderedPop(offsets)))
}

// appendCounts adds the numbers of previous deliveries to orderCountInfo.
func (t *request) appendCounts(q Queue, offsets []int64, before []int32) {
	for i, n := range before {
		if n > 0 {
			t.s.Accounting.Unacknowledged(q.Group, t.h.Topic, true)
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
		if errors.Is(err, ErrOtherPop) {
			s.Accounting.AckedLate(q.Group, OriginalTopic(q.Topic, q.Group), popTimeMs)
		}
		return false, nil
	}
	if next >= committed && !s.Offsets.Outdated(q.Group, q.Topic, q.QueueID, next) {
		s.Offsets.Commit(q.Group, q.Topic, q.QueueID, next)
	}
	return true, nil
}

// changeOrderedInvisibleTime sets when a message of an ordered pop is visible again. Deviation: LEDGER
// pop-ordered-suspend.
func (s *Service) changeOrderedInvisibleTime(h *protocol.ChangeInvisibleHeader, r protocol.PopReceipt) (_ *protocol.ChangeInvisibleResult, applied bool) {
	q := Queue{Topic: h.Topic, Group: h.ConsumerGroup, QueueID: h.QueueID}
	if committed, _ := s.Offsets.Query(q.Group, q.Topic, q.QueueID); h.Offset < committed {
		return &protocol.ChangeInvisibleResult{}, false
	}
	visibleMs := s.nowMs() + h.InvisibleMs
	change := s.orders.Hide
	if h.Suspend {
		change = s.orders.Suspend
	}
	applied = change(q, h.Offset, r.PopTimeMs, visibleMs) == nil
	if applied {
		s.catchUpWithWindow(q)
		s.wakeIfFree(q)
	}
	return &protocol.ChangeInvisibleResult{PopTimeMs: r.PopTimeMs, InvisibleMs: visibleMs - r.PopTimeMs, ReviveQueue: r.ReviveQueue}, applied
}

// catchUpWithWindow commits the start of a window that a crash has left ahead of the offset, as an ack does. Otherwise the renewals of
// one slow key would block the whole queue.
func (s *Service) catchUpWithWindow(q Queue) {
	s.queues.Await(q)
	defer s.queues.Leave(q)
	committed, _ := s.Offsets.Query(q.Group, q.Topic, q.QueueID)
	if e := s.orders.extent(q); e.size > 0 && e.start > committed && !s.Offsets.Outdated(q.Group, q.Topic, q.QueueID, e.start) {
		s.Offsets.Commit(q.Group, q.Topic, q.QueueID, e.start)
	}
}

func (s *Service) wakeIfFree(q Queue) {
	committed, _ := s.Offsets.Query(q.Group, q.Topic, q.QueueID)
	next, blocked := s.orders.position(q, committed, "")
	if _, end, _ := s.store.QueueRange(q.Topic, q.QueueID); !blocked && next < end {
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
