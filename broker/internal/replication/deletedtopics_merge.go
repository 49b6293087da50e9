// SPDX-License-Identifier: Apache-2.0

// deletedtopics_merge.go: adapts the deletionOffsets before a Broker continues its commit log from another one.

package replication

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/run"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	deletionOffsetsField  = "deletionOffsets" // of EXCHANGE_BROKER_HA_INFO; requests a slave's deletionOffsets
	peerTopicsRetryPeriod = 10 * time.Second  // this long after the first failure, messages are copied anyway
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
	if t.unsaved {
		s.saveDeletionOffsets(t.offsets)
	}
	highest := t.offsets.highest()
	t.mu.Unlock()
	if highest <= s.maxOffset() {
		return nil
	}
	addr := s.masterAddr()
	master, err := s.fetchPeerTopics(ctx, addr, s.fetchMasterDeletionOffsets)
	merged := s.mergeDeletionOffsets(master, s.maxOffset())
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() != nil || s.shouldRetryPeerTopics(addr, err, &t.failingSince) {
		return cmp.Or(ctx.Err(), err) // the next attempt verifies the master again
	}
	s.saveDeletionOffsets(merged)
	return nil
}

// adoptDeletionOffsets saves the offsets before a master copies from a slave, because that may be down when a killed start is
// repeated. It fails only if ctx is done.
func (r staticMaster) adoptDeletionOffsets(ctx context.Context, addr string) error {
	var failingSince time.Time
	source, err := r.fetchPeerTopics(ctx, addr, r.fetchSlaveDeletionOffsets)
	for ctx.Err() == nil && r.shouldRetryPeerTopics(addr, err, &failingSince) {
		run.Sleep(ctx, r.Clock, recoveryRetryInterval)
		source, err = r.fetchPeerTopics(ctx, addr, r.fetchSlaveDeletionOffsets)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	limit := r.maxOffset() // the old master may have lost messages and reused their offsets
	own, theirs := r.deletionOffsets(), source.offsets
	// A slave whose master has tombstones has followed a successor of the Java master.
	syncedLater := theirs.Default > own.highest() || (err == nil && !theirs.Incomplete && !theirs.NoTombstones)
	if own.NoTombstones && !syncedLater {
		limit = math.MaxInt64 // only these offsets record a deletion that the other slave has not synced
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
	if len(body) == 0 { // Java
		return deletionOffsets{Incomplete: true}, unlessUnsupported(err)
	}
	var offsets deletionOffsets
	err = fastjson.Unmarshal(body, &offsets)
	return offsets, err
}

// shouldRetryPeerTopics reports whether a caller should repeat fetchPeerTopics after err, or copy the messages with its result.
// failingSince is the time of the first failure in a row; it belongs to the caller.
func (n *node) shouldRetryPeerTopics(addr string, err error, failingSince *time.Time) bool {
	if err != nil && failingSince.IsZero() {
		*failingSince = n.Clock.Now()
	}
	isFinal := rpc.Rejected(err) && !isTransient(err)
	if err != nil && !isFinal && n.Clock.Since(*failingSince) < peerTopicsRetryPeriod {
		return true
	}
	*failingSince = time.Time{}
	if err != nil {
		n.Log.Warn().Err(err).Str("broker", addr).
			Msg("failed to fetch another Broker's topics or deletion offsets; its messages are copied anyway, and a promotion may recreate deleted topics")
	}
	return false
}

// fetchPeerTopics returns a usable result even with an error.
func (n *node) fetchPeerTopics(ctx context.Context, addr string, fetchOffsets deletionOffsetsFetcher) (peerTopics, error) {
	if addr == "" { // with haMasterAddress it may be unknown
		return peerTopics{}, nil
	}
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
	merged := deletionOffsets{
		Default:      max(min(own.Default, limit), theirs.Default),
		Topics:       map[string]int64{},
		Incomplete:   theirs.Incomplete,
		NoTombstones: own.NoTombstones,
	}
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
