// SPDX-License-Identifier: Apache-2.0

// peeroffsets.go: a table of short-lived offsets, by connection and queue.

package offsetreset

import (
	"maps"
	"strings"
	"sync"
	"time"
)

const (
	peerOffsetTTL  = 90 * time.Second // clients look for new topics every 30 s
	maxPeerOffsets = 1 << 18          // the most entries in one table; further consumers start at the queue's end
)

type peerQueue struct {
	peerID  uint64
	topic   string
	queueID int32
}

type peerOffset struct {
	offset  int64
	expires time.Time
}

// peerOffsets keeps each offset for peerOffsetTTL. It is safe for concurrent use.
type peerOffsets struct {
	mu      sync.Mutex
	entries map[peerQueue]peerOffset
}

// add stores an offset unless the key has one that has not expired.
func (s *peerOffsets) add(key peerQueue, offset int64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.entries[key]; !ok || now.After(old.expires) {
		s.setLocked(key, offset, now)
	}
}

// set stores an offset, replacing any other.
func (s *peerOffsets) set(key peerQueue, offset int64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setLocked(key, offset, now)
}

func (s *peerOffsets) setLocked(key peerQueue, offset int64, now time.Time) {
	delete(s.entries, key)
	if len(s.entries) >= maxPeerOffsets || len(key.topic) > maxNameBytes {
		return
	}
	if s.entries == nil {
		s.entries = map[peerQueue]peerOffset{}
	}
	key.topic = strings.Clone(key.topic) // it may refer to the frame of a request
	s.entries[key] = peerOffset{offset, now.Add(peerOffsetTTL)}
}

// take removes an offset and returns it.
func (s *peerOffsets) take(key peerQueue, now time.Time) (int64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry, ok := s.entries[key]
	delete(s.entries, key)
	return entry.offset, ok && !now.After(entry.expires)
}

func (s *peerOffsets) peek(key peerQueue, now time.Time) (int64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry, ok := s.entries[key]
	return entry.offset, ok && !now.After(entry.expires)
}

func (s *peerOffsets) forgetTopic(topic string) {
	s.deleteFunc(func(key peerQueue, _ peerOffset) bool { return key.topic == topic })
}

func (s *peerOffsets) expire(now time.Time) {
	s.deleteFunc(func(_ peerQueue, entry peerOffset) bool { return now.After(entry.expires) })
}

func (s *peerOffsets) deleteFunc(matches func(peerQueue, peerOffset) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.entries, matches)
	if len(s.entries) == 0 {
		s.entries = nil // free the memory, because a Go map never shrinks
	}
}
