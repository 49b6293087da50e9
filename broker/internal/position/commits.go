// SPDX-License-Identifier: Apache-2.0

// commits.go: limits a group's commits between a loss of messages and its next pull. A consumer can commit an offset from
// before the loss and stop without pulling, and its successor would skip the messages that reuse the lost offsets.
// Deviation: LEDGER.md, offsets-beyond.

package position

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
