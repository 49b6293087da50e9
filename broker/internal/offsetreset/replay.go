// SPDX-License-Identifier: Apache-2.0

// replay.go: the rewinds of broadcast push consumers after a loss of messages. PULL_OFFSET_MOVED would make them discard
// their buffered messages, and the Broker does not know which those are. PULL_RETRY_IMMEDIATELY keeps the buffer, but
// does not lower the offset that the client stores. So the Broker remembers the reused offsets, and rewinds the consumer
// again if it resumes among them over a new connection. Deviation: LEDGER.md, offsets-beyond.

package offsetreset

import (
	"slices"
	"strings"
	"time"

	"rocketd/broker/internal/clients"
	"rocketd/protocol"
)

// processingTime is how long a consumer must stay connected after a pull until those messages count as processed.
const processingTime = 2 * time.Minute

const maxEarlierPeers = 16

// replay is a range of reused offsets that a consumer may have stored without having processed the new messages.
type replay struct {
	from, to int64

	peerID   uint64    // the connection over which the consumer is reading the range
	pulled   int64     // its offset at pulledAt, which becomes from after processingTime
	pulledAt time.Time // zero if there is no such connection
	earlier  []uint64  // the connections before peerID; one that still pulls belongs to another process with the same client id
}

// group returns the key of a broadcast consumer's group.
func (r queueReader) group() queueReader {
	r.reader, _, _ = strings.Cut(r.reader, "@")
	return r
}

// setReplay requires mu.
func (l *loss) setReplay(r queueReader, from, to int64) {
	r = r.clone()
	if l.replays[r.group()] == nil {
		l.replays[r.group()] = map[string]*replay{}
	}
	l.replays[r.group()][r.reader] = &replay{from: from, to: to}
	if _, known := l.seen[r]; !known {
		l.setSeen(r, 0) // a replay is saved with this entry, and counts towards maxLossReaders
	}
}

// hasReplays reports whether a replay is unfinished. It requires mu.
func (l *loss) hasReplays() bool {
	for _, members := range l.replays {
		for _, p := range members {
			if p.from < p.to {
				return true
			}
		}
	}
	return false
}

// hasRoomForReset keeps the replays of resets from using up the entries that a loss of messages needs.
func (l *loss) hasRoomForReset(r queueReader) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, known := l.seen[r]
	return known || len(l.seen) < maxLossReaders/4
}

// beginReplay records that r must read a range again, and returns where it starts.
func (l *loss) beginReplay(r queueReader, from, to int64) int64 {
	l.mu.Lock()
	if old := l.replays[r.group()][r.reader]; old != nil && from <= old.to {
		from, to = min(from, old.from), max(to, old.to)
	}
	l.setReplay(r, from, to)
	l.changed()
	l.mu.Unlock()
	l.saveIfSmall()
	return from
}

// continueReplay records a pull, and reports whether r must go back because it may have restarted at its stored offset.
func (l *loss) continueReplay(r queueReader, peerID uint64, offset int64, now time.Time) (from int64, again bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch p := l.replays[r.group()][r.reader]; {
	case p == nil, slices.Contains(p.earlier, peerID):
	case p.pulledAt.IsZero() || p.peerID != peerID:
		if p.covers(offset) {
			return p.from, true
		}
		if !p.pulledAt.IsZero() {
			p.earlier = append(p.earlier[max(len(p.earlier)+1-maxEarlierPeers, 0):], p.peerID)
		}
		p.peerID, p.pulled, p.pulledAt = peerID, offset, now
	case now.Sub(p.pulledAt) >= processingTime:
		if p.from < p.to && p.from < p.pulled {
			p.from = p.pulled
			l.changed()
		}
		p.pulled, p.pulledAt = offset, now
	}
	return 0, false
}

// resumeReplay is continueReplay with the results of TakeReset.
func (t *Tracker) resumeReplay(r queueReader, peerID uint64, h *protocol.PullHeader) (offset int64, code int32) {
	if from, again := t.loss.continueReplay(r, peerID, h.QueueOffset, t.deps.Clock.Now()); again {
		return from, protocol.PullRetryImmediately
	}
	return 0, protocol.Success
}

func (p *replay) covers(offset int64) bool { return p.from < offset && offset <= p.to }

func (l *loss) endReplay(r queueReader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if members := l.replays[r.group()]; members[r.reader] != nil {
		delete(members, r.reader)
		l.changed()
	}
}

// AwaitsHeartbeat reports whether a pull must be rejected because it comes from an unidentified member of a broadcast
// group that may need a rewind. group is nil if it has no members, and may then be such a group.
func (t *Tracker) AwaitsHeartbeat(peerID uint64, group *clients.GroupInfo, h *protocol.PullHeader) bool {
	l := t.loss
	if !l.lostTail.Load() || isProxiedBroadcast(h) {
		return false
	}
	mayBeUnidentified := group == nil || (group.MessageModel() == protocol.Broadcasting && group.ClientID(peerID) == "")
	if !mayBeUnidentified {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isSaved() {
		return false
	}
	for _, p := range l.replays[queueReader{h.ConsumerGroup, h.Topic, h.QueueID}] {
		if p.covers(h.QueueOffset) {
			return true
		}
	}
	return l.recent && l.persistent.Load()
}
