// SPDX-License-Identifier: Apache-2.0

// commits.go: limits a group's commits after a loss of messages. A consumer can commit an offset from before the loss and
// give up its queue without pulling, and its successor would skip the messages that reuse the lost offsets.
// Deviation: LEDGER.md, offsets-beyond.

package position

import "rocketd/protocol/message"

// PredatesLoss reports whether a commit may come from a queue's owner before a recent loss. The group has pulled since, so
// LimitsCommits no longer applies, but it has not pulled up to this offset.
func (t *Tracker) PredatesLoss(group, topic string, queueID int32, offset int64) bool {
	if !t.loss.persistent.Load() || message.IsSystemGroup(group) || !t.loss.isRecent() || !t.loss.isCurrent(queueReader{group, topic, queueID}) {
		return false
	}
	pulled, known := t.deps.Offsets.QueryPull(group, topic, queueID)
	committed, _ := t.deps.Offsets.Query(group, topic, queueID)
	// The pull offset does not advance while a lagging group reads from a slave.
	return known && offset > max(pulled, committed) && !t.deps.ReadsFromSlave(group, t.deps.LogStart())
}

// LimitsCommits reports whether CommitLimit applies to a group in a queue. fromConsumer is false if the commit may come
// from a tool, which is free to set the offset of a group that has never pulled.
func (t *Tracker) LimitsCommits(group, topic string, queueID int32, fromConsumer func() bool) bool {
	r := queueReader{group, topic, queueID}
	if !t.checksGroup(r) {
		return false
	}
	logEnd, recent, lost := t.loss.firstUnseen(r)
	_, pulled := t.deps.Offsets.QueryPull(group, topic, queueID)
	if recent {
		return pulled || fromConsumer()
	}
	// A group that reads from a slave may not pull here for hours, and would then repeat all of that time.
	return lost && pulled && !t.deps.ReadsFromSlave(group, logEnd)
}

// CommitLimit returns the highest offset that skips no message stored since the loss. It may block on the disk.
func (t *Tracker) CommitLimit(group, topic string, queueID int32) (limit int64, limited bool) {
	logEnd, _, lost := t.loss.firstUnseen(queueReader{group, topic, queueID})
	if !lost {
		return 0, false
	}
	start, _ := t.deps.Offsets.Beginning(group, topic, queueID)
	limit = max(start, t.store.OffsetFrom(topic, queueID, logEnd))
	committed, _ := t.deps.Offsets.Query(group, topic, queueID)
	return limit, committed <= limit // an admin or a POP consumer may have moved the group on
}
