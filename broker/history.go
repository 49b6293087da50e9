// SPDX-License-Identifier: Apache-2.0

// history.go: connects internal/accounting/history, which records the values of the console's charts, to the Broker.

package broker

import (
	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/accounting"
	"rocketd/broker/internal/accounting/history"
	"rocketd/broker/internal/pop"
	"rocketd/broker/internal/stats"
	"rocketd/protocol/message"
)

func (b *Broker) newHistory(clock clockwork.Clock) *history.Recorder {
	return history.New(history.Deps{
		Clock: clock, Increases: b.stats.EachIncrease, Positions: b.monitor.EachPosition, Consumers: b.monitor.DescribeConsumers,
		IsMaster: b.replication.AcceptsWrites, OriginalTopic: pop.OriginalTopic,
		DiskUsed: func() (float64, error) {
			usage, err := b.store.DiskUsage(b.monitor.CommitLogDir)
			return usage.UsedRatio(), err
		},
		IsTopic: func(name string) bool {
			_, exists := b.topics.Get(name)
			return exists && !b.isSystemTopic(name) && !message.IsRetryTopic(name) && !message.IsDLQTopic(name) && name != b.cfg.Load().MsgTraceTopicName
		},
		IsGroup: func(name string) bool {
			_, exists := b.groups.Get(name)
			return exists && !message.IsSystemGroup(name) && name != consoleGroup
		},
	})
}

const consoleGroup = accounting.ConsoleGroup

// countSend counts a producer's stored messages; m is the first of them. The Broker statistics count a delayed or half
// message under its system topic, as in Java. The console's charts count it under its real topic.
func (b *Broker) countSend(m *message.Message, kind stats.Kind, messages, bytes int64) {
	b.stats.Put(m.Topic, kind, messages, bytes)
	if kind == stats.Normal || kind == stats.Internal {
		return
	}
	if m.Topic == message.HalfTopic || m.Topic == message.TimerTopic || m.Topic == message.ScheduleTopic {
		topic, _ := m.Property(message.PropRealTopic)
		b.accounting.History.CountProduced(topic, messages)
	} else if kind != stats.FIFO {
		b.accounting.History.CountProduced(m.Topic, messages)
	}
}
