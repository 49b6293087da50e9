// SPDX-License-Identifier: Apache-2.0

// loss.go: rewinds consumers after a loss of messages. After a power loss with ASYNC_FLUSH or a promotion, new messages reuse
// the offsets of delivered ones. Only a consumer's first pull of a queue shows whether it is ahead; it is then moved to the first
// new message. For broadcast consumers, a store that starts empty counts as a loss too, because it may replace a lost one.
// Deviations: LEDGER.md, offsets-beyond, broadcast-new-queue.

package offsetreset

import (
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// queueReader identifies a consumer group, or one broadcast consumer ("group@clientID"), in one queue.
type queueReader struct {
	reader, topic string
	queueID       int32
}

// anyReader returns the key for an unidentified consumer, such as one without a heartbeat yet, that read a queue's
// offset.
func anyReader(topic string, queueID int32) queueReader { return queueReader{"", topic, queueID} }

// anyGroup returns the key for a client that read a queue's offset, possibly for a group that it has not joined yet.
func anyGroup(client, topic string, queueID int32) queueReader {
	return queueReader{readerName("", client), topic, queueID}
}

// SetStoreEmpty records whether the store was empty at startup.
func (t *Tracker) SetStoreEmpty(empty bool) { t.loss.emptyStore.Store(empty) }

// MayReadDisk reports whether TakeReset or AwaitsMaster may block on the disk for this pull.
func (t *Tracker) MayReadDisk(group, topic string, queueID int32) bool {
	return t.loss.onSlave.active.Load() || (t.loss.lostTail.Load() && t.IsBroadcasting(group)) || t.checksGroup(queueReader{group, topic, queueID})
}

// checksGroup reports whether the next pull of a clustering group is its first after a loss. Admin tools are exempt,
// because they pull at arbitrary offsets.
func (t *Tracker) checksGroup(r queueReader) bool {
	return t.loss.persistent.Load() && !message.IsSystemGroup(r.reader) && !t.loss.isCurrent(r)
}

// rewindGroup returns the offset that a consumer of a clustering group must go back to after the Broker lost messages.
func (t *Tracker) rewindGroup(peerID uint64, h *protocol.PullHeader) (int64, bool) {
	r, offsets := queueReader{h.ConsumerGroup, h.Topic, h.QueueID}, t.deps.Offsets
	if !t.checksGroup(r) || isProxiedBroadcast(h) {
		return 0, false
	}
	logEnd, recent, lost := t.loss.firstUnseen(r)
	firstNew := t.store.OffsetFrom(r.topic, r.queueID, logEnd)
	if h.SysFlag&protocol.PullFlagCommitOffset != 0 {
		firstNew = min(firstNew, t.overlapLimit(r))
	}
	committed, hasCommitted := offsets.Query(r.reader, r.topic, r.queueID)
	start, begun := offsets.Beginning(r.reader, r.topic, r.queueID)
	_, pulled := offsets.QueryPull(r.reader, r.topic, r.queueID)
	// Shortly after the loss any offset may be stale, even a newly committed one. Later, only a known consumer's may be.
	mayBeStale := recent || (pulled && committed <= firstNew)
	wouldSkip := lost && h.QueueOffset > max(firstNew, start)
	_, sent := t.moves.last(r, peerID)
	// Only push consumers commit with a pull, and they cannot seek. One that is back at its old offset has loaded it from a slave.
	reloaded := recent && h.SysFlag&protocol.PullFlagCommitOffset != 0 && offsets.PredatesMove(r.reader, r.topic, r.queueID, h.QueueOffset)
	insists := sent && !reloaded // the application has got the rewind, and keeps its offset
	if !wouldSkip || !mayBeStale || insists {
		t.loss.accept(r)
		return 0, false
	}
	// A push consumer discards its buffered messages when it is moved, so it must resume at the first unfinished one.
	switch group, joined := t.deps.Consumers.Group(r.reader); {
	case t.IsBroadcasting(r.reader): // a member whose heartbeat has not arrived yet; the group's offsets are not its own
		return firstNew, true
	case t.isPullConsumer(h):
		return firstNew, true
	case h.SysFlag&protocol.PullFlagCommitOffset != 0 && h.CommitOffset >= 0:
		return min(firstNew, h.CommitOffset), true
	case hasCommitted && committed >= 0:
		return min(firstNew, committed), true
	case joined && !begun && !pulled && group.ConsumeFromWhere() == protocol.ConsumeFromTimestamp:
		t.loss.accept(r) // a new group, which has just looked up its offset
		return 0, false
	case begun, joined && group.ConsumeType() == protocol.ConsumePassively:
		return min(firstNew, start), true
	}
	return firstNew, true
}

// hasFormerMember reports whether a group has read a queue under a client id that is no longer connected.
func (l *loss) hasFormerMember(group queueReader, connected []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	present := map[string]bool{}
	for _, reader := range connected {
		if _, ok := l.seen[queueReader{reader, group.topic, group.queueID}]; ok {
			present[reader] = true
		}
	}
	return l.members[group] > len(present)
}

// rewindAfterLoss returns the offset that a broadcast consumer must go back to after the Broker lost messages. It does
// so for every pull until the consumer has moved, because a response can be lost.
func (t *Tracker) rewindAfterLoss(r queueReader, peerID uint64, h *protocol.PullHeader) (offset int64, code int32) {
	if t.loss.active() && !t.loss.ignores(r) && !t.loss.isCurrent(r) {
		t.succeedProcess(r)
		logEnd, _, lost := t.loss.firstUnseen(r)
		if !lost && t.loss.emptyStore.Load() && !t.loss.isCurrent(r) && h.QueueOffset > 0 && t.hasOffsetOfAnotherStore(r, h.ConsumerGroup) {
			t.keepPending(r, 0)
			return 0, t.moveMember(r, peerID, h.QueueOffset, 0)
		}
		if lost && !t.loss.wasQueried(r, h.QueueOffset) {
			if firstNew := t.store.OffsetFrom(r.topic, r.queueID, logEnd); t.loss.resumedAt(r, peerID, h.QueueOffset) > firstNew {
				if group, ok := t.deps.Consumers.Group(h.ConsumerGroup); ok && group.ConsumeType() != protocol.ConsumePassively {
					return firstNew, protocol.PullOffsetMoved
				}
				return t.loss.beginReplay(r, firstNew, h.QueueOffset), protocol.PullRetryImmediately
			}
		}
		t.loss.accept(r)
	}
	return t.resumeReplay(r, peerID, h)
}

// hasOffsetOfAnotherStore reports whether a broadcast push consumer's offset predates this store, which started empty.
// That is the case if the consumer cannot have queried the offset here, and cannot have read the queue under another
// client id: the C++ client, and any client with a custom offset store, keeps its offsets when a restart changes its
// id.
func (t *Tracker) hasOffsetOfAnotherStore(r queueReader, groupName string) bool {
	group, ok := t.deps.Consumers.Group(groupName)
	_, client, _ := strings.Cut(r.reader, "@")
	if !ok || group.ConsumeType() != protocol.ConsumePassively {
		return false
	}
	mayHaveQueried := t.loss.isCurrent(anyReader(r.topic, r.queueID)) || t.loss.isCurrent(anyGroup(client, r.topic, r.queueID))
	return !mayHaveQueried && !t.loss.hasFormerMember(queueReader{groupName, r.topic, r.queueID}, t.connectedReaders(groupName))
}
