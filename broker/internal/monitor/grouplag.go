// SPDX-License-Identifier: Apache-2.0

// grouplag.go: rocketd_group_lag_messages, the series for autoscalers. It is above 0 while a group needs a consumer, and a consumer
// that runs brings it to 0. Java has no equivalent.

package monitor

import (
	"slices"

	"rocketd/internal/base/metrics"
	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store/metadata"
)

var groupLag = lagMetrics.Row("rocketd_group_lag_messages",
	"Messages that the group has yet to consume in all its topics, with in-flight messages and due retries, and without those that its "+
		"filters reject. Only the master exports it.", "consumer_group")

// wants reports whether a group's consumers read a topic in which it has offsets, or will when they start.
func (r *lagScrape) wants(group *protocol.GroupConfig, topic string) bool {
	return !r.Last.get(group.GroupName, topic).Omitted || slices.Contains(attribute.SplitTopics(group.Attributes[attribute.ConsumeTopics]), topic)
}

// owedFrom returns the offset from which a queue counts for its group. No consumer can reduce the lag of an unreadable queue. A queue
// in which a started group has no offset counts from its first message, as in mqadmin consumerProgress and for retention.
func (r *lagScrape) owedFrom(topic *protocol.TopicConfig, p *metadata.Progress, id int32, first, end int64) int64 {
	committed, ok := p.Committed[id]
	switch {
	case id >= topic.ReadQueueNums:
		return end
	case ok:
		return min(max(committed, first), end)
	case message.IsRetryTopic(p.Topic) || (len(p.Committed) > 0 && !r.Broadcasts.IsBroadcasting(p.Group)):
		return first
	}
	return end
}

// sendGroupLags must follow the sums of all topics.
func (r *lagScrape) sendGroupLags(s *metrics.Scrape) {
	if !r.ServesConsumers() {
		return
	}
	lags := map[string]int64{}
	for _, sum := range r.sums {
		lags[sum.group] += sum.owed * metrics.OneIf(sum.wanted)
	}
	for group, lag := range lags {
		if !isSystemGroup(group) {
			s.Send(groupLag, lag+r.dueRetries(group), group)
		}
	}
}

// dueRetries returns the backlog in the retry topic of a group's push consumers, which has no series of its own.
func (r *lagScrape) dueRetries(group string) (messages int64) {
	name := message.RetryTopic(group)
	topic, ok := r.Topics.Get(name)
	if !ok || r.Unsubscribed(group, name) || r.Last.get(group, name).Omitted || r.Broadcasts.IsBroadcasting(group) {
		return 0
	}
	p := &metadata.Progress{Topic: name, Group: group, Committed: r.Offsets.QueryAll(group, name)}
	for _, id := range r.store.Queues(name) {
		first, end, _ := r.store.QueueRange(name, id)
		messages += end - r.owedFrom(topic, p, id, first, end)
	}
	return messages
}
