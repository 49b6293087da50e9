// SPDX-License-Identifier: Apache-2.0

// lookup.go: consume queue lookups (offset ranges, offset by time, store times).
// Java: ConsumeQueueStore, ConsumeQueue.getOffsetInQueueByTime.

package store

import (
	"errors"
	"math"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// QueueRange returns the min offset and the exclusive max offset that clients can read in a consume queue. The range
// includes archived messages, and excludes expired ones.
func (s *Store) QueueRange(topic string, queueID int32) (min, max int64, ok bool) {
	q := s.queues.get(topic, queueID)
	if q == nil {
		return 0, 0, false
	}
	return s.firstPossible(q, s.reachOf(q).first), s.visibleEnd(q), true
}

// AtTail reports whether the messages from offset to the end of a queue are at most 32, take at most maxBytes, and are so
// recent that they are assumed to be in the page cache. There may be none.
func (s *Store) AtTail(topic string, queueID int32, offset int64, maxBytes int) bool {
	q := s.queues.get(topic, queueID)
	if q == nil {
		return false
	}
	end := s.visibleEnd(q)
	if offset >= end {
		return offset == end
	}
	var entries [32]cqEntry
	c := q.head.Load()
	if c == nil || offset < c.base || end-offset > int64(len(entries)) {
		return false
	}
	n, _ := c.read(offset, entries[:end-offset])
	for _, u := range entries[:n] {
		maxBytes -= int(u.size)
	}
	return maxBytes >= 0 && s.log.hot(entries[0].phyOffset) && (entries[0].phyOffset >= s.log.minOffset() || !s.deps.Archive.InUse())
}

// Queues returns the sorted queue ids of a topic in the store.
func (s *Store) Queues(topic string) []int32 {
	if _, ok := s.LightQueue(topic); ok {
		return []int32{0}
	}
	var ids []int32
	for _, q := range s.queues.topic(topic) {
		ids = append(ids, q.id)
	}
	return ids
}

// Topics returns the sorted names of the topics that have consume queues, without light queues.
func (s *Store) Topics() []string { return s.queues.topics() }

// TagsCodeAt returns the consume queue entry at offset. phyOffset is -1 if the commit log has lost the record.
func (s *Store) TagsCodeAt(topic string, queueID int32, offset int64) (phyOffset int64, size int32, tagsCode int64, ok bool) {
	u, err := s.lookUpEntry(topic, queueID, offset)
	return u.phyOffset, u.size, u.tagsCode, err == nil
}

// Locate returns the commit log offset of a consume queue entry, or -1 if the commit log has lost the record. Unlike
// TagsCodeAt, it says why there is none: a *Healing means that a repair may bring the entry.
func (s *Store) Locate(topic string, queueID int32, offset int64) (int64, error) {
	u, err := s.lookUpEntry(topic, queueID, offset)
	return u.phyOffset, err
}

// lookUpEntry returns a zero entry with every error.
func (s *Store) lookUpEntry(topic string, queueID int32, offset int64) (cqEntry, error) {
	q := s.queues.get(topic, queueID)
	if q == nil || offset < q.min.Load() {
		return cqEntry{}, ErrNotFound
	}
	u, err := s.locatingEntry(q, offset)
	if err != nil {
		return cqEntry{}, err
	}
	if u.isBlank() {
		return cqEntry{phyOffset: -1}, nil
	}
	return u, nil
}

// StoreTime returns the store time of the message at a queue offset. For an archived message it may be an estimate.
func (s *Store) StoreTime(topic string, queueID int32, offset int64) (int64, bool) {
	q := s.queues.get(topic, queueID)
	if q == nil {
		return 0, false
	}
	if s.deps.Archive.InUse() {
		if local := s.localPart(q); offset < local.First {
			return s.deps.Archive.StoreTime(local, offset)
		}
	}
	u, err := s.locatingEntry(q, offset)
	if err != nil || u.isBlank() || s.damage.awaited(u.phyOffset, u.phyOffset+1) != nil {
		return 0, false
	}
	return s.storeTimeAt(u.phyOffset)
}

func (s *Store) storeTimeAt(phyOffset int64) (int64, bool) {
	var storeMs int64
	err := vfs.Guard(func() error {
		head, seg := s.log.slice(phyOffset, message.PeekBytes)
		if seg == nil {
			return ErrNotFound
		}
		defer seg.unpin()
		storeMs = message.RecordStoreTimestamp(head)
		return nil
	})
	return storeMs, err == nil
}

// EarliestStoreTime returns the store time of the oldest record, or -1 if there is none.
func (s *Store) EarliestStoreTime() int64 {
	if t, ok := s.storeTimeAt(s.log.minOffset() + int64(s.log.frame)); ok {
		return t
	}
	return -1
}

// OffsetByTime returns the first queue offset whose store time is at or after tsMs, or, if upper is set, the one before the
// first that is after it. A time before all messages yields the min offset. A time after all messages yields the max offset,
// or the last message's offset if upper is set. Around a clock step the result may be earlier, or later if upper is set
// (timesteps.go).
func (s *Store) OffsetByTime(topic string, queueID int32, tsMs int64, upper bool) (int64, error) {
	if s.closed.Load() {
		return 0, ErrClosed
	}
	q := s.queues.get(topic, queueID)
	if q == nil {
		return 0, nil
	}
	sinceMs := tsMs
	windowAt := func(sinceMs int64) timeWindow { return s.steps.window(sinceMs, s.nowMs()) }
	if upper {
		sinceMs, windowAt = min(tsMs, math.MaxInt64-1)+1, s.steps.lastWindow
	}
	window := windowAt(sinceMs)
	later := func(u cqEntry) bool {
		t, ok := s.storeTimeAt(u.phyOffset) // ok is false if retention has deleted the record, which then counts as too old
		return ok && window.reaches(u.phyOffset, t)
	}
	in := s.reachOf(q)
	at := max(in.first, in.local.First) // the result so far: the queue offset after the last message known to be too old
	for from, to := at, s.visibleEnd(q); from < to; {
		middle := from + (to-from)/2
		offset, u, err := s.lastMessage(q, from, middle)
		switch {
		case err != nil && !errors.Is(err, ErrNotFound):
			return 0, err
		case offset < from:
			from = middle + 1
		case err != nil || later(u):
			to = offset
		default:
			at, from = offset+1, middle+1
		}
	}
	if in.tiered && s.log.minOffset() != in.local.LogStart {
		return s.OffsetByTime(topic, queueID, tsMs, upper)
	}
	if at == in.local.First && in.first < at {
		if archived, err := s.archivedOffsetByTime(in, windowAt(max(sinceMs, in.sinceMs))); err == nil {
			at = archived
		} else if earliestMs := s.EarliestStoreTime(); earliestMs < 0 || window.reaches(in.local.LogStart+int64(s.log.frame), earliestMs) {
			return 0, err // a later time does not need the archive
		}
	}
	if upper {
		at--
	}
	return max(at, in.first), nil
}

// lastMessage returns the last entry in [from, at] whose record is not lost, and its offset, which is below from if
// there is none. It reads gaps in blocks.
func (s *Store) lastMessage(q *queue, from, at int64) (offset int64, u cqEntry, err error) {
	for ; at >= from; at-- {
		if at, _, _ = q.lastFilled(from, at); at < from {
			break
		}
		if u, err = s.verifiedEntry(q, at); err == nil {
			err = s.awaitHealed(s.headerDamage(u)) // a damaged store time would mislead the search
		}
		if errors.Is(err, errHealed) {
			err = nil
		}
		if !errors.Is(err, errLost) && (err != nil || !u.isBlank()) {
			return at, u, err
		}
	}
	return from - 1, blank, nil
}

// OffsetFrom returns the queue offset of the first message at or after phyOffset in the commit log, or the queue's max
// offset if there is none.
func (s *Store) OffsetFrom(topic string, queueID int32, phyOffset int64) int64 {
	q := s.queues.get(topic, queueID)
	if q == nil {
		return 0
	}
	return s.exactOffsetFrom(q, phyOffset, s.visibleEnd(q))
}
