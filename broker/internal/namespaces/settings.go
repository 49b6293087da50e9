// SPDX-License-Identifier: Apache-2.0

// settings.go: a declaration gives the stored names the settings of the plain ones, so that running clients keep their queues, their
// order and their retry limits.

package namespaces

import (
	"maps"
	"slices"

	"rocketd/internal/model/attribute"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// copySettings creates the missing stored names of the topics and groups that a namespace uses, and returns them. It must precede the
// marker, after which clients auto-create them with defaults. A group exists before its topics, so it is owed their first messages.
func (r *Registry) copySettings(ns string, dryRun bool) (topicNames, groupNames []string, err error) {
	var topics []*protocol.TopicConfig
	var groups []*protocol.GroupConfig
	for _, res := range r.namesOf(ns) { // a client gets its own error for a stored name that is too long
		stored := namespace.Qualify(ns, res.name)
		if res.kind == protocol.ResourceTopic {
			plain, used := r.deps.Topics.Get(res.name)
			if _, exists := r.deps.Topics.Get(stored); used && !exists && message.ValidTopic(stored) == nil {
				topic := *plain
				topic.TopicName = stored
				topics, topicNames = append(topics, &topic), append(topicNames, stored)
			}
			continue
		}
		plain, used := r.deps.Groups.Get(res.name)
		if _, exists := r.deps.Groups.Get(stored); used && !exists && message.ValidGroup(stored) == nil {
			groups, groupNames = append(groups, storedGroup(ns, *plain)), append(groupNames, stored)
		}
	}
	if dryRun || len(topics)+len(groups) == 0 {
		return topicNames, groupNames, nil
	}
	for _, group := range groupNames { // before the groups, because a retry skips those that exist
		if err := r.copyTopicSettings(ns, group); err != nil {
			return nil, nil, err
		}
	}
	if err := r.deps.CreateGroups(groups); err != nil {
		return nil, nil, err
	}
	return topicNames, groupNames, r.deps.CreateTopics(topics)
}

// storedGroup translates the names in the settings of a group.
func storedGroup(ns string, group protocol.GroupConfig) *protocol.GroupConfig {
	group.GroupName, group.Attributes = namespace.Qualify(ns, group.GroupName), maps.Clone(group.Attributes)
	for _, key := range [...]string{attribute.ConsumeTopics, "lite.bind.topic"} {
		topics := attribute.SplitTopics(group.Attributes[key])
		for i, topic := range topics {
			topics[i] = namespace.Qualify(ns, topic)
		}
		if len(topics) > 0 {
			group.Attributes[key] = attribute.JoinTopics(topics)
		}
	}
	group.SubscriptionDataSet = slices.Clone(group.SubscriptionDataSet)
	for i, sub := range group.SubscriptionDataSet {
		group.SubscriptionDataSet[i].Topic = namespace.Qualify(ns, sub.Topic)
	}
	return &group
}

// copyTopicSettings copies what is set for a group per topic: its request modes, and the topics that it must not read.
func (r *Registry) copyTopicSettings(ns, stored string) error {
	plain := namespace.Strip(ns, stored)
	for topic, bits := range r.deps.Groups.ForbiddenTable()[plain] {
		if err := r.deps.Groups.Forbid(stored, namespace.Qualify(ns, topic), bits, true); err != nil {
			return err
		}
	}
	modes := r.deps.Modes()
	for _, mode := range modes.OfGroup(plain) {
		mode.ConsumerGroup, mode.Topic = stored, namespace.Qualify(ns, mode.Topic)
		if _, exists := modes.Get(mode.Topic, stored); exists {
			continue
		}
		if err := modes.Put(&mode); err != nil {
			return err
		}
	}
	return nil
}
