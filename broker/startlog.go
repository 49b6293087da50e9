// SPDX-License-Identifier: Apache-2.0

// startlog.go: connects the start offsets of internal/position to the commit log.

package broker

import (
	"rocketd/broker/internal/offsetreset"
	"rocketd/broker/internal/pop"
	"rocketd/protocol/message"
)

// startLog implements offsetreset.StartLog.
type startLog struct{ b *Broker }

// Append only logs a failure, because consumers must be able to start while the disk is full.
func (l startLog) Append(body []byte) {
	b := l.b
	if !b.replication.LogMayOvertakeMetadata() || b.replication.CheckWritable() != nil {
		return
	}
	m := &message.Message{Topic: offsetreset.StartTopic, BornTimestampMs: b.nowMs(), BornHost: b.storeHost, StoreHost: b.storeHost, Body: body}
	if _, err := b.store.PutCopy(m); err != nil {
		b.log.Warn().Err(err).Msg("failed to write the start offsets of a new consumer group to the commit log; slaves get them only with the metadata")
	}
}

func (l startLog) Message(phyOffset int64) (*message.Message, error) {
	return l.b.store.Message(phyOffset)
}

func (l startLog) DeletedAt(group, topic string) int64 {
	ofGroup, _ := l.b.topics.Tombstone(pop.GroupTombstone(group))
	ofTopic, _ := l.b.topics.Tombstone(topic)
	return max(ofGroup, ofTopic)
}
