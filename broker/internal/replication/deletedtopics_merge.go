// SPDX-License-Identifier: Apache-2.0

// deletedtopics_merge.go: adapts the deletionOffsets before a Broker continues its commit log from another one.

package replication

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"rocketd/broker/ha"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/run"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	deletionOffsetsField  = "deletionOffsets" // of EXCHANGE_BROKER_HA_INFO; requests a slave's deletionOffsets
	peerTopicsRetryPeriod = 10 * time.Second  // after this, messages are copied without the peerTopics
)

// peerTopics is what another Broker knows about deleted topics. The zero value makes no topic count as deleted.
type peerTopics struct {
	offsets deletionOffsets // they hold only together with the table
	table   protocol.TopicConfigTable
}

// checkDeletionOffsets runs before each HA connection. Offsets beyond this slave's commit log describe that of an earlier
// master, and could cover a new topic of this one.
func (s *slave) checkDeletionOffsets(ctx context.Context) error {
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
		return nil
	}
	master, err := s.fetchPeerTopics(ctx, s.masterAddr(), s.fetchMasterDeletionOffsets)
	if err != nil {
		return err
	}
	merged := s.mergeDeletionOffsets(master, s.maxOffset())
	t.mu.Lock()
	defer t.mu.Unlock()
	s.saveDeletionOffsets(merged)
	return nil
}

// adoptDeletionOffsets runs before a master copies from a slave, which may be down when a killed start is repeated.
func (r staticMaster) adoptDeletionOffsets(ctx context.Context, addr string) error {
	source, err := r.fetchPeerTopics(ctx, addr, r.fetchSlaveDeletionOffsets)
	if err != nil {
		return err
	}
	limit := int64(math.MaxInt64) // a lagging slave may have synced a deletion that the other one has not
	if source.offsets.Default > r.deletionOffsets().highest() {
		limit = r.maxOffset() // the other one has synced later, possibly after the old master had lost and reused offsets
	}
	r.saveDeletionOffsets(r.mergeDeletionOffsets(source, limit))
	return nil
}

type deletionOffsetsFetcher func(ctx context.Context, addr string) (deletionOffsets, error)

// fetchMasterDeletionOffsets returns the master's max offset, because a master has all topics that are not deleted.
func (n *node) fetchMasterDeletionOffsets(ctx context.Context, addr string) (deletionOffsets, error) {
	_, end, err := n.fetchLogRange(ctx, addr)
	return deletionOffsets{Default: end}, err
}

func (n *node) fetchSlaveDeletionOffsets(ctx context.Context, addr string) (deletionOffsets, error) {
	req := request(protocol.ExchangeBrokerHAInfo)
	req.SetField(deletionOffsetsField, "1")
	body, err := n.call(ctx, addr, req)
	if len(body) == 0 { // Java or an earlier release
		return deletionOffsets{Incomplete: true}, unlessUnsupported(err)
	}
	var offsets deletionOffsets
	err = fastjson.Unmarshal(body, &offsets)
	return offsets, err
}

// fetchPeerTopics fails only if the Broker at addr is unreachable. If that Broker keeps failing these requests, the result is
// partial or empty, because copying its messages is more important.
func (n *node) fetchPeerTopics(ctx context.Context, addr string, fetchOffsets deletionOffsetsFetcher) (peerTopics, error) {
	if addr == "" { // with haMasterAddress it may be unknown
		return peerTopics{}, nil
	}
	for began := n.Clock.Now(); ; run.Sleep(ctx, n.Clock, recoveryRetryInterval) {
		peer, err := n.fetchPeerTopicsOnce(ctx, addr, fetchOffsets)
		if err == nil {
			return peer, nil
		}
		if _, _, probeErr := n.fetchLogRange(ctx, addr); errors.Is(probeErr, ha.ErrAway) {
			return peerTopics{}, probeErr
		}
		if isFinal := rpc.Rejected(err) && !isTransient(err); isFinal || n.Clock.Since(began) >= peerTopicsRetryPeriod {
			n.Log.Warn().Err(err).Str("broker", addr).
				Msg("failed to fetch another Broker's topics; its messages are copied anyway, and a promotion may recreate deleted topics")
			return peer, nil
		}
	}
}

// fetchPeerTopicsOnce returns a usable result even with an error.
func (n *node) fetchPeerTopicsOnce(ctx context.Context, addr string, fetchOffsets deletionOffsetsFetcher) (peerTopics, error) {
	offsets, offsetsErr := fetchOffsets(ctx, addr)
	var peer peerTopics
	if err := n.callJSON(ctx, addr, tableRequest(protocol.GetAllTopicConfig), &peer.table); err != nil {
		return peerTopics{}, err
	}
	if offsetsErr == nil {
		peer.offsets = offsets
	}
	return peer, offsetsErr
}

// mergeDeletionOffsets returns the offsets for a commit log that is continued from peer. This Broker's own offsets hold up to limit.
func (n *node) mergeDeletionOffsets(peer peerTopics, limit int64) deletionOffsets {
	own, theirs, topics := n.deletionOffsets(), peer.offsets, peer.table
	merged := deletionOffsets{Default: max(min(own.Default, limit), theirs.Default), Topics: map[string]int64{}, Incomplete: theirs.Incomplete}
	names := slices.Collect(maps.Keys(n.missingTopics()))
	names = slices.AppendSeq(names, maps.Keys(own.Topics))
	names = slices.AppendSeq(names, maps.Keys(theirs.Topics))
	names = slices.AppendSeq(names, maps.Keys(topics.TopicConfigTable))
	names = slices.AppendSeq(names, maps.Keys(topics.RemovedTopics))
	for _, name := range names {
		offset := max(min(own.of(name), limit), topics.RemovedTopics[name])
		if topics.TopicConfigTable[name] == nil {
			offset = max(offset, theirs.of(name))
		}
		if _, known := n.Topics.Get(name); !known && (offset != merged.Default || merged.Incomplete) {
			merged.Topics[name] = offset
		}
	}
	return merged
}
