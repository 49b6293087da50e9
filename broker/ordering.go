// SPDX-License-Identifier: Apache-2.0

// ordering.go: connects internal/ordering to sends, pulls and topic updates.

package broker

import (
	"fmt"
	"math"
	"slices"

	"rocketd/broker/internal/ordering"
	"rocketd/broker/internal/replication"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

func newOrdering(b *Broker, cfg *Config) *ordering.Service {
	return ordering.New(ordering.Deps{
		BrokerName: cfg.BrokerName, Store: b.Store, Topics: b.topics, Offsets: b.offsets, Parked: b.parked, Cluster: b.cluster,
		Clock: b.clock, Log: b.log, Random: b.rand.Int32N,
		Writable: func() bool {
			return b.cfg.Load().BrokerPermission&protocol.PermWrite != 0 && b.drain.State() == diagnostics.NotDraining
		},
		CheckMaster: b.checkMaster, Publish: b.replication.PublishLeases,
		CheckProgress: func() error { return b.replication.CheckReadable() },
		OrderedGroups: func(topic string) []string {
			return slices.DeleteFunc(b.positions.Groups(topic), func(name string) bool {
				group, known := b.groups.Get(name)
				locks := func(queueID int32) bool { return b.clients.Locks.WasLocked(name, topic, queueID) }
				return (!known || !group.ConsumeMessageOrderly) && !slices.ContainsFunc(b.store.Queues(topic), locks)
			})
		},
	})
}

func orderingFeature(s *ordering.Service) replication.Feature {
	return replication.Feature{
		Name: "placements", Master: s.Run, Acting: s.RunWaits, Following: s.RunWaits, Local: true, Forget: s.Forget,
		Leases: &replication.Leases{Snapshot: s.Snapshot, Apply: s.Apply, Durable: true},
	}
}

// pullLimit returns the offset at which a pull must stop. Only an orderly push consumer has one: its group reads all queues and
// commits its offsets, so it reaches every fence.
func pullLimit(b *Broker, h *protocol.PullHeader) int64 {
	if h.SysFlag&protocol.PullFlagSuspend == 0 || !b.ordering.Knows(h.Topic) || !b.clients.Locks.WasLocked(h.ConsumerGroup, h.Topic, h.QueueID) {
		return math.MaxInt64
	}
	return b.ordering.ReadLimit(h.ConsumerGroup, h.Topic, h.QueueID, h.QueueOffset)
}

// isFenced reports whether messages wait behind the limit of a read, so that no new message can end its wait.
func isFenced(offset, limit, maxOffset int64) bool { return limit <= offset && offset < maxOffset }

// keepOrderedQueuesReadable raises the readQueueNums of an update that would strand message groups, and returns a remark if it does.
func keepOrderedQueuesReadable(b *Broker, old, next *protocol.TopicConfig) (remark string) {
	placed, ok := b.ordering.PlacedQueues(next.TopicName)
	if !ok || next.ReadQueueNums >= old.ReadQueueNums {
		return ""
	}
	_, unconsumed := b.unconsumedInRemovedQueues(next)
	needed := min(max(placed, unconsumed), old.ReadQueueNums)
	if needed <= next.ReadQueueNums {
		return ""
	}
	remark = fmt.Sprintf("the topic %s keeps %d read queues instead of %d, so that no message group loses messages: "+
		"repeat the command when all consumer groups have consumed the queues that are no longer written", next.TopicName, needed, next.ReadQueueNums)
	next.ReadQueueNums = needed
	return remark
}
