// SPDX-License-Identifier: Apache-2.0

// backlog.go: the default retention of unconsumed messages, and the construction of the Broker's backlog.Service.

package broker

import (
	"strings"

	"rocketd/broker/internal/backlog"
	"rocketd/broker/internal/offsetreset"
	"rocketd/broker/internal/pop"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

const (
	// keepsBacklog is the archiveUnconsumedTime that keeps the backlog for backlogHours, as far as the disk allows.
	keepsBacklog = -1
	backlogHours = 30 * 24
)

// KeySet implements settings.Tracker.
func (c *Config) KeySet(key string) {
	switch key {
	case "fileReservedTime":
		c.setsReservedTime = c.FileReservedTime == store.DefaultConfig().FileReservedTime // any other value shows it
	case "archiveUnconsumedTime":
		c.setsUnconsumedTime = c.ArchiveUnconsumedTime == keepsBacklog
	}
}

// applyReservedTime makes a fileReservedTime that the user has set apply to unconsumed messages too, as in Apache RocketMQ.
func (c *Config) applyReservedTime() {
	isSet := c.setsReservedTime || c.FileReservedTime != store.DefaultConfig().FileReservedTime
	if isSet && c.ArchiveUnconsumedTime == keepsBacklog && !c.setsUnconsumedTime {
		c.ArchiveUnconsumedTime = 0
	}
}

// newBacklog leaves the Archive of the result to the caller.
func newBacklog(b *Broker) *backlog.Service {
	return backlog.New(backlog.Deps{
		Clock: b.clock, Log: b.log, Store: b.Store, Topics: b.topics, Groups: b.groups, Offsets: b.offsets,
		Pops: func() *pop.Service { return b.pops.Service }, IsSystemTopic: b.keptWithoutTopic,
		WaitingBefore: func(end int64) string { return describeWaiting(b, end) }, MoveWaiting: func() { moveWaiting(b) },
		IsIgnored: func(group string) bool {
			if name, ok := strings.CutSuffix(group, offsetreset.BroadcastSuffix); ok { // nothing removes these when a group stops broadcasting
				members, connected := b.clients.Consumers.Group(name)
				return connected && members.MessageModel() == protocol.Clustering
			}
			return message.IsSystemGroup(group) || group == consoleGroup || b.positions.IsBroadcasting(group)
		},
		Subscribes: func(group, topic string) bool {
			members, subscribes := b.clients.Consumers.Group(group)
			if subscribes {
				_, subscribes = members.Subscription(topic)
			}
			return subscribes
		},
		Interest: func(group, topic string) (bool, bool) { return b.subscriptions.Interest(group, topic) },
		IsMaster: func() bool { return b.replication.AcceptsWrites() },
		PullFilter: func(group, topic string) func(int64) bool {
			if members, ok := b.clients.Consumers.Group(group); !ok || members.ConsumeType() != protocol.ConsumeActively {
				return nil
			}
			return b.subscriptions.MayMatch(group, topic)
		},
		GroupsKnownTo: func() int64 { return b.replication.GroupsKnownTo() },
		CopiedTo:      func() int64 { return b.replication.CopiedTo() },
		MasterOffset: func(group, topic string, queueID int32) (int64, bool) {
			return b.replication.UnappliedOffset(group, topic, queueID)
		},
	})
}

// Backlogs returns the backlogs that a filling disk keeps, the largest first. It may be called from Ready until Run returns.
func (b *Broker) Backlogs() []diagnostics.Backlog { return b.archive.Largest() }
