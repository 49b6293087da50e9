// SPDX-License-Identifier: Apache-2.0

// start.go: start offsets. A push consumer without an offset requests the end of the queue and starts there, so it
// would miss the messages that arrived between its subscription and that request. The Broker therefore records the end
// at subscription time: per group in clustering mode, and per connection for broadcast consumers. A group may be owed earlier
// messages (creation.go).
// Deviation: Java records nothing.

package offsetreset

import (
	"rocketd/internal/model/attribute"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Subscribe records the start offsets of the consumers in a heartbeat. It may wait for the disk and for slaves.
func (t *Tracker) Subscribe(peerID uint64, consumers []protocol.ConsumerData) {
	t.noteFirstSubscriptions(consumers)
	var atEnd subscription // any of those that start at the end of a queue; one save covers all
	for _, data := range consumers {
		if data.ConsumeType != protocol.ConsumePassively {
			t.subscribePull(peerID, &data)
			continue
		}
		group, joined := t.deps.Consumers.Group(data.GroupName)
		broadcast := data.MessageModel == protocol.Broadcasting
		for i := range data.SubscriptionDataSet {
			name := data.SubscriptionDataSet[i].Topic
			if broadcast && joined && len(name) <= maxNameBytes {
				if client := group.ClientID(peerID); client != "" {
					t.clients.add(name, readerName(data.GroupName, client), t.deps.Clock.Now().UnixMilli())
				}
			}
			topic, ok := t.deps.Topics.Get(name)
			if !ok || !startsAtEnd(data.ConsumeFromWhere, name) {
				continue
			}
			if joined && !broadcast && !t.deps.IsMaster() && !t.hasOffset(data.GroupName, name, 0) { // the master may have chosen earlier
				t.adoptLoggedStarts(data.GroupName)
			}
			for queueID := range topic.ReadQueueNums {
				if broadcast {
					t.starts.add(peerQueue{peerID, name, queueID}, t.queueEnd(name, queueID), t.deps.Clock.Now())
				} else if joined && data.MessageModel == protocol.Clustering && t.begin(data.GroupName, name, queueID) {
					atEnd = subscription{data.GroupName, name}
				}
			}
		}
	}
	_ = t.SaveStarts(atEnd.group, atEnd.topic) // clients consume even if a heartbeat fails, and the periodic save retries
}

// begin records the start offset of a group that has no offset in a queue, and reports whether it must be saved now.
func (t *Tracker) begin(group, topic string, queueID int32) bool {
	if t.hasOffset(group, topic, queueID) {
		return false
	}
	start, byAttribute := t.GroupStart(group, topic, queueID)
	afterRepair := func() { // a recovered start or creation precedes this start
		recovered, _ := t.GroupStart(group, topic, queueID)
		t.deps.Offsets.Begin(group, topic, queueID, min(start, recovered))
	}
	if t.recovery.FinishOr(afterRepair) != nil {
		return false
	}
	if start == 0 && !byAttribute { // the next master chooses the same
		t.deps.Offsets.Begin(group, topic, queueID, 0)
		return false
	}
	t.chooseStart(subscription{group, topic}, queueID, start, false)
	return true
}

// hasOffset reports whether a group has a start offset or a committed offset in a queue.
func (t *Tracker) hasOffset(group, topic string, queueID int32) bool {
	_, begun := t.deps.Offsets.ChosenStart(group, topic, queueID)
	offset, committed := t.deps.Offsets.Query(group, topic, queueID)
	return begun || (committed && offset >= 0)
}

// startsAtEnd reports whether a client without an offset starts at the end of the queue, given its ConsumeFromWhere.
func startsAtEnd(consumeFrom, topic string) bool {
	switch consumeFrom {
	case "", protocol.ConsumeFromFirstOffset:
		return false
	case protocol.ConsumeFromTimestamp:
		return message.IsRetryTopic(topic)
	}
	return !message.IsRetryTopic(topic)
}

// GroupStart returns where a group without an offset starts now, if its consumer asks for the latest offset. byAttribute is true
// if consume.from has decided.
func (t *Tracker) GroupStart(group, topic string, queueID int32) (offset int64, byAttribute bool) {
	owed, ok := t.owedStart(group, topic, queueID)
	if ok && t.hasConsumeFrom(group) && !t.HasUnknownGroups(topic) {
		return owed, true
	}
	if offset = t.DefaultStart(topic, queueID); ok {
		offset = min(offset, owed)
	}
	return offset, false
}

func (t *Tracker) hasConsumeFrom(group string) bool {
	cfg, ok := t.deps.Groups.Get(group)
	return ok && cfg.Attributes[attribute.ConsumeFrom] != ""
}

// DefaultStart returns where a consumer starts now if it is owed nothing: at 0 if the queue's first message is recent,
// otherwise at the end.
func (t *Tracker) DefaultStart(topic string, queueID int32) int64 {
	if end := t.queueEnd(topic, queueID); end > 0 && !t.firstMessageIsRecent(topic, queueID) {
		return end
	}
	return 0
}

// StartsAtZero reports whether a group without an offset gets offset 0: the queue's first message is recent,
// and the group neither starts at a timestamp nor has consume.from.
func (t *Tracker) StartsAtZero(group, topic string, queueID int32) bool {
	info, ok := t.deps.Consumers.Group(group)
	byTime := ok && info.ConsumeFromWhere() == protocol.ConsumeFromTimestamp && !message.IsRetryTopic(topic)
	chosen := t.hasConsumeFrom(group) && !message.IsRetryTopic(topic) && !t.HasUnknownGroups(topic)
	return !byTime && !chosen && t.firstMessageIsRecent(topic, queueID)
}

// firstMessageIsRecent is also true while a group without an offset may be one that reads the topic on another Broker.
func (t *Tracker) firstMessageIsRecent(topic string, queueID int32) bool {
	if t.HasUnknownGroups(topic) {
		return true
	}
	if first, _, ok := t.store.QueueRange(topic, queueID); !ok || first > 0 {
		return false
	}
	phyOffset, _, _, ok := t.store.TagsCodeAt(topic, queueID, 0)
	return ok && t.deps.IsRecent(phyOffset)
}

// QueuesAdded makes a topic's consumers start at the first message of its new queues. from is the first new queue id.
// If from is 0, the topic is treated as new, unless it existed without read queues and its groups still have offsets.
func (t *Tracker) QueuesAdded(name string, from int32, existed bool) {
	defer t.declare(t.declared.pairs.Groups(name)...)
	topic, ok := t.deps.Topics.Get(name)
	if !ok || topic.ReadQueueNums <= from {
		return
	}
	var groups []string // includes groups that have no connected consumer now
	if from > 0 || existed {
		groups = t.Groups(name)
	}
	if from == 0 && len(groups) == 0 {
		t.topicCreated(topic)
	}
	for _, subscriber := range t.deps.Consumers.SubscribersOf(name) {
		group, ok := t.deps.Consumers.Group(subscriber)
		if !ok || group.ConsumeType() != protocol.ConsumePassively || !startsAtEnd(group.ConsumeFromWhere(), name) {
			continue
		}
		switch group.MessageModel() {
		case protocol.Clustering:
			groups = append(groups, subscriber)
		case protocol.Broadcasting:
			for _, client := range group.Channels() {
				for queueID := from; queueID < topic.ReadQueueNums; queueID++ {
					t.starts.add(peerQueue{client.Peer.ID(), name, queueID}, 0, t.deps.Clock.Now())
				}
			}
		}
	}
	for queueID := from; queueID < topic.ReadQueueNums; queueID++ {
		if t.DefaultStart(name, queueID) > 0 {
			continue // an old queue that was removed from the topic and added again
		}
		for _, group := range groups {
			t.deps.Offsets.Begin(group, name, queueID, 0)
		}
	}
}

// MaxOffset serves GET_MAX_OFFSET: the end of the queue or, for the first request of a broadcast consumer, its start offset.
func (t *Tracker) MaxOffset(peerID uint64, topic string, queueID int32) int64 {
	offset, ok := t.starts.take(peerQueue{peerID, topic, queueID}, t.deps.Clock.Now())
	if !ok {
		offset = t.queueEnd(topic, queueID)
	}
	t.pullStarts.noteEnd(peerQueue{peerID, topic, queueID}, offset, t.deps.Clock.Now())
	t.noteQueried(peerID, topic, queueID, offset)
	return offset
}

// noteQueried remembers the response to a query for the end of a queue, or for the offset at a time.
func (t *Tracker) noteQueried(peerID uint64, topic string, queueID int32, offset int64) {
	if offset > 0 {
		t.queried.set(peerQueue{peerID, topic, queueID}, offset, t.deps.Clock.Now())
	}
}

// HasQueried reports whether a connection has just looked up an offset, and so has not taken it from an earlier master.
func (t *Tracker) HasQueried(peerID uint64, topic string, queueID int32, offset int64) bool {
	queried, ok := t.queried.peek(peerQueue{peerID, topic, queueID}, t.deps.Clock.Now())
	return ok && offset <= queried
}

// StartsAtQueried reports whether a consumer's pull begins at an offset that it has just queried. Otherwise it has a
// local offset, and may have received the earlier messages before the Broker started.
func (t *Tracker) StartsAtQueried(peerID uint64, h *protocol.PullHeader) bool {
	offset, ok := t.queried.take(peerQueue{peerID, h.Topic, h.QueueID}, t.deps.Clock.Now())
	return ok && offset == h.QueueOffset
}
