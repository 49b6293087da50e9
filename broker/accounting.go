// SPDX-License-Identifier: Apache-2.0

// accounting.go: connects internal/accounting, which records what becomes of each group's messages, to the Broker.

package broker

import (
	"rocketd/broker/internal/accounting"
	"rocketd/broker/internal/accounting/consumption"
	"rocketd/broker/internal/clients"
	"rocketd/broker/internal/pop"
	"rocketd/protocol"
	"rocketd/remoting"
)

func (b *Broker) connectAccounting(cfg *Config) {
	b.accounting.Connect(accounting.Sources{
		BrokerName: cfg.BrokerName, MaxQueues: maxTopicQueues, Topics: b.topics, Groups: b.groups, Offsets: b.offsets, Stats: b.stats,
		Consumers: b.clients.Consumers, Locks: b.clients.Locks, Role: b.replication, Positions: b.positions, Lite: b.lite, Lag: b.monitor,
		IsSystemTopic: b.isSystemTopic, IsLightQueue: b.isLightQueue, Rewound: b.subscriptions.Rewind,
		Expires: b.expiresWithoutDeletion(), ExpiredWhileDown: b.expiredWhileDown(), RangesKnown: b.archive.Known,
		SlaveRead: func() bool { return b.cfg.Load().SlaveReadEnable },
		Popped: func(q pop.Queue) (inflight, orderedEnd int64) {
			popped := b.pops.Outstanding(q)
			return popped.Inflight, popped.OrderedEnd
		},
		KeyWindow: b.pops.KeyWindow,
		FirstUnacked: func(q pop.Queue) (consumption.Popped, bool) {
			first, ok := b.pops.FirstUnacked(q)
			return consumption.Popped(first), ok
		},
	}, b.newHistory(b.clock))
}

// recordPull sets the group's pull offset, and accounts for the read.
func (b *Broker) recordPull(c *remoting.Call, h *protocol.PullHeader, batch pulledBatch, match messageFilter, first, broadcasts bool) {
	if b.isMissingLightQueue(h.Topic) {
		return
	}
	previous := b.offsets.SwapPull(h.ConsumerGroup, h.Topic, h.QueueID, batch.NextOffset)
	b.accounting.Pulled(c, h, accounting.Pull{
		Batch: batch.Batch, Previous: previous, Dropped: batch.dropped, Moved: batch.moved,
		HasFilter: match.tags != nil || match.record != nil || batch.foreign, First: first, Broadcasts: broadcasts,
	})
}

// recordBroadcastPull records a broadcasting consumer's offset, and reports the messages that it skips.
func (b *Broker) recordBroadcastPull(c *remoting.Call, by clients.Broadcaster, h *protocol.PullHeader, code int32, batch pulledBatch) {
	skipped, jumped, first := b.positions.Pulled(by, h, code, batch.NextOffset)
	why := accounting.AfterPredecessor
	if first && b.positions.StartsAtQueried(c.PeerID(), h) {
		skipped, why = h.QueueOffset-batch.MinOffset, accounting.WithoutOffset
	} else if jumped > 0 && b.positions.StartsAtQueried(c.PeerID(), h) {
		skipped, why = jumped, accounting.AfterLostOffset
	}
	if skipped > 0 {
		b.accounting.BroadcastSkipped(by.ClientID, h, skipped, why)
	}
}
