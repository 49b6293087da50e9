// SPDX-License-Identifier: Apache-2.0

// syncstateset.go: the SyncStateSet (in-sync replicas) of an elected master, and its confirm offset (high watermark).
// It does no I/O and has no lock or clock. Java: AutoSwitchHAService.

package replication

import (
	"slices"

	"rocketd/internal/raft/election"
	"rocketd/store"
)

// maxLaggingChecks is the number of consecutive checks after which a replica that has not caught up leaves the set.
// Counting checks instead of time keeps a master that was paused from evicting its slaves.
const maxLaggingChecks = 20

// maxDisconnectedChecks replaces maxLaggingChecks for a slave whose connection has closed, as when it stops, provided that the
// other members can acknowledge sends. These wait meanwhile.
const maxDisconnectedChecks = 3

// replicaProgress is what the master currently knows about one replica.
type replicaProgress struct {
	offset         int64 // how far the replica has fsynced the commit log; -1 if not connected
	logReplaced    bool  // the replica has reconnected with a different commit log
	removed        bool  // the replica is no longer a voter
	metadataStale  bool  // the replica keeps failing to replicate metadata, or has stopped reporting
	metadataBehind bool  // the replica lacks the newest metadata version
}

type syncStateSet struct {
	master election.Replica
	// required are the replicas that must have a message before it is confirmed: the committed SyncStateSet and, while
	// a change is being committed, the joining replicas.
	required []election.Replica
	// committed is the SyncStateSet that Raft has committed. Only its members can be elected.
	committed []election.Replica

	// confirmOffset is the lowest offset that the master and every required replica have fsynced. Consumers see the
	// messages below it. It never decreases, and is -1 until all required replicas have connected.
	confirmOffset int64
	// ackOffset is the highest confirm offset reached with at least inSyncReplicas members. Sends are acknowledged up to it.
	ackOffset int64

	unconfirmed   []store.Arrival          // the messages above confirmOffset
	laggingChecks map[election.Replica]int // consecutive checks in which a replica had not caught up
	// disconnectedChecks counts the consecutive checks in which a member was not connected. It has no entry for one that has
	// not connected in this epoch.
	disconnectedChecks map[election.Replica]int
	inSyncReplicas     int // as of the last call of advance
}

func newSyncStateSet(master election.Replica, members []election.Replica) *syncStateSet {
	s := &syncStateSet{master: master, confirmOffset: -1, laggingChecks: map[election.Replica]int{}, disconnectedChecks: map[election.Replica]int{}}
	s.commit(members)
	return s
}

// commit sets the members that Raft has committed.
func (s *syncStateSet) commit(members []election.Replica) { s.required, s.committed = members, members }

// propose prepares the change from current to next. Until commit, the members of both sets are required, so that either
// outcome is safe. It reports whether the change may go to Raft: a joining replica must have everything confirmed.
func (s *syncStateSet) propose(current, next []election.Replica, progress func(election.Replica) replicaProgress) bool {
	s.required, s.committed = slices.Clone(current), current
	ready := true
	for _, r := range next {
		if !slices.Contains(s.required, r) {
			s.required = append(s.required, r)
			p := progress(r)
			ready = ready && p.offset >= s.confirmOffset && !p.metadataBehind
		}
	}
	return ready
}

// hold hides a new message from consumers until the in-sync replicas have it. It returns false if they already do.
func (s *syncStateSet) hold(a store.Arrival) bool {
	if a.EndOffset <= s.confirmOffset {
		return false
	}
	a.Inline = false // another goroutine reports it, together with others
	s.unconfirmed = append(s.unconfirmed, a)
	return true
}

// advance recomputes confirmOffset and ackOffset. It returns whether the former grew, and the newly confirmed messages.
func (s *syncStateSet) advance(offsetOf func(election.Replica) int64, inSyncReplicas int) (grown bool, confirmed []store.Arrival) {
	lowest := offsetOf(s.master)
	s.inSyncReplicas = inSyncReplicas
	for _, r := range s.required {
		lowest = min(lowest, offsetOf(r))
	}
	if len(s.committed) >= inSyncReplicas {
		s.ackOffset = max(s.ackOffset, lowest)
	}
	if lowest <= s.confirmOffset {
		return false, nil
	}
	s.confirmOffset = lowest
	held := s.unconfirmed[:0]
	for _, a := range s.unconfirmed {
		if a.EndOffset <= lowest {
			confirmed = append(confirmed, a)
		} else {
			held = append(held, a)
		}
	}
	s.unconfirmed = held
	return true, confirmed
}

// check returns the next SyncStateSet: current without the slaves that lag or have lost data, plus the connected slaves
// that have caught up. A replica has caught up if it has reached target, the master's max offset at the previous check.
// lagging reports whether any member is behind.
func (s *syncStateSet) check(current, connected []election.Replica, target int64, progress func(election.Replica) replicaProgress) (next []election.Replica, lagging bool) {
	present := 0
	for _, r := range current {
		if progress(r).offset >= 0 {
			present++
			s.disconnectedChecks[r] = 0
		} else if _, known := s.disconnectedChecks[r]; known {
			s.disconnectedChecks[r]++
		}
	}
	for _, r := range current {
		p := progress(r)
		switch {
		case s.lostData(r, p), s.disconnectedChecks[r] >= maxDisconnectedChecks && present >= max(2, s.inSyncReplicas):
			s.laggingChecks[r] = maxLaggingChecks
		case p.offset >= target:
			s.laggingChecks[r] = 0
		default:
			s.laggingChecks[r]++
			lagging = true
		}
		if s.laggingChecks[r] < maxLaggingChecks || r == s.master {
			next = append(next, r)
		}
	}
	for _, r := range connected {
		if p := progress(r); !slices.Contains(next, r) && p.offset >= target && !p.metadataBehind && !p.metadataStale {
			s.laggingChecks[r] = 0
			next = append(next, r)
		}
	}
	return next, lagging
}

// lostData reports whether a member lacks confirmed messages, metadata or its vote, and so must not be elected.
func (s *syncStateSet) lostData(r election.Replica, p replicaProgress) bool {
	return p.removed || p.logReplaced || p.metadataStale || p.offset >= 0 && p.offset < s.confirmOffset && r != s.master
}

// masterStalled reports whether the master's own fsync has lagged for as long as would evict a slave.
func (s *syncStateSet) masterStalled() bool { return s.laggingChecks[s.master] >= maxLaggingChecks }
