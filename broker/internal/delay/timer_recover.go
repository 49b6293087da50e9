// SPDX-License-Identifier: Apache-2.0

// timer_recover.go: timer recovery at startup. Open reads the checkpoint, finds the end of the timer log and rebuilds
// the wheel. Java: TimerMessageStore.

package delay

import (
	"errors"
	"fmt"
	"math"
	"path"

	"rocketd/compat"
	"rocketd/protocol/message"
	"rocketd/store"
)

// maxOverdueMs is how overdue a message may be for a timer without a checkpoint to still deliver it.
const maxOverdueMs = 7 * 24 * 60 * 60 * 1000

// maxCheckpointAheadMs is how far ahead of the system clock a checkpoint may be before it is considered corrupt.
const maxCheckpointAheadMs = 20 * 365 * 24 * 60 * 60 * 1000

// maxPageBytes is the largest page size of the supported platforms.
const maxPageBytes = 64 << 10

// Open recovers the timer after a shutdown or crash of rocketd or the Java Broker. The wheel may be newer than the
// checkpoint, but only points to timer log entries that were durable when it was written. Entries after the checkpoint
// are added to the wheel again. Messages without an entry are read from the timer queue again; without a timer log that
// is the whole queue. Errors name the file.
func (t *Timer) Open() error {
	t.topics.open(t.nowMs())
	saved, ok, err := t.loadCheckpoint()
	if err != nil {
		return fmt.Errorf("%s: %w", t.checkpointFile(), err)
	}
	if _, err := t.unrolled.read(); err != nil {
		return err
	}
	if t.entries, err = openTimerLog(t.fs, path.Join(t.cfg.Root, "timerlog"), t.cfg.FileSize); err != nil {
		return err
	}
	if err := t.excludeTruncated(&saved); err != nil {
		return fmt.Errorf("%s: %w", t.entries.dir, err)
	}
	t.saved, t.next, t.enqueuedPhy, t.deliveredMs = saved, saved.next, saved.enqueuedPhy, saved.readMs
	t.skippedRecallMs = saved.skippedRecallMs
	if ok = ok && saved.readMs <= t.nowMs()+maxCheckpointAheadMs; !ok {
		t.deliveredMs = max(t.nowMs()-maxOverdueMs, 0)
	}
	t.readMs = min(t.deliveredMs, t.nowMs())
	t.unsavedPos, t.covered = math.MaxInt64, Delivered{BeforeMs: t.deliveredMs, Next: max(saved.next, saved.coveredEnd)}
	if ok {
		t.unsavedPos = saved.logPos
	}
	if len(t.entries.bases) > 0 {
		if err := t.recover(ok); err != nil {
			return fmt.Errorf("%s: %w", t.entries.dir, err)
		}
	}
	if tail := t.entries.tail; tail < saved.logPos {
		t.logger.Warn().Int64("end", tail).Int64("saved", saved.logPos).Msg("the timer log is shorter than the timer checkpoint records; rebuilding the missing entries from the timer topic")
		t.saved.logPos, t.saved.next, t.next = tail, 0, 0
		if err := t.saved.write(t.fs, t.checkpointFile()); err != nil { // persist before the log grows past the old position
			return err
		}
	}
	if err := t.importRocksDB(); err != nil {
		return err
	}
	t.enqueuedTo.Store(t.next)
	t.setStartupBarrier()
	t.inheritedEnd = t.log.Marks().Appended
	t.openedEnd.Store(t.inheritedEnd)
	t.copies = newTimerCopies(t.log, t.inheritedEnd)
	return nil
}

// loadCheckpoint reads the checkpoint, and corrects it if the timer queue was truncated or has restarted.
func (t *Timer) loadCheckpoint() (c checkpoint, ok bool, err error) {
	if c, ok, err = readCheckpoint(t.fs, t.checkpointFile()); err != nil {
		return c, false, err
	}
	low, end, _ := t.log.QueueRange(message.TimerTopic, 0)
	if first, found := t.firstUnread(c.next, c.enqueuedPhy); found {
		end = first
	} else if c.next > end {
		t.logger.Warn().Int64("offset", c.next).Int64("corrected", end).Msg("the timer checkpoint points past the end of the timer topic's queue; the timer resumes at the end of the queue")
	}
	changed := max(c.next, c.coveredEnd) > end
	c.next, c.coveredEnd, c.enqueuedPhy = min(c.next, end), min(c.coveredEnd, end), 1
	if c.next > low {
		c.enqueuedPhy = t.log.Marks().Appended
		if phyOffset, _, _, found := t.log.TagsCodeAt(message.TimerTopic, 0, c.next-1); found && phyOffset >= 0 {
			c.enqueuedPhy = max(phyOffset, 1)
		}
	}
	if changed { // persist before new messages reuse the lost offsets
		err = c.write(t.fs, t.checkpointFile())
	}
	return c, ok, err
}

// excludeTruncated durably moves the checkpoint before the entries whose messages were truncated from the commit log, so that
// recovery discards them. They would deliver the messages that reuse their offsets a second time.
func (t *Timer) excludeTruncated(c *checkpoint) error {
	logEnd := t.log.Marks().Appended
	truncated := func(e *logEntry) bool {
		if e.phyOffset < logEnd {
			return false
		}
		m, err := t.messageOf(e)
		return m == nil && err == nil
	}
	last, err := t.entries.before(c.logPos)
	if err != nil || last == nil || !truncated(last) {
		return err
	}
	first, err := t.entries.walk(t.entries.begin(), func(_ int64, e *logEntry) bool { return !truncated(e) })
	if err != nil {
		return err
	}
	if e, err := t.entries.before(first + entryBytes); err != nil || e == nil {
		return err // an earlier entry is damaged, and recovery must not take the later ones for complete
	}
	c.logPos = first
	return c.write(t.fs, t.checkpointFile())
}

// recover finds the tail of the timer log and fills the wheel. With a valid checkpoint it reads only the entries after
// it; otherwise it reads the whole log.
func (t *Timer) recover(checkpointValid bool) error {
	var err error
	if checkpointValid { // an earlier recovery may have truncated the log and crashed before its first checkpoint
		checkpointValid, err = t.entries.reaches(t.saved.logPos)
	}
	if checkpointValid {
		checkpointValid, err = t.wheel.load(t.readMs)
	}
	if err != nil {
		return err
	}
	from := t.entries.begin()
	if checkpointValid {
		from = t.saved.logPos
	}
	tail, err := t.replay(from)
	if err != nil {
		return err
	}
	t.entries.tail = tail
	if err := t.checkPrecision(); err != nil {
		return err
	}
	if err := t.discardFrom(tail); err != nil {
		return err
	}
	if err := t.markEnqueued(min(t.saved.logPos, tail)); err != nil {
		return err
	}
	if !checkpointValid || t.wheelMatchesLog() {
		return t.rewrite(checkpointValid, tail)
	}
	t.logger.Warn().Str("file", t.wheel.name).Msg("timer wheel is inconsistent with the timer log; rebuilding it from the log")
	t.wheel.reset()
	t.readMs = min(t.deliveredMs, t.nowMs()) // replayEntry may have lowered it
	clear(t.enqueued)
	return t.recover(false)
}

// replay adds the entries from a position on to the wheel, and returns their end. An entry after the checkpoint counts
// only if its message is in the commit log.
func (t *Timer) replay(from int64) (tail int64, err error) {
	var readErr error
	tail, err = t.entries.walk(from, func(pos int64, e *logEntry) bool {
		if pos >= t.saved.logPos {
			var m *message.Message
			if m, readErr = t.messageOf(e); m == nil {
				return false
			}
		}
		t.enqueued[e.phyOffset] = struct{}{}
		t.replayEntry(pos, e)
		return true
	})
	return tail, errors.Join(err, readErr)
}

// discardFrom truncates the timer log, after making sure that the messages of the discarded entries are enqueued again.
// Java's checkpoint can have a queue offset that is ahead of its timer log position.
func (t *Timer) discardFrom(tail int64) error {
	var readErr error
	_, err := t.entries.walk(tail, func(_ int64, e *logEntry) bool {
		var m *message.Message
		if m, readErr = t.messageOf(e); m != nil {
			t.next = min(t.next, m.QueueOffset)
		}
		return readErr == nil
	})
	if err = errors.Join(err, readErr); err == nil && t.next < t.saved.next {
		t.saved.next = t.next
		err = t.saved.write(t.fs, t.checkpointFile())
	}
	if err != nil {
		return err
	}
	return t.entries.truncate(tail)
}

// checkPrecision fails if messages are waiting in slots of another precision, because they would be lost. No file
// records the precision, but a slot's tick times the precision is the due time of its entries.
func (t *Timer) checkPrecision() error {
	newest := t.wheel.newest
	if newest.tick == 0 {
		return nil
	}
	e, err := t.entries.read(newest.last)
	if err != nil || e.dueMs()%newest.tick != 0 || e.dueMs()/newest.tick == t.precisionMs {
		return nil //nolint:nilerr // wheelMatchesLog handles a slot that does not point to its entry
	}
	storedMs, waiting := e.dueMs()/newest.tick, false
	err = t.wheel.scan(func(tick int64, _ slot) {
		aheadMs := tick*storedMs - t.deliveredMs
		waiting = waiting || aheadMs >= 0 && aheadMs <= math.MaxInt32 // the longest delay of an entry
	})
	if err != nil || !waiting {
		return err
	}
	return fmt.Errorf("timerPrecisionMs=%d would lose the scheduled messages that are waiting in this store: start with timerPrecisionMs=%d, "+
		"and change it once they are delivered", t.precisionMs, storedMs)
}

// rewrite writes again all timer log and wheel data that may not have reached the disk. It does so even without new entries:
// after a failed fsync of the zeroed tail or of delivered slots, later writes to their pages may not reach the disk either.
func (t *Timer) rewrite(checkpointValid bool, tail int64) error {
	from := min(t.saved.logPos, tail)
	if checkpointValid && from == tail {
		return errors.Join(t.entries.rewrite(tail, tail+maxPageBytes), t.wheel.rewrite())
	}
	t.dirty = true
	return errors.Join(t.entries.rewrite(from, t.entries.end()), t.wheel.rewrite())
}

// replayEntry adds an entry to the wheel if its message may be undelivered: the entry was written after the checkpoint,
// or is due after the checkpoint's time. A Java slave also writes entries for messages that its master has delivered;
// they have a negative delay and are due before that time.
func (t *Timer) replayEntry(pos int64, e *logEntry) {
	if pos >= t.unsavedPos && e.delayMs >= 0 || e.dueMs() >= min(t.deliveredMs, t.nowMs()) {
		t.wheel.add(e, pos)
		t.readMs = min(t.readMs, e.dueMs())
		t.dirty = true
	}
}

// messageOf returns the message of an entry, or nil if the commit log does not have it. A crash can lose the message but
// keep the entry, or tear the entry so that the topic hash at its end is missing.
func (t *Timer) messageOf(e *logEntry) (m *message.Message, err error) {
	m, err = store.HeaderOnly(t.log.Message(e.phyOffset))
	if err == nil {
		if topic, _ := m.Property(message.PropRealTopic); m.Topic == message.TimerTopic && e.topicHash == compat.HashString(topic) {
			return m, nil
		}
	} else if errors.Is(err, store.ErrNotFound) {
		err = nil
	}
	return nil, err
}

// markEnqueued finds the entries before pos whose messages are at or after the checkpoint's queue offset, so that they
// are not enqueued twice. Java saves the last enqueued offset, or an earlier one, rather than the next.
func (t *Timer) markEnqueued(pos int64) error {
	for pos -= entryBytes; t.entries.validPos(pos); pos -= entryBytes {
		e, err := t.entries.read(pos)
		if errors.Is(err, errNoEntry) {
			return nil
		}
		if err != nil {
			return err
		}
		m, err := store.HeaderOnly(t.log.Message(e.phyOffset))
		if errors.Is(err, store.ErrNotFound) || err == nil && (m.Topic != message.TimerTopic || m.QueueOffset < t.next) {
			return nil
		}
		if err != nil {
			return err
		}
		t.enqueued[e.phyOffset] = struct{}{}
	}
	return nil
}

// wheelMatchesLog reports whether every slot points to a timer log entry with the slot's due time. It also sets each
// slot's minPhyOffset, which the wheel's file lacks.
func (t *Timer) wheelMatchesLog() bool {
	t.wheel.mu.Lock()
	defer t.wheel.mu.Unlock()
	for time, s := range t.wheel.slots {
		e, err := t.entries.read(s.last)
		if err != nil || e.dueMs()/t.precisionMs != time {
			return false
		}
		s.minPhyOffset = e.phyOffset
		if first, err := t.entries.read(s.first); err == nil { // otherwise the delivery reports the entry
			s.minPhyOffset = min(e.phyOffset, first.phyOffset)
		}
	}
	return true
}
