// SPDX-License-Identifier: Apache-2.0

// missingtopics.go: a slave can get a new topic's messages before its configuration, so a new master creates the topics that it
// has only messages of, unless they were deleted (deletedtopics.go). Deviation: LEDGER.md, ha-missing-topics.

package replication

import (
	"maps"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

const maxLoggedTopics = 10

// missingTopic describes the messages of a topic that has no configuration.
type missingTopic struct {
	queues     int32
	lastOffset int64 // in the commit log
	lastMs     int64
}

// missingTopics returns the topics that have no configuration, but a message that no tombstone covers.
func (n *node) missingTopics() map[string]missingTopic {
	topics := map[string]missingTopic{}
	for _, name := range n.store.Topics() {
		if _, known := n.Topics.Get(name); known || strings.HasPrefix(name, message.LMQPrefix) || strings.HasPrefix(name, message.SystemTopicPrefix) {
			continue
		}
		var topic missingTopic
		for _, id := range n.store.Queues(name) {
			_, end, _ := n.store.QueueRangeWithUnconfirmed(name, id)
			if offset, _, _, ok := n.store.TagsCodeAt(name, id, end-1); ok && offset >= 0 {
				ms, _ := n.store.StoreTime(name, id, end-1)
				topic = missingTopic{max(topic.queues, id+1), max(topic.lastOffset, offset), max(topic.lastMs, ms)}
			}
		}
		if tombstone, _ := n.Topics.Tombstone(name); topic.queues > 0 && topic.lastOffset >= tombstone {
			topics[name] = topic
		}
	}
	return topics
}

func (n *node) createMissingTopics() error {
	topics, offsets := n.missingTopics(), n.deletionOffsets()
	var configs []*protocol.TopicConfig
	var deleted []string
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		topic := topics[name]
		if topic.lastOffset < offsets.of(name) && !n.IsSystemTopic(name) { // Java 4 lists only some system topics
			deleted = append(deleted, name)
			continue
		}
		configs = append(configs, protocol.NewTopicConfig(name, topic.queues, topic.queues, protocol.PermRead|protocol.PermWrite))
		n.Log.Warn().Str("topic", name).Int32("queues", topic.queues).
			Msg("a topic has messages but no configuration after a failover or crash; recreating the topic with default settings")
	}
	if len(deleted) > 0 {
		n.Log.Info().Int("count", len(deleted)).Strs("topics", deleted[:min(len(deleted), maxLoggedTopics)]).
			Msg("topics with messages but no configuration count as deleted; create such a topic to read its messages")
	}
	return n.Topics.PutAll(configs)
}
