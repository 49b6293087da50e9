// SPDX-License-Identifier: Apache-2.0

// recreate.go: removes the consume queues and consumer offsets of deleted topics.

package broker

// removeQueues deletes a topic's queues and all consumer offsets for them.
func (b *Broker) removeQueues(topic string) error {
	if b.isLightQueue(topic) {
		return b.store.DeleteTopic(topic)
	}
	if err := b.deleteLiteTopics(topic); err != nil {
		return err
	}
	b.positions.TopicDeleted(topic, b.store.Queues(topic))
	b.pops.ForgetIf(func(_, popped string) bool { return popped == topic })
	b.lite.ForgetIf(func(_, parent string) bool { return parent == topic })
	return b.store.DeleteTopicQueues(topic, func(logEnd int64) error {
		return b.topics.Remove(topic, b.store.Marks().Min, logEnd)
	})
}

// resetQueueOffsets resets all consumer groups of a queue to offset 0.
func (b *Broker) resetQueueOffsets(topic string, queueID int32) {
	for _, group := range b.offsets.GroupsOf(topic) {
		if _, ok := b.offsets.Query(group, topic, queueID); ok {
			b.offsets.AssignReset(group, topic, queueID, 0)
		}
	}
}
