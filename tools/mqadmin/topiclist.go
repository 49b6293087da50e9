// SPDX-License-Identifier: Apache-2.0

// topiclist.go: lists topics with their consumer groups and clusters: topicList, topicClusterList. Java:
// TopicListSubCommand, TopicClusterSubCommand. Codes: 105, 106, 206, 300.

package mqadmin

import (
	"fmt"
	"maps"
	"slices"

	"rocketd/protocol/message"
)

func topicListCommand() *command {
	return &command{
		name: "topicList", class: "TopicListSubCommand", text: "Fetch all topic list from name server.", run: topicList,
		options: []option{{short: "c", long: "clusterModel", text: "clusterModel"}, namespaceOption},
	}
}

// topicConsumers is one topic in the result of topicList -c.
type topicConsumers struct {
	ClusterName    string   `json:"clusterName"`
	Topic          string   `json:"topic"`
	ConsumerGroups []string `json:"consumerGroups"`
}

func topicList(s *session, o parsedOptions) error {
	if o.has("c") {
		return s.listTopicConsumers(o)
	}
	topics, err := s.selectedTopics(o)
	if err != nil {
		return err
	}
	for _, topic := range topics {
		s.printf("%s\n", topic)
	}
	return s.report(topics)
}

func (s *session) listTopicConsumers(o parsedOptions) error {
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	s.printf("%-20s  %-48s  %-48s\n", "#Cluster Name", "#Topic", "#Consumer Group")
	topics, err := s.selectedTopics(o)
	if err != nil {
		return err
	}
	all := []topicConsumers{}
	for i, topic := range topics {
		if message.IsRetryTopic(topic) || message.IsDLQTopic(topic) {
			continue
		}
		if s.timedOut(func() string { return fmt.Sprintf("topic %d of %d", i+1, len(topics)) }) {
			break
		}
		found := topicConsumers{Topic: topic, ConsumerGroups: []string{}}
		// For a topic without a route, the cluster and group columns stay empty, as in Java.
		if route, err := s.Route(topic); err == nil && len(route.BrokerDatas) > 0 {
			found.ClusterName = clusterOf(info, route.BrokerDatas[0].BrokerName)
			groups, err := s.Readers(route, topic)
			if err == nil {
				found.ConsumerGroups = groups
			}
			s.reportMissing(err)
		}
		for _, group := range found.ConsumerGroups {
			s.printf("%-20s  %-64s  %-64s\n", truncate(found.ClusterName, 20), truncate(topic, 64), truncate(group, 64))
		}
		if len(found.ConsumerGroups) == 0 {
			s.printf("%-20s  %-64s  %-64s\n", truncate(found.ClusterName, 20), truncate(topic, 64), "")
		}
		all = append(all, found)
	}
	return s.report(all)
}

func topicClusterListCommand() *command {
	return &command{
		name: "topicClusterList", class: "TopicClusterSubCommand", text: "Get cluster info for topic.", run: topicClusterList,
		options: []option{{short: "t", long: "topic", arg: true, required: true, text: "topic name"}},
	}
}

func topicClusterList(s *session, o parsedOptions) error {
	info, err := s.Clusters()
	if err != nil {
		return err
	}
	route, err := s.Route(o.text("t"))
	if err != nil {
		return err
	}
	found := []string{}
	for _, cluster := range slices.Sorted(maps.Keys(info.ClusterAddrTable)) {
		if len(route.BrokerDatas) > 0 && slices.Contains(info.ClusterAddrTable[cluster], route.BrokerDatas[0].BrokerName) {
			s.printf("%s\n", cluster)
			found = append(found, cluster)
		}
	}
	return s.report(found)
}
