// SPDX-License-Identifier: Apache-2.0

// pullstarttable.go: the recorded starts of pull consumers, by connection, queue and group. pullstart.go uses them.

package position

import (
	"maps"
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
)

// pullStarts is safe for concurrent use.
type pullStarts struct {
	size    atomic.Int64 // the number of starts, so that pulls do not lock an empty table
	mu      sync.Mutex
	entries map[peerQueue]map[string]peerOffset
}

// add records a start unless the group has one.
func (s *pullStarts) add(key peerQueue, group string, offset int64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.entries[key][group]; ok {
		return
	}
	if s.size.Load() >= maxPullStarts {
		s.evictLocked()
	}
	if s.entries == nil {
		s.entries = map[peerQueue]map[string]peerOffset{}
	}
	if s.entries[key] == nil {
		s.entries[key] = map[string]peerOffset{}
	}
	s.entries[key][strings.Clone(group)] = peerOffset{offset, now.Add(pullStartTTL)}
	s.size.Add(1)
}

// evictLocked removes a random start.
func (s *pullStarts) evictLocked() {
	for key, groups := range s.entries {
		for group := range groups {
			delete(groups, group)
			s.size.Add(-1)
			return
		}
		delete(s.entries, key)
	}
}

func (s *pullStarts) peek(key peerQueue, group string) (int64, bool) {
	if s.size.Load() == 0 {
		return 0, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	start, ok := s.entries[key][group]
	return start.offset, ok
}

func (s *pullStarts) forget(key peerQueue, group string) {
	if s.size.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.entries[key][group]; ok {
		s.size.Add(-1)
		delete(s.entries[key], group) // expire removes the map if it is empty
	}
}

// forgetQueue removes the starts of all groups, because the requests of a seek do not name theirs.
func (s *pullStarts) forgetQueue(key peerQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deleteLocked(key, func(string, peerOffset) bool { return true })
}

func (s *pullStarts) forgetTopic(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.entries {
		s.deleteLocked(key, func(string, peerOffset) bool { return key.topic == topic })
	}
}

func (s *pullStarts) expire(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.entries {
		s.deleteLocked(key, func(_ string, start peerOffset) bool { return now.After(start.expires) })
	}
	if len(s.entries) == 0 {
		s.entries = nil // free the memory, because a Go map never shrinks
	}
}

func (s *pullStarts) deleteLocked(key peerQueue, matches func(group string, start peerOffset) bool) {
	groups := s.entries[key]
	before := len(groups)
	maps.DeleteFunc(groups, matches)
	s.size.Add(int64(len(groups) - before))
	if len(groups) == 0 {
		delete(s.entries, key)
	}
}
