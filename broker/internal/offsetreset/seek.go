// SPDX-License-Identifier: Apache-2.0

// seek.go: recognizes a pull at an offset that the application has chosen, which no rewind may override. A pull does not say
// where its offset comes from, but the queries before it on the same connection do.

package offsetreset

import "rocketd/protocol"

// MinOffsetQueried remembers the response to GET_MIN_OFFSET.
func (t *Tracker) MinOffsetQueried(peerID uint64, topic string, queueID int32, offset int64) {
	key, now := peerQueue{peerID, topic, queueID}, t.deps.Clock.Now()
	t.pullStarts.forgetQueue(key) // every seek requests it
	t.queriedMin.set(key, offset, now)
}

// OffsetSearched remembers the response to SEARCH_OFFSET_BY_TIMESTAMP.
func (t *Tracker) OffsetSearched(peerID uint64, topic string, queueID int32, offset int64) {
	t.pullStarts.forgetQueue(peerQueue{peerID, topic, queueID})
	t.noteQueried(peerID, topic, queueID, offset)
}

// isSeek reports whether a pull is at an offset that its client has just looked up, or follows a seek of Java's lite pull
// consumer, which first queries both ends of the queue.
func (t *Tracker) isSeek(peerID uint64, h *protocol.PullHeader) bool {
	if h.SysFlag&protocol.PullFlagCommitOffset != 0 {
		return false // a push consumer that already had an offset
	}
	key, now := peerQueue{peerID, h.Topic, h.QueueID}, t.deps.Clock.Now()
	queried, ok := t.queried.peek(key, now)
	if !ok || h.QueueOffset > queried {
		return false
	}
	_, bothEnds := t.queriedMin.peek(key, now)
	return h.QueueOffset == queried || (bothEnds && h.SysFlag&protocol.PullFlagLite != 0)
}

// isPullConsumer reports whether the application controls the offsets of a pull. Its group's committed offset can then be
// arbitrarily old.
func (t *Tracker) isPullConsumer(h *protocol.PullHeader) bool {
	if h.SysFlag&protocol.PullFlagCommitOffset != 0 {
		return false
	}
	group, joined := t.deps.Consumers.Group(h.ConsumerGroup)
	return h.SysFlag&protocol.PullFlagLite != 0 || (joined && group.ConsumeType() == protocol.ConsumeActively)
}
