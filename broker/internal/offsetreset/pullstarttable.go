// SPDX-License-Identifier: Apache-2.0

// pullstarttable.go: the recorded starts of pull consumers, by connection, queue and group. pullstart.go uses them.

package offsetreset

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pullStartTTL covers the wait of a pull task for a thread. By default, 20 threads each wait 20 s in an idle queue.
	pullStartTTL = 20 * time.Minute
	// maxPullStarts limits the table. Starts that no pull follows, as after the queries of a monitor, must not keep out new ones.
	maxPullStarts = 1 << 16
	// maxQueriedEnds is the number of ends that are kept for one connection and queue. Each of its groups may get another one.
	maxQueriedEnds = 16
)

// consumerQueue identifies a queue of one group's consumer.
type consumerQueue struct {
	peerQueue
	group string
}

// queueStarts are the starts in one queue of the groups on one connection.
type queueStarts struct {
	groups map[string]peerOffset // never empty
	ends   []peerOffset          // the responses to GET_MAX_OFFSET, which names no group; oldest first
}

// droppedEntries counts what did not fit into the table.
type droppedEntries struct{ starts, marks int }

// pullStarts is safe for concurrent use.
type pullStarts struct {
	size    atomic.Int64 // the number of starts, so that pulls do not lock an empty table
	mu      sync.Mutex
	entries map[peerQueue]*queueStarts
	dropped droppedEntries // since the last call of expire

	// pulled marks the queues that a broadcasting consumer has pulled, until the given time; add records no start for them.
	// It has its own limit of maxPullStarts, so that running consumers do not evict the starts of new ones.
	pulled map[consumerQueue]time.Time
}

// add records a start unless the group has one or is marked as having pulled. It renews that mark.
func (s *pullStarts) add(key peerQueue, group string, offset int64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.pulled[consumerQueue{key, group}]; ok {
		s.markLocked(key, group, now)
		return
	}
	if _, ok := s.startLocked(key, group); ok {
		return
	}
	if s.size.Load() >= maxPullStarts {
		s.evictLocked()
	}
	if s.entries == nil {
		s.entries = map[peerQueue]*queueStarts{}
	}
	if s.entries[key] == nil {
		s.entries[key] = &queueStarts{groups: map[string]peerOffset{}}
	}
	s.entries[key].groups[strings.Clone(group)] = peerOffset{offset, now.Add(pullStartTTL)}
	s.size.Add(1)
}

// evictLocked removes a random start.
func (s *pullStarts) evictLocked() {
	for key, queue := range s.entries {
		for group := range queue.groups {
			s.forgetLocked(key, group)
			s.dropped.starts++
			return
		}
	}
}

// noteEnd records a response to GET_MAX_OFFSET if the connection has a start in that queue.
func (s *pullStarts) noteEnd(key peerQueue, offset int64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.entries[key]
	if queue == nil {
		return
	}
	queue.ends = slices.DeleteFunc(queue.ends, func(end peerOffset) bool { return end.offset == offset })
	if len(queue.ends) == maxQueriedEnds {
		queue.ends = slices.Delete(queue.ends, 0, 1)
	}
	queue.ends = append(queue.ends, peerOffset{offset, now.Add(peerOffsetTTL)})
}

// find returns a group's start if the connection has recently received pullOffset as the end of the queue.
func (s *pullStarts) find(key peerQueue, group string, pullOffset int64, now time.Time) (int64, bool) {
	if s.size.Load() == 0 {
		return 0, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	start, ok := s.startLocked(key, group)
	isPulled := func(end peerOffset) bool { return end.offset == pullOffset && !now.After(end.expires) }
	return start, ok && slices.ContainsFunc(s.entries[key].ends, isPulled)
}

func (s *pullStarts) startLocked(key peerQueue, group string) (int64, bool) {
	queue := s.entries[key]
	if queue == nil {
		return 0, false
	}
	start, ok := queue.groups[group]
	return start.offset, ok
}

func (s *pullStarts) forget(key peerQueue, group string) {
	if s.size.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.startLocked(key, group); ok {
		s.forgetLocked(key, group)
	}
}

// markPulled removes a group's start, and keeps add from recording another one.
func (s *pullStarts) markPulled(key peerQueue, group string, now time.Time) {
	if s.size.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.startLocked(key, group); !ok {
		return
	}
	s.forgetLocked(key, group)
	if len(s.pulled) >= maxPullStarts {
		s.dropped.marks++
		return
	}
	s.markLocked(key, group, now)
}

func (s *pullStarts) markLocked(key peerQueue, group string, now time.Time) {
	if s.pulled == nil {
		s.pulled = map[consumerQueue]time.Time{}
	}
	key.topic = strings.Clone(key.topic) // the names may point into a request's buffer
	s.pulled[consumerQueue{key, strings.Clone(group)}] = now.Add(pullStartTTL)
}

// forgetLocked removes a start that exists.
func (s *pullStarts) forgetLocked(key peerQueue, group string) {
	groups := s.entries[key].groups
	delete(groups, group)
	s.size.Add(-1)
	if len(groups) == 0 {
		delete(s.entries, key)
	}
}

// forgetQueue removes the starts of all groups, because the requests of a seek do not name theirs.
func (s *pullStarts) forgetQueue(key peerQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetQueueLocked(key)
}

func (s *pullStarts) forgetQueueLocked(key peerQueue) {
	if queue := s.entries[key]; queue != nil {
		s.size.Add(-int64(len(queue.groups)))
		delete(s.entries, key)
	}
}

func (s *pullStarts) forgetTopic(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.entries {
		if key.topic == topic {
			s.forgetQueueLocked(key)
		}
	}
	maps.DeleteFunc(s.pulled, func(queue consumerQueue, _ time.Time) bool { return queue.topic == topic })
}

// expire removes the expired starts and marks, and returns how many others were dropped since its last call.
func (s *pullStarts) expire(now time.Time) (dropped droppedEntries) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, queue := range s.entries {
		for group, start := range queue.groups {
			if now.After(start.expires) {
				s.forgetLocked(key, group)
			}
		}
	}
	if len(s.entries) == 0 {
		s.entries = nil // free the memory, because a Go map never shrinks
	}
	maps.DeleteFunc(s.pulled, func(_ consumerQueue, expires time.Time) bool { return now.After(expires) })
	if len(s.pulled) == 0 {
		s.pulled = nil
	}
	dropped, s.dropped = s.dropped, droppedEntries{}
	return dropped
}
