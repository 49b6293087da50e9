// SPDX-License-Identifier: Apache-2.0

// successor.go: detects that an elected master may have been replaced without knowing it. Such a master cannot acknowledge
// a send, but could still serve requests that write nothing to the commit log. Java has no such check.

package replication

import (
	"context"
	"slices"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/failure"
	"rocketd/internal/raft/election"
	"rocketd/protocol"
)

// maxReportGap is the longest time between two polls of a slave that follows this master.
const maxReportGap = 2 * SyncInterval

// CheckStillMaster fails if this elected master may have a successor. That would be an in-sync replica, and would no longer
// confirm a metadata version. It blocks for up to confirmWait.
func (m *Manager) CheckStillMaster() error {
	r, isElected := m.Role.(*electedMaster)
	if !isElected {
		return nil
	}
	ctx, cancel := clockwork.WithTimeout(context.Background(), m.Clock, confirmWait)
	defer cancel()
	if r.awaitElectable(ctx, m.versions.increment()) != nil {
		return failure.Replicas.Errorf(protocol.SystemBusy, "the in-sync replicas have not confirmed that this broker is still their master")
	}
	return nil
}

// MayHaveSuccessor is the test of CheckStillMaster for frequent requests. It does not wait, and so can be some seconds late.
func (m *Manager) MayHaveSuccessor() bool {
	r, isElected := m.Role.(*electedMaster)
	if !isElected || r.epoch.mode.isConfirmedMaster() {
		return false
	}
	if state, _, _ := r.epoch.voter.Look(); state.Epoch != r.epoch.state.Epoch || r.blocked.Load() {
		return true
	}
	reported := r.versions.reportedSince(r.Clock.Now().Add(-maxReportGap))
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.set.required, func(replica election.Replica) bool {
		if replica == r.epoch.self {
			return false
		}
		isSilent := r.ha.Who(replica.Broker).TellsSettings && !slices.Contains(reported, replica.Broker)
		return isSilent || r.offsetOf(replica) < 0
	})
}
