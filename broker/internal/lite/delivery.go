// SPDX-License-Identifier: Apache-2.0

// delivery.go: unacknowledged messages, and ACK_MESSAGE(200051) and CHANGE_MESSAGE_INVISIBLETIME(200053) with the field
// liteTopic. A lite topic is blocked until its delivered messages are acknowledged or visible again; then it continues
// at the first unacknowledged one. Java: MemoryConsumerOrderInfoManager, AckMessageProcessor.ackLite,
// ChangeInvisibleTimeProcessor.
// Outcomes: Success, even for an outdated receipt; NoMessage for an offset beyond the lite topic; MessageIllegal for an
// offset that the pop did not deliver; SystemError for a malformed receipt.
// Deviation: LEDGER lite-delivery.

package lite

import (
	"slices"

	"rocketd/internal/base/minheap"
	"rocketd/protocol"
)

// delivery holds the messages that one pop took from one lite topic.
type delivery struct {
	client    *client
	attemptID string
	popMs     int64
	messages  []delivered
	restored  bool // it comes from a snapshot, so its client is unknown and popMs may be from another clock
}

type delivered struct {
	offset    int64
	visibleMs int64
	earlier   int32 // failed deliveries before this one
	acked     bool
	uncounted bool // this delivery does not count as an attempt
}

func (d *delivery) find(offset int64) *delivered {
	if d != nil {
		for i := range d.messages {
			if d.messages[i].offset == offset {
				return &d.messages[i]
			}
		}
	}
	return nil
}

// suspend makes all messages visible at the given time, without counting the attempt.
func (d *delivery) suspend(untilMs int64) {
	for i := range d.messages {
		d.messages[i].visibleMs, d.messages[i].uncounted = untilMs, true
	}
}

// beginDelivery replaces the lite topic's delivery, and carries over the attempt counts. It returns how many messages
// are delivered again after a failure. The caller holds s.mu.
func (s *Service) beginDelivery(t *topic, d *delivery) (failed int) {
	for i := range d.messages {
		if before := t.delivery.find(d.messages[i].offset); before != nil {
			d.messages[i].earlier = before.earlier
			if !before.uncounted && !before.acked {
				d.messages[i].earlier++
				failed++
			}
		}
	}
	s.endDelivery(t)
	t.delivery = d
	s.deliveries++
	if d.attemptID != "" {
		d.client.attempts[d.attemptID] = append(d.client.attempts[d.attemptID], t)
	}
	s.reblock(t)
	return failed
}

// endDelivery unblocks a lite topic, invalidates its receipts and cancels a read in progress. The caller holds s.mu and
// must refresh the lite topic.
func (s *Service) endDelivery(t *topic) {
	t.reader = nil
	s.block(t, 0)
	d := t.delivery
	if d == nil {
		return
	}
	t.delivery = nil
	s.deliveries--
	if rest := slices.DeleteFunc(d.client.attempts[d.attemptID], func(other *topic) bool { return other == t }); len(rest) > 0 {
		d.client.attempts[d.attemptID] = rest
	} else {
		delete(d.client.attempts, d.attemptID)
	}
}

// reblock blocks a lite topic until its last unacknowledged message is visible, and refreshes it. The caller holds s.mu.
func (s *Service) reblock(t *topic) {
	var untilMs int64
	for _, m := range t.delivery.messages {
		if !m.acked {
			untilMs = max(untilMs, m.visibleMs)
		}
	}
	t.reader = nil // a pop that is reading the expired messages has an outdated position
	s.block(t, untilMs)
	s.refresh(t)
}

// block blocks a lite topic until the given time, or unblocks it if that has passed. The caller holds s.mu.
func (s *Service) block(t *topic, untilMs int64) {
	if t.heapIndex >= 0 {
		s.blocked.Remove(t.heapIndex)
	}
	if untilMs == 0 || untilMs <= s.nowMs() {
		return
	}
	t.blockedUntilMs = untilMs
	s.blocked.Push(t)
	if untilMs < s.alarmMs {
		s.alarmMs = untilMs
		s.kick.Notify()
	}
}

// unblock refreshes the lite topics whose invisible time has expired. It returns when to call it again, at the latest at
// latestMs.
func (s *Service) unblock(latestMs int64) int64 {
	s.mu.Lock()
	defer s.unlock()
	s.unblockDue(s.nowMs())
	s.alarmMs = latestMs
	if len(s.blocked) > 0 {
		s.alarmMs = min(latestMs, s.blocked[0].blockedUntilMs)
	}
	return s.alarmMs
}

func (s *Service) unblockDue(nowMs int64) {
	for len(s.blocked) > 0 && s.blocked[0].blockedUntilMs <= nowMs {
		t := s.blocked[0]
		s.block(t, 0)
		s.refresh(t)
	}
}

// receipt identifies a delivered message.
type receipt struct {
	group, queue  string
	offset, popMs int64
}

func (s *Service) checkReceipt(group, parent, name string, offset int64, extraInfo string) (receipt, error) {
	if err := s.checkEnabled(); err != nil {
		return receipt{}, err
	}
	if err := s.CheckServing(); err != nil {
		return receipt{}, err
	}
	r := receipt{group: group, queue: queueName(parent, name), offset: offset}
	if _, end, _ := s.store.QueueRange(r.queue, 0); offset > max(end, 0) {
		return r, protocol.Errorf(protocol.NoMessage, "ack offset illegal.")
	}
	parsed, err := protocol.ParsePopReceipt(extraInfo)
	if err != nil {
		return r, protocol.Errorf(protocol.SystemError, "%v", err)
	}
	r.popMs = parsed.PopTimeMs
	return r, nil
}

// deliveredTopic returns the lite topic whose current delivery issued the receipt, or nil. The caller holds s.mu.
func (s *Service) deliveredTopic(r receipt) *topic {
	if g := s.groups[r.group]; g != nil {
		if t := g.topics[r.queue]; t != nil && t.delivery != nil && t.delivery.popMs == r.popMs {
			return t
		}
	}
	return nil
}

// Ack acknowledges a message, and commits the offset of the first one that is still unacknowledged.
func (s *Service) Ack(h *protocol.AckHeader) (applied bool, err error) {
	r, err := s.checkReceipt(h.ConsumerGroup, h.Topic, h.LiteTopic, h.Offset, h.ExtraInfo)
	if err != nil {
		return false, err
	}
	s.mu.Lock()
	defer s.unlock()
	t := s.deliveredTopic(r)
	if t == nil || r.offset < t.delivery.messages[0].offset {
		return false, nil
	}
	m, messages := t.delivery.find(r.offset), t.delivery.messages
	if m == nil {
		return false, protocol.Errorf(protocol.MessageIllegal, "offset is illegal, key:%s@%s, old:%d, commit:%d", r.queue, r.group, messages[0].offset, r.offset)
	}
	m.acked = true
	if open := slices.IndexFunc(messages, func(m delivered) bool { return !m.acked }); open >= 0 {
		s.Offsets.Commit(t.group.name, t.queue, 0, messages[open].offset)
		s.reblock(t)
		return true, nil
	}
	s.Offsets.Commit(t.group.name, t.queue, 0, messages[len(messages)-1].offset+1)
	s.endDelivery(t)
	s.refresh(t)
	return true, nil
}

// ChangeInvisibleTime sets when a message is visible again. With suspend, that applies to all delivered messages of the
// lite topic, and their attempt is not counted.
func (s *Service) ChangeInvisibleTime(h *protocol.ChangeInvisibleHeader) (_ *protocol.ChangeInvisibleResult, applied bool, err error) {
	r, err := s.checkReceipt(h.ConsumerGroup, h.Topic, h.LiteTopic, h.Offset, h.ExtraInfo)
	if err != nil {
		return &protocol.ChangeInvisibleResult{}, false, err
	}
	s.mu.Lock()
	defer s.unlock()
	if committed, ok := s.Offsets.Query(r.group, r.queue, 0); ok && r.offset < committed {
		return &protocol.ChangeInvisibleResult{}, false, nil
	}
	visibleMs := afterMs(s.nowMs(), h.InvisibleMs)
	t := s.deliveredTopic(r)
	if t != nil {
		if h.Suspend {
			t.delivery.suspend(visibleMs)
		} else if m := t.delivery.find(r.offset); m != nil {
			m.visibleMs, m.uncounted = visibleMs, false
		}
		s.reblock(t)
	}
	return &protocol.ChangeInvisibleResult{PopTimeMs: r.popMs, InvisibleMs: visibleMs - r.popMs, ReviveQueue: protocol.OrderedReviveQueue}, t != nil, nil
}

// blockedHeap orders the blocked lite topics by the end of their invisible time.
type blockedHeap = minheap.Heap[*topic, byBlockedUntil]

type byBlockedUntil struct{}

func (byBlockedUntil) Less(a, b **topic) bool    { return (*a).blockedUntilMs < (*b).blockedUntilMs }
func (byBlockedUntil) SetIndex(x **topic, i int) { (*x).heapIndex = i }
