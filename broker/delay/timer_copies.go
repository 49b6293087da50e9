// SPDX-License-Identifier: Apache-2.0

// timer_copies.go: prevents duplicates after a crash or failover. The checkpoint covers only whole slots, so it lacks
// the latest deliveries. Their copies are in the commit log, though, and the timer looks for them in the real queue
// before it delivers a message that was due before it started. Java delivers such messages again.

package delay

import (
	"hash/crc32"
	"sort"
	"strings"

	"rocketd/protocol/message"
)

const (
	// maxSearchBytes limits how much of the commit log is read to find copies. Beyond it, messages are delivered again.
	maxSearchBytes = 256 << 20
	// minSearchBytes is what each message counts at least, which limits the number of messages and the memory.
	minSearchBytes = 1 << 10
)

// copySearch finds the copies of scheduled messages that were delivered before the timer started.
type copySearch struct {
	log       Log
	openedMs  int64
	logEnd    int64 // end of the commit log at openedMs; 0 disables the search
	readBytes int64
	queues    map[realQueue]*queueCopies
}

type realQueue struct {
	topic string
	id    int32
}

// queueCopies holds the copies in one real queue, which is read backwards.
type queueCopies struct {
	from   int64 // queue offset of the oldest message that was read
	fromMs int64 // its store time
	found  map[copyKey][]int64
}

// copyKey is what a scheduled message and its copy have in common.
type copyKey struct {
	uniqKey        string
	dueMs, bornMs  int64
	reconsumeTimes int32
	bodyCRC        uint32
}

func copyKeyOf(m *message.Message) (key copyKey, ok bool) {
	dueMs, ok := dueTime(m)
	if !ok || m.UniqKey() == "" {
		return key, false
	}
	return copyKey{strings.Clone(m.UniqKey()), dueMs, m.BornTimestampMs, m.ReconsumeTimes, crc32.ChecksumIEEE(m.Body)}, true
}

// take reports whether the real queue q already has a copy of the scheduled message m. Each copy counts for one message
// only, because a producer may have sent m twice. In any doubt it returns false: a duplicate is better than a loss.
func (c *copySearch) take(m *message.Message, q realQueue) bool {
	if c.logEnd == 0 || strings.HasPrefix(q.topic, message.ReviveTopicPrefix) { // POP handles its own duplicates
		return false
	}
	key, ok := copyKeyOf(m)
	if ok && key.dueMs > c.openedMs { // all earlier slots are delivered
		*c = copySearch{}
	}
	if !ok || m.PhyOffset >= c.logEnd {
		return false
	}
	found := c.read(q, key.dueMs)
	at := found[key] // commit log offsets, newest first
	for i := len(at) - 1; i >= 0; i-- {
		if at[i] > m.PhyOffset {
			found[key] = at[:i]
			return true
		}
	}
	return false
}

// read returns the copies that were stored in a queue from sinceMs until the timer started.
func (c *copySearch) read(q realQueue, sinceMs int64) map[copyKey][]int64 {
	low, high, _ := c.log.QueueRange(q.topic, q.id)
	copies := c.queues[q]
	if copies == nil {
		older := sort.Search(int(high-low), func(i int) bool {
			phyOffset, _, _, ok := c.log.TagsCodeAt(q.topic, q.id, low+int64(i))
			return ok && phyOffset >= c.logEnd
		})
		copies = &queueCopies{from: low + int64(older), fromMs: sinceMs, found: map[copyKey][]int64{}}
		c.queues[q] = copies
	}
	for copies.from > low && copies.fromMs >= sinceMs && c.readBytes < maxSearchBytes {
		copies.from--
		phyOffset, size, _, ok := c.log.TagsCodeAt(q.topic, q.id, copies.from)
		c.readBytes += max(int64(size), minSearchBytes)
		if !ok || phyOffset >= c.logEnd {
			continue
		}
		m, err := c.log.Message(phyOffset)
		if err != nil {
			continue
		}
		copies.fromMs = m.StoreTimestampMs
		_, delivered := m.Property(message.PropTimerDequeueMs)
		if key, ok := copyKeyOf(m); ok && delivered {
			copies.found[key] = append(copies.found[key], phyOffset)
		}
	}
	return copies.found
}
