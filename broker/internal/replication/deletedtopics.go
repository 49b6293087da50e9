// SPDX-License-Identifier: Apache-2.0

// deletedtopics.go: tells a deleted topic from a new one where there is no tombstone, as under a Java master. A master creates a
// topic before it accepts a send. So if a slave lacks a topic after a sync, and the master had all its messages before that sync,
// the topic was deleted. The slave saves that commit log offset in slaves.json for its promotion (missingtopics.go).

package replication

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"rocketd/broker/ha"
	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

const (
	// maxNewTopicAge is how long the configuration of a new topic is assumed to take to a slave that saves no deletionOffsets.
	maxNewTopicAge = time.Minute

	deletionOffsetsField = "deletionOffsets" // of EXCHANGE_BROKER_HA_INFO; requests a slave's deletionOffsets
)

// deletionOffsets says that a topic without a configuration was deleted if its last message precedes a commit log offset.
type deletionOffsets struct {
	Default int64            `json:"default"`
	Topics  map[string]int64 `json:"topics,omitempty"` // these replace Default; immutable
	// Incomplete means that Default may be too low, because messages have come from a Broker without deletionOffsets.
	Incomplete bool `json:"incomplete,omitempty"`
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
	mu         sync.Mutex // guards all fields, and is held during a save
	offsets    deletionOffsets
	connection int64     // counts a slave's HA connections
	recordedAt time.Time // when recordTopicSync last succeeded during this connection
	mark       string    // the version of the topic table at that time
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
	return deletionOffsets{Default: max(offsets.Default, oldestNew), Topics: offsets.Topics}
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

func (n *node) saveDeletionOffsets(offsets deletionOffsets) error {
	if err := n.editSlaveAddrs(func(file *slaveAddrs) { file.deletionOffsets = &offsets }); err != nil {
		return fmt.Errorf("failed to save which topics were deleted: %w", err)
	}
	return nil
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
func (s *slave) recordTopicSync(began topicSync) error {
	t, mark := &s.deletions, s.Topics.Mark()
	t.mu.Lock()
	defer t.mu.Unlock()
	if began.connection != t.connection || (mark == t.mark && s.Clock.Since(t.recordedAt) < SyncInterval) {
		return nil
	}
	if t.recordedAt.IsZero() || began.masterEnd > t.offsets.Default {
		t.offsets, t.recordedAt = deletionOffsets{Default: max(began.masterEnd, t.offsets.Default)}, time.Time{}
		if err := s.saveDeletionOffsets(t.offsets); err != nil {
			return err
		}
	}
	t.mark, t.recordedAt = mark, s.Clock.Now()
	return nil
}

// checkDeletionOffsets runs before each HA connection. Offsets beyond this slave's commit log describe that of an earlier
// master, and could cover a new topic of this one.
func (s *slave) checkDeletionOffsets(ctx context.Context) error {
	t := &s.deletions
	t.mu.Lock()
	t.connection, t.recordedAt = t.connection+1, time.Time{}
	highest := t.offsets.highest()
	t.mu.Unlock()
	if highest <= s.maxOffset() {
		return nil
	}
	var master deletionOffsets
	addr := s.masterAddr()
	if addr != "" { // with haMasterAddress it may be unknown
		_, master.Default, _ = s.fetchLogRange(ctx, addr) // 0 after an error, which covers no topic
	}
	merged := s.mergeDeletionOffsets(ctx, addr, master)
	t.mu.Lock()
	defer t.mu.Unlock()
	err := s.saveDeletionOffsets(merged)
	if err == nil {
		t.offsets = merged
	}
	return err
}

// adoptDeletionOffsets runs before a master copies from a slave, which may be down when a killed start is repeated. No failure
// prevents the copy.
func (r staticMaster) adoptDeletionOffsets(ctx context.Context, addr string) {
	req := request(protocol.ExchangeBrokerHAInfo)
	req.SetField(deletionOffsetsField, "1")
	var theirs deletionOffsets
	switch body, err := r.call(ctx, addr, req); {
	case len(body) > 0:
		_ = fastjson.Unmarshal(body, &theirs) // without offsets, no copied topic counts as deleted
	case unlessUnsupported(err) == nil: // Java or an earlier release
		theirs.Incomplete = true
	}
	r.deletions.offsets = r.mergeDeletionOffsets(ctx, addr, theirs)
	if err := r.saveDeletionOffsets(r.deletions.offsets); err != nil {
		r.Log.Warn().Err(err).Msg("failed to update slaves.json; recovering the messages from the slave anyway")
	}
}

// mergeDeletionOffsets returns the offsets for a commit log that is continued from the Broker at addr, given its offsets.
func (n *node) mergeDeletionOffsets(ctx context.Context, addr string, theirs deletionOffsets) deletionOffsets {
	var topics protocol.TopicConfigTable
	if addr == "" || n.callJSON(ctx, addr, tableRequest(protocol.GetAllTopicConfig), &topics) != nil {
		theirs = deletionOffsets{} // they hold only together with the topics
	}
	own, end := n.deletionOffsets(), n.maxOffset()
	merged := deletionOffsets{Default: max(min(own.Default, end), theirs.Default), Topics: map[string]int64{}, Incomplete: theirs.Incomplete}
	names := slices.Collect(maps.Keys(n.missingTopics()))
	names = slices.AppendSeq(names, maps.Keys(own.Topics))
	names = slices.AppendSeq(names, maps.Keys(theirs.Topics))
	names = slices.AppendSeq(names, maps.Keys(topics.TopicConfigTable))
	names = slices.AppendSeq(names, maps.Keys(topics.RemovedTopics))
	for _, name := range names {
		offset := max(min(own.of(name), end), topics.RemovedTopics[name])
		if topics.TopicConfigTable[name] == nil {
			offset = max(offset, theirs.of(name))
		}
		if _, known := n.Topics.Get(name); !known && (offset != merged.Default || merged.Incomplete) {
			merged.Topics[name] = offset
		}
	}
	return merged
}
