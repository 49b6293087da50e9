// SPDX-License-Identifier: Apache-2.0

// pullstart.go: the start of a pull consumer that has no offset. Its library requests the end of the queue and pulls there, so it
// would skip the messages since its group's creation, or those that arrived while it started, which takes minutes if Java's pull
// tasks wait for a thread. The Broker therefore records a start when it first hears of the consumer, and serves its first pull from
// there. The offset query cannot return that offset, because a pull consumer's heartbeat does not say whether it starts at the end.
// The same holds for a push consumer whose query overtakes its first heartbeat, because another Broker has made it rebalance.
// Deviation: docs/reference/differences.md, offset-at-subscription.

package offsetreset

import "rocketd/protocol"

// NoteNoOffset is called for an offset query that has found no offset of the group.
func (t *Tracker) NoteNoOffset(peerID uint64, group, topic string, queueID int32) {
	start, ok := t.owedStart(group, topic, queueID)
	if !ok || t.IsBroadcasting(group) {
		start = t.queueEnd(topic, queueID)
	}
	t.notePullStart(peerID, group, topic, queueID, start)
}

func (t *Tracker) notePullStart(peerID uint64, group, topic string, queueID int32, start int64) {
	config, ok := t.deps.Topics.Get(topic)
	if ok && queueID >= 0 && queueID < config.ReadQueueNums && len(group) <= maxNameBytes {
		t.pullStarts.add(peerQueue{peerID, config.TopicName, queueID}, group, start, t.deps.Clock.Now())
	}
}

// expirePullStarts also reports what the full table has dropped since the last call.
func (t *Tracker) expirePullStarts() {
	dropped := t.pullStarts.expire(t.deps.Clock.Now())
	if dropped.starts > 0 {
		t.deps.Log.Warn().Int("queues", dropped.starts).Int("limit", maxPullStarts).
			Msg("too many consumers without an offset have not pulled yet; a new pull consumer may skip the messages that arrive while it starts")
	}
	if dropped.marks > 0 {
		t.deps.Log.Warn().Int("queues", dropped.marks).Int("limit", maxPullStarts).
			Msg("too many queues are read by broadcasting pull consumers; one that returns from a slave may receive messages again")
	}
}

// subscribePull is called for each heartbeat of a pull consumer. In broadcasting mode its offsets are local, so it sends no query.
func (t *Tracker) subscribePull(peerID uint64, data *protocol.ConsumerData) {
	if data.MessageModel != protocol.Broadcasting {
		return
	}
	for i := range data.SubscriptionDataSet {
		if topic, ok := t.deps.Topics.Get(data.SubscriptionDataSet[i].Topic); ok {
			for queueID := range topic.ReadQueueNums {
				t.notePullStart(peerID, data.GroupName, topic.TopicName, queueID, t.queueEnd(topic.TopicName, queueID))
			}
		}
	}
}

// PullOffset returns where a pull reads: at its own offset or, if its library has just received that offset as the end of the
// queue, at the recorded start.
func (t *Tracker) PullOffset(peerID uint64, req *protocol.Command, h *protocol.PullHeader) int64 {
	start, ok := t.pullStarts.find(peerQueue{peerID, h.Topic, h.QueueID}, h.ConsumerGroup, h.QueueOffset, t.deps.Clock.Now())
	if !ok || !t.libraryChoosesStart(req, h) {
		return h.QueueOffset
	}
	if committed, ok := t.deps.Offsets.Query(h.ConsumerGroup, h.Topic, h.QueueID); ok && !t.IsBroadcasting(h.ConsumerGroup) {
		start = max(start, committed) // by another member or a reset, since the start was recorded
	}
	return min(start, h.QueueOffset)
}

// libraryChoosesStart is true for push consumers that start at the end, Java's lite pull consumer and the Go client. With
// other consumers, it is the application that requests the end of the queue.
func (t *Tracker) libraryChoosesStart(req *protocol.Command, h *protocol.PullHeader) bool {
	group, ok := t.deps.Consumers.Group(h.ConsumerGroup)
	if ok && group.ConsumeType() == protocol.ConsumePassively && group.MessageModel() == protocol.Clustering && startsAtEnd(group.ConsumeFromWhere(), h.Topic) {
		return true
	}
	return h.SysFlag&protocol.PullFlagCommitOffset == 0 && (h.SysFlag&protocol.PullFlagLite != 0 || req.Language == protocol.LangGo)
}

// NotePull is called after each read for a pull. Only the first pull of a consumer may be moved.
func (t *Tracker) NotePull(peerID uint64, h *protocol.PullHeader) {
	key := peerQueue{peerID, h.Topic, h.QueueID}
	if h.SysFlag&protocol.PullFlagCommitOffset == 0 && t.IsBroadcasting(h.ConsumerGroup) { // its heartbeats continue while it reads from a slave
		t.pullStarts.markPulled(key, h.ConsumerGroup, t.deps.Clock.Now())
	} else {
		t.pullStarts.forget(key, h.ConsumerGroup)
	}
}
