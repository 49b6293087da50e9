// SPDX-License-Identifier: Apache-2.0

// undelete.go: a failover or promotion undoes a topic deletion that has not reached the new master. A replica that has
// applied it rebuilds the topic's queues before it replicates from that master; otherwise the next failover would lose their
// messages. Deviation: LEDGER.md, topic-removed.

package replication

import (
	"context"
	"maps"
	"slices"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

// restoreUndeletedTopics runs before each HA connection.
func (s *slave) restoreUndeletedTopics(ctx context.Context) error {
	own := maps.Clone(s.Topics.Removed())
	if len(own) == 0 || s.masterAddr() == "" {
		return nil
	}
	req := protocol.NewRequest(protocol.GetAllTopicConfig, &protocol.TopicConfigTableHeader{TopicSeq: new(int32(0)), MaxTopicNum: new(int32(1))})
	req.SetField(protocol.ExtRemovedTopics, "true")
	var master protocol.TopicConfigTable
	if err := s.callJSON(ctx, s.masterAddr(), req, &master); err != nil {
		return unlessUnsupported(err)
	}
	maps.DeleteFunc(own, func(topic string, end int64) bool { return end <= master.RemovedTopics[topic] })
	if len(own) == 0 {
		return nil
	}
	// A missing tombstone alone proves nothing: the master drops those that precede its commit log, and Java has none.
	queues, err := s.masterQueuesBefore(ctx, s.maxOffset())
	for _, topic := range slices.Sorted(maps.Keys(own)) {
		if err == nil && queues[topic] != nil {
			err = s.restoreTopic(ctx, topic, own[topic], master.RemovedTopics[topic])
		}
	}
	return err
}

// restoreTopic restores the queues that have messages before deletedAt on the master. It replaces the tombstone last, so that
// it runs again after a crash.
func (s *slave) restoreTopic(ctx context.Context, topic string, deletedAt, masterDeletedAt int64) error {
	queues, err := s.masterQueuesBefore(ctx, min(deletedAt, s.maxOffset()))
	if err != nil || queues[topic] == nil {
		return err
	}
	var cfg *protocol.TopicConfig // stays nil if the creation has not reached the master either
	req := protocol.NewRequest(protocol.GetTopicConfig, &protocol.GetTopicConfigHeader{Topic: topic})
	if err := unlessUnsupported(s.callJSON(ctx, s.masterAddr(), req, &cfg)); err != nil {
		return err
	}
	s.Log.Warn().Str("topic", topic).Msg("the deletion of a topic has not reached the new master; rebuilding its consume queues from the commit log")
	if err = s.store.RestoreQueues(ctx, topic, queues[topic]); err == nil && cfg != nil {
		err = s.Topics.Put(cfg)
	}
	if err != nil {
		return err
	}
	return s.Topics.Remove(topic, s.store.Marks().Min, masterDeletedAt)
}

// masterQueuesBefore returns the max offsets that the master's queues had at a commit log offset. It returns none if this
// slave has no records before that offset, or if the master is Java or an earlier release.
func (s *slave) masterQueuesBefore(ctx context.Context, phyOffset int64) (ends map[string]map[int32]int64, err error) {
	if phyOffset <= s.store.Marks().Min {
		return nil, nil
	}
	body, err := s.fetchQueueEnds(ctx, phyOffset, phyOffset)
	if len(body) > 0 {
		err = fastjson.Unmarshal(body, &ends)
	}
	return ends, unlessUnsupported(err)
}

func unlessUnsupported(err error) error {
	if isUnsupported(err) {
		return nil
	}
	return err
}
