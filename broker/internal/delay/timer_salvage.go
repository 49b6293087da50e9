// SPDX-License-Identifier: Apache-2.0

// timer_salvage.go: finds the messages of a slot whose linked list ends at a corrupt timer log entry. The timer log is in queue
// order, so the messages of corrupt entries lie between those of their valid neighbours in the timer queue. Java loses the
// corrupt entry and all earlier ones of its slot.

package delay

import (
	"errors"
	"math"
	"sort"

	"rocketd/compat"
	"rocketd/protocol/message"
	"rocketd/store"
)

// salvage returns the entries of the slot at startMs in a span whose last entry is corrupt. It changes nothing.
func (t *Timer) salvage(startMs int64, rest span) (found []logEntry, err error) {
	t.logger.Error().Int64("position", rest.last).Int64("dueMs", startMs).
		Msg("the timer log has a corrupt entry; reading the scheduled messages of its slot from the timer queue")
	upper, err := t.phyOffsetAfter(rest.last)
	if err != nil {
		return nil, err
	}
	first, inGap := max(t.wheel.slots[startMs/t.precisionMs].first, rest.stop+1), true
	for pos := t.entries.preceding(rest.last); inGap || pos >= first; pos = t.entries.preceding(pos) {
		if pos < t.entries.begin() {
			if !inGap {
				break
			}
			return t.appendQueued(found, startMs, -1, upper)
		}
		e, err := t.entries.read(pos)
		if errors.Is(err, errNoEntry) {
			inGap = true
			continue
		}
		if err == nil && inGap {
			found, err = t.appendQueued(found, startMs, e.phyOffset, upper)
		}
		if err != nil {
			return nil, err
		}
		upper, inGap = e.phyOffset, false
		if pos >= first && t.floor(e.dueMs()) == startMs {
			found = append(found, e)
		}
	}
	return found, nil
}

// preceding returns the last entry boundary before pos, or -1.
func (l *timerLog) preceding(pos int64) int64 {
	if pos <= 0 {
		return -1
	}
	inFile := (pos - 1) % l.fileSize
	return pos - 1 - inFile + min(inFile-inFile%entryBytes, l.lastInFile())
}

// following returns the first entry boundary after pos.
func (l *timerLog) following(pos int64) int64 {
	inFile := pos % l.fileSize
	if inFile >= l.lastInFile() {
		return pos - inFile + l.fileSize
	}
	return pos - inFile%entryBytes + entryBytes
}

// lastInFile returns the position of the last entry within a full file.
func (l *timerLog) lastInFile() int64 {
	return (l.fileSize - timerBlankBytes - entryBytes) / entryBytes * entryBytes
}

// phyOffsetAfter returns the commit log offset in the first valid entry after pos, or MaxInt64.
func (t *Timer) phyOffsetAfter(pos int64) (int64, error) {
	for pos = max(t.entries.following(pos), t.entries.begin()); pos < t.entries.tail; pos = t.entries.following(pos) {
		if e, err := t.entries.read(pos); !errors.Is(err, errNoEntry) {
			return e.phyOffset, err
		}
	}
	return math.MaxInt64, nil
}

// appendQueued appends an entry for each enqueued message between two commit log offsets that may belong to the slot at startMs.
func (t *Timer) appendQueued(found []logEntry, startMs, after, before int64) ([]logEntry, error) {
	low, _, _ := t.log.QueueRange(message.TimerTopic, 0)
	earlier := sort.Search(int(max(t.next-low, 0)), func(i int) bool {
		phyOffset, _, _, ok := t.log.TagsCodeAt(message.TimerTopic, 0, low+int64(i))
		return !ok || phyOffset < 0 || phyOffset > after // an unreadable entry makes the scan start earlier
	})
	for offset := low + int64(earlier); offset < t.next; offset++ {
		phyOffset, size, _, ok := t.log.TagsCodeAt(message.TimerTopic, 0, offset)
		if !ok || phyOffset <= after {
			continue
		}
		if phyOffset >= before {
			break
		}
		m, err := store.HeaderOnly(t.log.Message(phyOffset))
		if errors.Is(err, store.ErrNotFound) {
			t.logSkipped(nil, phyOffset, "the message is no longer in the commit log")
			continue
		}
		if err != nil {
			return nil, err
		}
		if magic, belongs := t.magicIn(startMs, m); belongs {
			topic, _ := m.Property(message.PropRealTopic)
			found = append(found, logEntry{prev: -1, magic: magic, writeMs: startMs, phyOffset: phyOffset, size: size, topicHash: compat.HashString(topic)})
		}
	}
	return found, nil
}

// magicIn returns the flags that m has in the slot at startMs. Its roll time is lost with its entry, so a message that may need
// a roll gets it now, unless it has a rolled copy.
func (t *Timer) magicIn(startMs int64, m *message.Message) (magic int32, belongs bool) {
	dueMs, ok := dueTime(m)
	rolls := t.floor(dueMs) > startMs
	if !ok || dueMs < startMs || (rolls && !t.beyondWindow(m)) {
		return 0, false
	}
	if h, _ := t.history(m); h.rolled && !t.wasSlave { // a slave trusts fewer copies; see awaitsRoll
		return 0, false
	}
	magic = magicDefault
	if rolls {
		magic |= magicRoll
	}
	if _, isRecall := m.Property(message.PropTimerDelUniqKey); isRecall {
		magic |= magicDelete
	}
	return magic, true
}

// loadSalvaged loads the rest of a slot's current walk, which has reached a corrupt entry at pos. It can be retried after an error.
func (t *Timer) loadSalvaged(s *openSlot, pos int64) error {
	found, err := t.salvage(s.startMs, span{pos, s.unwalked.stop})
	for i := range found {
		if e := &found[i]; err == nil && e.isRecall() {
			err = t.addRecall(s, e)
		}
	}
	if err != nil {
		return err
	}
	for _, e := range found {
		if !e.isRecall() {
			s.sorted.Push(dueEntry{atMs: t.deliveryMs(&e, s), entry: e})
		}
	}
	return nil
}
