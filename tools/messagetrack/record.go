// SPDX-License-Identifier: Apache-2.0

// record.go: what the properties of a stored record say about the message that it is a copy of.

package messagetrack

import (
	"cmp"
	"fmt"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// holdingTopics are the system topics that hold messages before they are stored in their own topic.
var holdingTopics = []string{message.HalfTopic, message.TransCheckMaxTimeTopic, message.ScheduleTopic, message.TimerTopic}

func property(m *adminclient.Message, name string) string {
	value, _ := m.Property(name)
	return value
}

// RealTopic returns the destination topic of a message, also while a system topic holds it for later delivery.
func RealTopic(m *adminclient.Message) string {
	if topic, ok := m.Property(message.PropRealTopic); ok && message.IsSystemTopic(m.Topic) {
		return topic
	}
	return m.Topic
}

// OriginTopic returns the topic to which the producer sent a message that is now a retry or a dead letter of a group.
func OriginTopic(m *adminclient.Message, group string) string {
	topic := cmp.Or(property(m, message.PropRetryTopic), m.Topic)
	return strings.TrimPrefix(strings.TrimPrefix(topic, message.PopRetryTopic("", group)), message.PopRetryTopicV2("", group))
}

// groupTopics returns the topics in which a group's retries and dead letters of a topic are stored.
func groupTopics(group, topic string) []string {
	return []string{message.RetryTopic(group), message.PopRetryTopic(topic, group), message.PopRetryTopicV2(topic, group), message.DLQTopic(group)}
}

// SlotMs returns the start of the timer slot in which a scheduled message is delivered.
func SlotMs(m *adminclient.Message) int64 { return number(property(m, message.PropTimerOutMs)) }

// TimerDueMs returns the delivery time that the producer of a scheduled message has set, or else the start of its slot.
func TimerDueMs(m *adminclient.Message) int64 {
	return max(SlotMs(m), number(property(m, message.PropTimerDeliverMs)))
}

// dueMs returns the delivery time of a delayed or scheduled record, or 0 if its delay level is not configured.
func (t *Tracer) dueMs(m *adminclient.Message) int64 {
	if m.Topic == message.TimerTopic {
		return TimerDueMs(m)
	}
	if levels := strings.Fields(t.Cluster.Serving(m.Holder.Name).Config["messageDelayLevel"]); m.QueueID >= 0 && int(m.QueueID) < len(levels) {
		return m.StoreTimestampMs + diagnostics.DelayOfLevel(levels[m.QueueID]).Milliseconds()
	}
	return 0
}

func isRecall(m *adminclient.Message) bool { return property(m, message.PropTimerDelUniqKey) != "" }

// QueueOf returns the queue in which a record is stored.
func QueueOf(m *adminclient.Message) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: m.Topic, BrokerName: m.Holder.Name, QueueID: m.QueueID}
}

// Position names the queue and offset of a record.
func Position(m *adminclient.Message) i18n.Phrase {
	return i18n.T("{1} at {2}", fmt.Sprintf("%s/%d", m.Holder.Name, m.QueueID), m.QueueOffset)
}

func same(a, b *adminclient.Message) bool {
	return a.Holder.Name == b.Holder.Name && a.PhyOffset == b.PhyOffset
}
