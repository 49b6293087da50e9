// SPDX-License-Identifier: Apache-2.0

// pullstart.go: the start of a pull consumer in an empty queue. Its offset query finds nothing, so its library requests the end
// of the queue, and would skip the first messages if they arrived in between.
// Deviation: LEDGER.md, offset-at-subscription.

package position

import (
	"time"

	"rocketd/protocol"
)

// pullStartTTL is short, because a consumer that does not start at the end requests nothing, and its heartbeat does not say so.
const pullStartTTL = time.Second

// NoteNoOffset is called for an offset query that has found no offset of the group.
func (t *Tracker) NoteNoOffset(peerID uint64, group, topic string, queueID int32) {
	info, ok := t.deps.Consumers.Group(group)
	if !ok || info.ConsumeType() != protocol.ConsumeActively || info.ClientID(peerID) == "" || len(topic) > maxNameBytes {
		return
	}
	if sub, subscribed := info.Subscription(topic); subscribed && t.queueEnd(topic, queueID) == 0 {
		key, now := peerQueue{peerID, sub.Topic, queueID}, t.deps.Clock.Now()
		t.foundEmpty.take(key, now)
		t.foundEmpty.add(key, now.UnixMilli(), now)
	}
}

// NotePull is called for every pull. A consumer that pulls has chosen its start, so it gets the real end of the queue.
func (t *Tracker) NotePull(peerID uint64, h *protocol.PullHeader) {
	if h.SysFlag&protocol.PullFlagCommitOffset == 0 { // otherwise it is a push consumer
		t.takeFoundEmpty(peerQueue{peerID, h.Topic, h.QueueID})
	}
}

// takeFoundEmpty reports once whether the connection's offset query has just found the queue empty.
func (t *Tracker) takeFoundEmpty(key peerQueue) bool {
	now := t.deps.Clock.Now()
	queriedMs, ok := t.foundEmpty.take(key, now)
	return ok && now.Sub(time.UnixMilli(queriedMs)) <= pullStartTTL
}
