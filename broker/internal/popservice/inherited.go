// SPDX-License-Identifier: Apache-2.0

// inherited.go: finds the pops that another master, or this one before its restart, has served. They are not among the
// in-flight messages, but the offsets in the archive must not pass them.

package popservice

import (
	"maps"
	"sort"
	"sync"
	"time"

	"rocketd/broker/pop"
	"rocketd/protocol/message"
)

const (
	// maxInheritedRecords limits one scan of the timer queue, in which a scheduled message can precede days of expired pops.
	maxInheritedRecords = 1_000_000
	minuteMs            = int64(time.Minute / time.Millisecond)
)

// inheritedPops ignores acks: a pop counts until the end of the minute in which its invisible time ends.
type inheritedPops struct {
	mu     sync.Mutex
	next   int64 // the first unread offset of the timer queue
	lowest map[expiringPops]int64
}

type expiringPops struct {
	pop.Queue
	minute int64
}

// OldestUnacked returns a function for the lowest offset that a group may have popped from a queue and not acknowledged, which
// is math.MaxInt64 if there is none. It reads the disk.
func (s *Service) OldestUnacked() func(pop.Queue) int64 {
	inherited := s.scanInherited()
	return func(q pop.Queue) int64 {
		oldest := s.inflight.Oldest(q)
		if offset, ok := inherited[q]; ok {
			return min(oldest, offset)
		}
		return oldest
	}
}

// scanInherited reads the new checkpoints, and returns the lowest offset of each queue's inherited pops.
func (s *Service) scanInherited() map[pop.Queue]int64 {
	p := &s.inherited
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lowest == nil {
		p.lowest = map[expiringPops]int64{}
	}
	minute := s.nowMs() / minuteMs
	first, end := s.inheritedRange(p.next)
	p.next = end
	for at := first; at < end; at++ {
		c, readable := s.checkpointInTimer(at)
		if !readable {
			p.next = min(p.next, at)
		}
		if c == nil {
			continue
		}
		key := expiringPops{pop.Queue{Topic: c.Topic, Group: c.Group, QueueID: c.QueueID}, (c.PopTimeMs + c.InvisibleMs) / minuteMs}
		if key.minute >= minute {
			lower(p.lowest, key, c.StartOffset)
		}
	}
	maps.DeleteFunc(p.lowest, func(key expiringPops, _ int64) bool { return key.minute < minute })
	byQueue := map[pop.Queue]int64{}
	for key, offset := range p.lowest {
		lower(byQueue, key.Queue, offset)
	}
	return byQueue
}

// checkpointInTimer returns the checkpoint at an offset of the timer queue, or nil for another message.
func (s *Service) checkpointInTimer(offset int64) (_ *pop.Checkpoint, readable bool) {
	phyOffset, _, tagsCode, ok := s.store.TagsCodeAt(message.TimerTopic, 0, offset)
	if !ok || tagsCode != checkpointTagsCode {
		return nil, ok
	}
	m, err := s.store.Message(phyOffset)
	if err != nil {
		return nil, false
	}
	return s.ownCheckpoint(m), true
}

// inheritedRange returns the part of the timer queue, from an offset on, in which inherited checkpoints may be waiting.
func (s *Service) inheritedRange(from int64) (first, end int64) {
	if s.timer == nil {
		return 0, 0
	}
	first, end, _ = s.store.QueueRangeWithUnconfirmed(message.TimerTopic, 0)
	if s.Role.AcceptsWrites() {
		end = s.store.OffsetFrom(message.TimerTopic, 0, s.recoveredEnd)
	}
	first = min(max(first, from, end-maxInheritedRecords), end)
	delivered := sort.Search(int(end-first), func(i int) bool {
		phyOffset, _, _, ok := s.store.TagsCodeAt(message.TimerTopic, 0, first+int64(i))
		return !ok || s.timer.HasWaitingBefore(phyOffset+1)
	})
	return first + int64(delivered), end
}

func lower[K comparable](offsets map[K]int64, key K, offset int64) {
	if old, ok := offsets[key]; !ok || offset < old {
		offsets[key] = offset
	}
}
