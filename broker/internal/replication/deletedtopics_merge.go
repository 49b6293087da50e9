// SPDX-License-Identifier: Apache-2.0

// deletedtopics_merge.go: adapts the deletionOffsets before a Broker continues its commit log from another one.

package replication

import (
	"context"
	"maps"
	"slices"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

const deletionOffsetsField = "deletionOffsets" // of EXCHANGE_BROKER_HA_INFO; requests a slave's deletionOffsets

// checkDeletionOffsets runs before each HA connection. Offsets beyond this slave's commit log describe that of an earlier
// master, and could cover a new topic of this one.
func (s *slave) checkDeletionOffsets(ctx context.Context) {
	t := &s.deletions
	t.mu.Lock()
	t.connection, t.recordedAt = t.connection+1, time.Time{}
	if offsets := t.offsets; offsets.StoppedAt != nil || t.unsaved {
		offsets.StoppedAt = nil
		s.saveDeletionOffsets(offsets)
	}
	highest := t.offsets.highest()
	t.mu.Unlock()
	if highest <= s.maxOffset() {
		return
	}
	var master deletionOffsets
	addr := s.masterAddr()
	if addr != "" { // with haMasterAddress it may be unknown
		_, master.Default, _ = s.fetchLogRange(ctx, addr) // 0 after an error, which covers no topic
	}
	merged := s.mergeDeletionOffsets(ctx, addr, master)
	t.mu.Lock()
	defer t.mu.Unlock()
	s.saveDeletionOffsets(merged)
}

// adoptDeletionOffsets runs before a master copies from a slave, which may be down when a killed start is repeated.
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
	r.saveDeletionOffsets(r.mergeDeletionOffsets(ctx, addr, theirs))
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
