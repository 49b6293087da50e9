// SPDX-License-Identifier: Apache-2.0

// lossfollow.go: replicates the pending rewinds of a static master. Its slave gets the messages that reuse the lost
// offsets, so after a promotion it must rewind the same consumers. Until then it leaves them to the master.

package offsetreset

import (
	"slices"
	"sync/atomic"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// SnapshotLosses returns the table of losses during the reconnectTime after one, and nil otherwise. With an older table, a
// promoted slave would rewind the consumers that started on it by hours or days.
func (t *Tracker) SnapshotLosses() ([]byte, error) {
	if !t.loss.isRecent() {
		return nil, nil
	}
	return fastjson.Marshal(t.loss.content())
}

// FollowLosses replaces a slave's copy of its master's table.
func (t *Tracker) FollowLosses(snapshot []byte, _ int64) error {
	var content lossFile
	if err := fastjson.Unmarshal(snapshot, &content); err != nil {
		return err
	}
	content.OfMaster = len(content.LogEnds) > 0
	l := t.loss
	l.mu.Lock()
	defer l.mu.Unlock()
	if content.OfMaster || l.ofMaster.OfMaster {
		l.setMasterCopy(content)
		l.Changed()
	}
	return nil
}

// slaveReaders tracks the groups that pull from a slave before its master has rewound them.
type slaveReaders struct {
	active atomic.Bool // the slave has a copy of its master's table

	// The other fields are guarded by loss.mu.
	seenByMaster map[queueReader]int
	accepted     map[queueReader]bool // the group has pulled from this slave at a valid offset
	until        time.Time            // reconnectTime after the first pull since the loss
}

// setMasterCopy requires mu.
func (l *loss) setMasterCopy(content lossFile) {
	s := &l.onSlave
	if content.Count != l.ofMaster.Count || !slices.Equal(content.LogEnds, l.ofMaster.LogEnds) {
		s.accepted, s.until = map[queueReader]bool{}, time.Time{}
	}
	l.ofMaster, s.seenByMaster = content, map[queueReader]int{}
	for _, r := range content.Readers {
		s.seenByMaster[queueReader{r.Reader, r.Topic, r.QueueID}] = r.Seen
	}
	s.active.Store(content.OfMaster)
}

// AwaitsMaster reports whether a slave must reject a pull, because the group would read past the first new message before
// the master has rewound it, and so get messages out of order. If the master stays away for reconnectTime, the slave serves it.
func (t *Tracker) AwaitsMaster(h *protocol.PullHeader) bool {
	l, s, r := t.loss, &t.loss.onSlave, queueReader{h.ConsumerGroup, h.Topic, h.QueueID}
	if !s.active.Load() || message.IsSystemGroup(r.reader) || t.IsBroadcasting(r.reader) || isProxiedBroadcast(h) {
		return false
	}
	now := t.deps.Clock.Now()
	l.mu.Lock()
	if s.until.IsZero() {
		s.until = now.Add(reconnectTime)
	}
	logEnds, accepted := l.ofMaster.LogEnds, s.accepted
	unseen := min(l.ofMaster.Count-s.seenByMaster[r], len(logEnds))
	current := unseen <= 0 || accepted[r]
	beyondLimits := len(accepted) >= maxLossReaders || now.After(s.until)
	l.mu.Unlock()
	if current || beyondLimits {
		return false
	}
	start, _ := t.deps.Offsets.Beginning(r.reader, r.topic, r.queueID)
	if h.QueueOffset > max(start, t.store.OffsetFrom(r.topic, r.queueID, logEnds[len(logEnds)-unseen])) {
		return h.QueueOffset < t.queueEnd(r.topic, r.queueID)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	accepted[r.clone()] = true
	return false
}
