// SPDX-License-Identifier: Apache-2.0

// commits.go: limits a group's commits after a loss of messages. A consumer can commit an offset from before the loss and
// give up its queue without pulling, and its successor would skip the messages that reuse the lost offsets.
// Deviation: LEDGER.md, offsets-beyond.

package offsetreset

import (
	"math"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// puller identifies a connection that has pulled a queue for a group.
type puller struct {
	queueReader
	peerID uint64
}

// notePull records a pull that was not moved, while the loss is recent.
func (l *loss) notePull(r queueReader, peerID uint64) {
	if !l.persistent.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recent && !l.pullers[puller{r, peerID}] && len(l.pullers) < maxLossReaders {
		l.pullers[puller{r.clone(), peerID}] = true
	}
}

// pulledOver reports whether the loss is recent, and whether a connection may have pulled a queue since.
func (l *loss) pulledOver(r queueReader, peerID uint64) (recent, pulled bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.recent, l.pullers[puller{r, peerID}] || len(l.pullers) >= maxLossReaders
}

// PredatesLoss reports whether a commit may come from a queue's owner before a recent loss. The group has pulled since, so
// LimitsCommits no longer applies. A consumer must have pulled over the same connection; the commit of a tool or slave must
// not exceed the group's pull offset.
func (t *Tracker) PredatesLoss(peerID uint64, h *protocol.UpdateConsumerOffsetHeader, offset int64, fromConsumer func() bool) bool {
	r := queueReader{h.ConsumerGroup, h.Topic, h.QueueID}
	if !t.loss.persistent.Load() || message.IsSystemGroup(r.reader) || !t.loss.isCurrent(r) {
		return false
	}
	recent, pulledHere := t.loss.pulledOver(r, peerID)
	committed, _ := t.deps.Offsets.Query(r.reader, r.topic, r.queueID)
	// A lagging group that reads from a slave does not pull here.
	if !recent || offset <= committed || t.deps.ReadsFromSlave(r.reader, t.deps.LogStart()) {
		return false
	}
	pulled, _ := t.deps.Offsets.QueryPull(r.reader, r.topic, r.queueID)
	if offset > pulled {
		return true // no member has received these messages since the loss
	}
	return !pulledHere && fromConsumer()
}

// pullPredatesLoss is PredatesLoss for the commit in a push consumer's pull. The consumer has owned the queue before the loss, and
// returns after another member has pulled it.
func (t *Tracker) pullPredatesLoss(r queueReader, peerID uint64, h *protocol.PullHeader) bool {
	if !t.loss.persistent.Load() || h.SysFlag&protocol.PullFlagCommitOffset == 0 {
		return false
	}
	recent, pulledHere := t.loss.pulledOver(r, peerID)
	if !recent || pulledHere || t.isPullConsumer(h) || isProxiedBroadcast(h) {
		return false
	}
	committed, _ := t.deps.Offsets.Query(r.reader, r.topic, r.queueID)
	_, hasPullOffset := t.deps.Offsets.QueryPull(r.reader, r.topic, r.queueID)
	return hasPullOffset && h.QueueOffset > committed && !t.deps.ReadsFromSlave(r.reader, t.deps.LogStart())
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
	limit = max(start, min(t.store.OffsetFrom(topic, queueID, logEnd), t.overlapLimit(queueReader{group, topic, queueID})))
	committed, _ := t.deps.Offsets.Query(group, topic, queueID)
	return limit, committed <= limit // an admin or a POP consumer may have moved the group on
}

// overlapLimit keeps the limit of PredatesLoss across another loss. The pull of one member between two losses says nothing about a
// member that has missed both. It may block on the disk.
func (t *Tracker) overlapLimit(r queueReader) int64 {
	logEnd, reused := t.loss.firstReused()
	committed, hasCommitted := t.deps.Offsets.Query(r.reader, r.topic, r.queueID)
	if !reused || !hasCommitted || t.IsBroadcasting(r.reader) || t.deps.ReadsFromSlave(r.reader, t.deps.LogStart()) {
		return math.MaxInt64
	}
	pulled, _ := t.deps.Offsets.QueryPull(r.reader, r.topic, r.queueID)
	return max(committed, pulled, t.store.OffsetFrom(r.topic, r.queueID, logEnd))
}
