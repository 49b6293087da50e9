// SPDX-License-Identifier: Apache-2.0

// lossorigin.go: the requests that show that a broadcast consumer's offset is from after a loss of messages, and needs no rewind.

package offsetreset

import (
	"slices"

	"rocketd/protocol"
)

// unidentifiedPull records a pull from a client that may be a broadcast consumer whose heartbeat has not arrived yet.
func (t *Tracker) unidentifiedPull(peerID uint64, h *protocol.PullHeader) {
	if group, known := t.deps.Consumers.Group(h.ConsumerGroup); known && group.MessageModel() != protocol.Broadcasting {
		return
	}
	t.loss.noteEarlyPull(puller{queueReader{h.ConsumerGroup, h.Topic, h.QueueID}, peerID}, h.QueueOffset)
	if h.QueueOffset == 0 && t.loss.emptyStore.Load() {
		t.loss.markCurrent(queueReader{readerName(h.ConsumerGroup, ""), h.Topic, h.QueueID})
	}
}

func (l *loss) noteEarlyPull(p puller, offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, noted := l.earlyPulls[p]; l.recent && !noted && len(l.earlyPulls) < maxLossReaders {
		l.earlyPulls[puller{p.clone(), p.peerID}] = offset
	}
}

// resumedAt returns the offset of r's first pull over a connection, which may have preceded its heartbeat, or a lower current one.
func (l *loss) resumedAt(r queueReader, peerID uint64, current int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if first, ok := l.earlyPulls[puller{r.group(), peerID}]; ok {
		return min(first, current)
	}
	return current
}

// offsetQueried records that a client has looked up an offset in a queue. Its broadcast consumer then has a current offset there,
// and is not rewound after a loss of messages. If several share the connection, a push consumer must start at such an offset.
func (t *Tracker) offsetQueried(peerID uint64, topic string, queueID int32, offset int64) {
	if !t.loss.active() {
		return
	}
	groups := slices.DeleteFunc(t.deps.Consumers.GroupsOf(peerID), func(group string) bool { return t.broadcastClientID(peerID, group) == "" })
	for _, group := range groups {
		client := t.broadcastClientID(peerID, group)
		r := queueReader{readerName(group, client), topic, queueID}
		if members, ok := t.deps.Consumers.Group(group); len(groups) > 1 && ok && members.ConsumeType() == protocol.ConsumePassively {
			t.loss.noteQueried(r, offset)
		} else {
			t.loss.markCurrent(r)
		}
		if t.loss.emptyStore.Load() {
			t.loss.markCurrent(anyGroup(client, topic, queueID))
		}
	}
	if _, exists := t.deps.Topics.Get(topic); exists && len(groups) == 0 { // the client's heartbeat may not have arrived yet
		t.loss.markCurrent(anyReader(topic, queueID))
	}
}

// offsetRange is the lowest and the highest of some offsets.
type offsetRange struct{ lowest, highest int64 }

func (l *loss) noteQueried(r queueReader, offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCurrentLocked(r) || len(l.logEnds) == 0 {
		return
	}
	if old, ok := l.queried[r]; ok {
		l.queried[r.clone()] = offsetRange{min(old.lowest, offset), max(old.highest, offset)}
	} else if len(l.queried) < maxLossReaders {
		l.queried[r.clone()] = offsetRange{offset, offset}
	}
}

func (l *loss) wasQueried(r queueReader, offset int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	queried, ok := l.queried[r]
	return ok && queried.lowest <= offset && offset <= queried.highest
}
