// SPDX-License-Identifier: Apache-2.0

// confirm.go: the confirm offset (high watermark), up to which all in-sync replicas have the commit log. An elected
// master advances it. Messages beyond it are hidden from clients, because a failover may lose them, and offsets that
// depend on them are not saved. Java: DefaultMessageStore.setConfirmOffset.

package store

import "sync/atomic"

type confirmState struct {
	offset  atomic.Int64 // all in-sync replicas have the commit log up to here; MaxInt64 if no confirmation is needed
	aborted atomic.Bool  // replication has ended, so the confirm offset will not advance any more
}

// SetConfirmOffset hides the messages after end until AdvanceConfirmOffset passes them. Call it before messages are
// appended.
func (s *Store) SetConfirmOffset(end int64) { s.confirm.offset.Store(end) }

// AdvanceConfirmOffset records that all in-sync replicas have the commit log up to end. It never lowers the offset.
func (s *Store) AdvanceConfirmOffset(end int64) {
	for {
		current := s.confirm.offset.Load()
		if end <= current {
			return
		}
		if s.confirm.offset.CompareAndSwap(current, end) {
			s.waiters.wake(s.committedOffset(), nil)
			return
		}
	}
}

// AbortConfirmWaits makes all waits beyond the confirm offset fail with ErrUnconfirmed, because replication has ended.
func (s *Store) AbortConfirmWaits() {
	s.confirm.aborted.Store(true)
	s.waiters.complete(ErrUnconfirmed, func(end int64) bool { return end > s.confirm.offset.Load() })
}

// committedOffset returns the offset up to which the commit log is both fsynced locally and confirmed.
func (s *Store) committedOffset() int64 {
	return min(max(s.log.flushed.Load(), s.rescue.durable.Load()), s.confirm.offset.Load())
}

// isCommitted reports whether committedOffset has reached end. An error means that it never will.
func (s *Store) isCommitted(end int64) (bool, error) {
	if s.confirm.aborted.Load() && end > s.confirm.offset.Load() {
		return false, ErrUnconfirmed
	}
	return s.committedOffset() >= end, nil
}

// visibleEnd returns the max offset of a consume queue for clients, which excludes unconfirmed messages.
func (s *Store) visibleEnd(q *queue) int64 {
	end, limit := q.end.Load(), s.confirm.offset.Load()
	if limit >= s.log.appended.Load() {
		return end
	}
	hidden := func(u cqEntry) bool { return u.phyOffset+int64(u.size) > limit }
	first, from := q.min.Load(), end
	// search backwards in doubling steps: usually few messages are unconfirmed
	for step := int64(1); from > first; step *= 2 {
		from = max(end-step, first)
		if u, ok := q.entry(from); ok && !u.isBlank() && !hidden(u) {
			break
		}
	}
	return q.search(from, end, hidden)
}

// QueueRangeWithUnconfirmed is like QueueRange, but covers exactly the commit log: it includes expired messages and
// those beyond the confirm offset, and excludes archived ones.
func (s *Store) QueueRangeWithUnconfirmed(topic string, queueID int32) (min, max int64, ok bool) {
	q := s.queues.get(topic, queueID)
	if q == nil {
		return 0, 0, false
	}
	return q.min.Load(), q.end.Load(), true
}
