// SPDX-License-Identifier: Apache-2.0

// deletedtopics.go: tells a deleted topic from a new one where there is no tombstone, as under a Java master. A master creates a
// topic before it accepts a send. So if a slave lacks a topic after a sync, and the master had all its messages before that sync,
// the topic was deleted. The slave saves that commit log offset in slaves.json for its promotion (missingtopics.go).

package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"rocketd/broker/internal/ha"
)

// maxNewTopicAge is how long the configuration of a new topic is assumed to take to a slave that saves no deletionOffsets.
const maxNewTopicAge = time.Minute

// deletionOffsets says that a topic without a configuration was deleted if its last message precedes a commit log offset.
type deletionOffsets struct {
	Default int64            `json:"default"`
	Topics  map[string]int64 `json:"topics,omitempty"` // these replace Default; immutable
	// Incomplete means that Default may be too low, because messages have come from a Broker without deletionOffsets.
	Incomplete bool `json:"incomplete,omitempty"`
	// NoTombstones means that the last sync was with a master that may report no deletions, such as Java.
	NoTombstones bool `json:"noTombstones,omitempty"`
}

func (o deletionOffsets) of(topic string) int64 {
	if offset, ok := o.Topics[topic]; ok {
		return offset
	}
	return o.Default
}

func (o deletionOffsets) highest() int64 {
	return slices.Max(slices.AppendSeq([]int64{o.Default}, maps.Values(o.Topics)))
}

// deletionTracker has the deletionOffsets of a slave, or of a master during its recovery.
type deletionTracker struct {
	mu         sync.Mutex // guards all fields once the Broker has started, and is held during a save
	offsets    deletionOffsets
	unsaved    bool      // the last save has failed
	connection int64     // counts a slave's HA connections
	recordedAt time.Time // when a sync was last recorded during this connection
	mark       string    // the version of the topic table at that time

	failingSince time.Time // see shouldRetryPeerTopics
}

// loadDeletionOffsets must run while the consumer offsets still show whether this Broker has last run as a slave. It reports
// whether saved is current: a master and Java leave outdated deletionOffsets, but rewrite the consumer offsets.
func (n *node) loadDeletionOffsets(saved *deletionOffsets) (current bool) {
	var offsets deletionOffsets
	if saved != nil {
		offsets = *saved
	}
	current = saved != nil && n.Offsets.Following()
	if offsets.Incomplete || !current {
		offsets = n.completeByAge(offsets)
	}
	if !current {
		offsets.NoTombstones = false
		maps.DeleteFunc(offsets.Topics, func(_ string, offset int64) bool { return offset < offsets.Default })
	}
	n.deletions.offsets = offsets
	return current
}

// completeByAge takes the missing topics without a recent message for deleted.
func (n *node) completeByAge(offsets deletionOffsets) deletionOffsets {
	oldestNew, sinceMs := n.maxOffset(), n.Clock.Now().Add(-maxNewTopicAge).UnixMilli()
	for _, topic := range n.missingTopics() {
		if topic.lastMs > sinceMs {
			oldestNew = min(oldestNew, topic.lastOffset)
		}
	}
	return deletionOffsets{Default: max(offsets.Default, oldestNew), Topics: offsets.Topics, NoTombstones: offsets.NoTombstones}
}

// deletionOffsets returns the complete offsets.
func (n *node) deletionOffsets() deletionOffsets {
	n.deletions.mu.Lock()
	offsets := n.deletions.offsets
	n.deletions.mu.Unlock()
	if offsets.Incomplete {
		return n.completeByAge(offsets)
	}
	return offsets
}

// saveDeletionOffsets replaces the offsets. A failure is only logged, because it must not stop the replication of messages.
func (n *node) saveDeletionOffsets(offsets deletionOffsets) {
	t := &n.deletions
	err := n.editSlaveAddrs(func(file *slaveAddrs) { file.deletionOffsets = &offsets })
	if err != nil && !t.unsaved {
		n.Log.Warn().Err(err).Msg("failed to save slaves.json; until a retry succeeds, a promotion may confuse new and deleted topics")
	}
	t.offsets, t.unsaved = offsets, err != nil
}

// resumeDeletionOffsets runs at a slave's start, before it marks its consumer offsets as a slave's.
func (s *slave) resumeDeletionOffsets(saved *deletionOffsets) {
	if !s.loadDeletionOffsets(saved) || saved.Incomplete {
		s.saveDeletionOffsets(s.deletions.offsets)
	}
}

// retryDeletionOffsets repeats a failed save when a slave stops.
func (s *slave) retryDeletionOffsets() {
	s.deletions.mu.Lock()
	defer s.deletions.mu.Unlock()
	if s.deletions.unsaved {
		s.saveDeletionOffsets(s.deletions.offsets)
	}
}

// topicSync is the state before a sync of the topics.
type topicSync struct {
	connection int64
	masterEnd  int64 // the master's commit log was at least this long
}

// beginTopicSync must precede the poll of the table versions. It fails only if the master is unreachable.
func (s *slave) beginTopicSync(ctx context.Context) (topicSync, error) {
	t := &s.deletions
	t.mu.Lock()
	began, isFirst := topicSync{t.connection, s.maxOffset()}, t.recordedAt.IsZero()
	t.mu.Unlock()
	if isFirst || s.client.State().Missing > 0 { // the messages of a deleted topic may be still to come
		_, end, err := s.fetchLogRange(ctx, s.masterAddr())
		if errors.Is(err, ha.ErrAway) {
			return began, err
		}
		began.masterEnd = max(began.masterEnd, end)
	}
	return began, nil
}

// recordTopicSync saves the result of a sync if the topics have changed, and otherwise at most once per SyncInterval.
func (s *slave) recordTopicSync(began topicSync, noTombstones bool) {
	t, mark := &s.deletions, s.Topics.Mark()
	t.mu.Lock()
	defer t.mu.Unlock()
	if began.connection != t.connection || (mark == t.mark && s.Clock.Since(t.recordedAt) < SyncInterval) {
		return
	}
	if t.unsaved || len(t.offsets.Topics) > 0 || began.masterEnd > t.offsets.Default || noTombstones != t.offsets.NoTombstones {
		s.saveDeletionOffsets(deletionOffsets{Default: max(began.masterEnd, t.offsets.Default), NoTombstones: noTombstones})
	}
	t.mark, t.recordedAt = mark, s.Clock.Now()
}
