// SPDX-License-Identifier: Apache-2.0

// readkeys.go: how an ordered pop reads a queue in which it locks keys (window.go). A queue has a window or a lock of its own,
// never both: a message with a key opens the window, and one without a key is delivered only when the window is empty.

package pop

import (
	"hash/fnv"
	"strings"

	"rocketd/internal/model/attribute"
	"rocketd/internal/model/hold"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

const (
	// readsAhead is how many reads a pop adds to a window that already has messages to deliver.
	readsAhead = 8
	// A pop that finds only locked keys stops after so many reads or bytes, and continues when it has unlocked the queue.
	maxFillReads, maxFillBytes = 2 * WindowSize / MaxMessages, 16 << 20
	// maxNameBytes limits a message group in a report.
	maxNameBytes = 256
)

// locksKeys reports whether an ordered group locks the keys of a topic instead of its queues.
func (s *Service) locksKeys(groupName string, topic *protocol.TopicConfig) bool {
	if group, ok := s.Groups.Get(groupName); ok && group.Attributes[attribute.OrderBy] == attribute.OrderByQueue {
		return false
	}
	return (topic.ReadQueueNums > 1 && topic.WriteQueueNums != 1) || (s.SpansBrokers != nil && s.SpansBrokers(topic.TopicName))
}

func messageGroupOf(rec []byte) string {
	name, _ := message.Property(string(message.RecordProperties(rec)), message.PropShardingKey)
	return name
}

// hashOf is FNV-1a, because saved windows contain the result.
func hashOf(messageGroup string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(messageGroup))
	return h.Sum64()
}

// messageGroupAt returns the start of a stored message's message group, or "" if it cannot be read.
func (s *Service) messageGroupAt(q Queue, offset int64) (name string) {
	batch, err := s.store.Get(store.GetRequest{Topic: q.Topic, QueueID: q.QueueID, Offset: offset, MaxMsgs: 1, Bounded: true, End: offset + 1, NoWait: true})
	if err != nil {
		return ""
	}
	defer batch.Release()
	_ = batch.Each(func(rec []byte) { name = messageGroupOf(rec) }) // the name stays empty
	return strings.ToValidUTF8(name[:min(len(name), maxNameBytes)], "")
}

func (t *request) view() view { return view{t.h.ExpressionType, t.h.Expression, t.byKey} }

// window returns the window of a queue, or nil. The pop holds the queue's lock.
func (t *request) window(q Queue, committed int64) *window {
	s := t.s
	offset, storedMs, exists := s.orders.unverified(q)
	if !exists {
		return nil
	}
	if storedMs != 0 {
		if ms, ok := s.store.StoreTime(q.Topic, q.QueueID, offset); !ok || ms != storedMs {
			s.orders.Forget(q)
		}
	}
	w, rewound := s.orders.align(q, committed, t.view(), t.guard != nil)
	if rewound && s.Rewound != nil {
		s.Rewound(q.Group, q.Topic, q.QueueID, committed)
	}
	return w
}

// dropResetWindow drops the window of a queue whose offset was reset. It saves the table while the reset is still pending, because
// after a crash the old window would hide messages from the replay.
func (s *Service) dropResetWindow(q Queue) {
	if s.orders.isReset(q) {
		s.orders.Forget(q)
		if err := s.orders.Save(); err != nil {
			s.Log.Warn().Err(err).Str("topic", q.Topic).Str("group", q.Group).Msg("failed to save the state of ordered pops after an offset reset")
		}
	}
}

// readKeyless is read for a queue without a window. If the pop locks keys, the batch ends before the first message with a key. If that
// is the very first, the batch is nil.
func (t *request) readKeyless(q Queue, offset int64) (batch *store.Batch, from int64, err error) {
	if batch, from, err = t.read(q, offset, t.left, 0); err != nil || !t.byKey || t.peek {
		return batch, from, err
	}
	keyless, end := 0, int64(-1)
	err = batch.Each(func(rec []byte) {
		if end < 0 && messageGroupOf(rec) == "" {
			keyless++
		} else if end < 0 {
			end = offsetIn(q.Topic, rec)
		}
	})
	if err == nil && end < 0 {
		return batch, from, nil
	}
	if batch.Release(); err != nil || keyless == 0 {
		return nil, 0, err
	}
	return t.read(q, offset, t.left, end)
}

// readKeys pops from a window. It reports whether the pop has got nothing although the queue has messages.
func (t *request) readKeys(w *window, committed, end int64) (busy bool) {
	q, s, before, held := w.queue, t.s, t.body.bytes, len(t.held)
	more := t.fill(w)
	chosen, failed := s.orders.choose(w, demand{attemptID: t.h.AttemptID, count: t.left, serial: t.h.OneQueue, queueEnd: end})
	passed := t.deliverKeys(w, chosen)
	delivered := t.body.bytes > before
	if delivered && (failed || t.h.OneQueue) {
		t.left = 0
	}
	if start, ok := s.orders.settle(w); ok && start != committed {
		if !s.Offsets.Outdated(q.Group, q.Topic, q.QueueID, start) {
			s.Offsets.Commit(q.Group, q.Topic, q.QueueID, start)
		}
		committed = start
	}
	if !delivered {
		t.more = t.more || passed || (more && len(chosen) == 0)
		return len(t.held) == held && len(chosen) == 0 && !t.waitsAt(q) && t.err == nil
	}
	if next, blocked := t.position(q, committed, ""); !blocked && !t.isFenced(q, next) {
		t.rest += max(end-next, 0)
	}
	return false
}

// fill adds messages to a window. It reports whether it has stopped only because of its own limits.
func (t *request) fill(w *window) (more bool) {
	q := w.queue
	for reads, bytes := 0, 0; reads < maxFillReads && bytes < maxFillBytes; reads++ {
		// With a guard the pop reads only what it needs, so that a queue is held at one message.
		offset, room := t.s.orders.wanted(w, t.guard == nil && (t.h.OneQueue || reads == 0) && reads < readsAhead)
		if _, end, _ := t.s.store.QueueRange(q.Topic, q.QueueID); room == 0 || offset >= end {
			return false
		}
		batch, from, err := t.read(q, offset, min(room, MaxMessages), 0)
		if err != nil {
			t.failRead(q, err)
			return false
		}
		messages, next, keyless := make([]keyed, 0, batch.Count), batch.NextOffset, false
		err = batch.Each(func(rec []byte) {
			if name := messageGroupOf(rec); name != "" && !keyless {
				messages = append(messages, keyed{offsetIn(q.Topic, rec), hashOf(name)})
			} else if !keyless {
				next, keyless = offsetIn(q.Topic, rec), true
			}
		})
		if batch.Release(); err != nil {
			t.failRead(q, err)
			return false
		}
		if next < offset { // the queue has lost its end
			t.s.orders.Forget(q)
			return true
		}
		batch.NextOffset, batch.Count = next, len(messages)
		t.account(q, offset, from, batch)
		t.s.orders.extend(w, offset, messages, next, keyless)
		if bytes += batch.Bytes; next == offset || t.isHeldAt(q) {
			return false
		}
	}
	return true
}

// deliverKeys adds the chosen messages to the response, up to the first that it cannot read. The pop's filter applies again, because
// another member may have read them into the window. It reports whether it has removed messages from the window instead.
func (t *request) deliverKeys(w *window, chosen []keyed) (passed bool) {
	q, start := w.queue, int64(-1)
	delivered := make([]keyed, 0, len(chosen))
	offsets := make([]int64, 0, len(chosen))
	var storedMs int64
	for _, m := range chosen {
		if t.full() {
			break
		}
		batch, err := t.get(t.getRequest(q, m.offset, 1, m.offset+1))
		if err != nil {
			t.failRead(q, err)
			break
		}
		if batch.Count == 0 {
			if batch.Release(); batch.NextOffset <= m.offset {
				break
			}
			if batch.Status == store.OffsetTooSmall {
				t.s.Accounting.BeforeCorrection(q)
			} else {
				t.account(q, m.offset, m.offset, batch)
			}
			t.s.orders.pass(w, m, batch.NextOffset)
			passed = true
			continue
		}
		if start < 0 {
			start = m.offset
		}
		t.reviveQueue = hold.KeyReviveQueue
		var ms int64
		var copies []byte
		if err = batch.Each(func(rec []byte) { ms = message.RecordStoreTimestamp(rec) }); err == nil {
			copies, err = t.copiesOf(q, start, batch)
		}
		if err != nil {
			batch.Release()
			t.failRead(q, err)
			break
		}
		t.s.Stats.Pop(q.Topic, q.Group, 1, int64(batch.Bytes))
		t.add(batch, copies)
		delivered, offsets, storedMs = append(delivered, m), append(offsets, m.offset), ms
	}
	if len(delivered) > 0 {
		t.appendCounts(q, offsets, t.s.orders.recordKeys(w, t.orderedPop(nil), delivered, storedMs))
		t.appendOffsets(q, start, len(offsets), func(i int) int64 { return offsets[i] })
	}
	return passed
}
