// SPDX-License-Identifier: Apache-2.0

// syncgate.go: decides /readyz?sync: whether this replica is in sync and able to vote, so that the next server may be
// restarted. The state of the other slaves never matters. Java has no such check.

package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/internal/raft/election"
	"rocketd/protocol"
)

const (
	// failoverGrace exceeds the time of a failover, and the usual period of a probe.
	failoverGrace = 15 * time.Second
	// syncCheckTimeout limits each query of one check.
	syncCheckTimeout = 2 * time.Second
	// catchUpWait is how long a slave may take to reach the max offset that its master has just reported.
	catchUpWait = 500 * time.Millisecond
)

// unknownError means that a replica cannot tell whether it is in sync, as during a failover.
type unknownError struct{ error }

// Serving is the state of the Broker around a Manager.
type Serving struct {
	Starting     error // nil once the store and the ports are open
	Unregistered error // nil once a NameServer has accepted the registration
	Stopping     bool
}

// SyncGate remembers the recent checks of one process, through all its epochs. The zero value is ready for use.
type SyncGate struct {
	mu              sync.Mutex
	checked         time.Time // the last check; the other fields are void once it is older than failoverGrace
	passed          bool      // the result of that check
	epoch           int64     // in which the replica was last in sync
	failingSince    time.Time
	masterlessSince time.Time
}

// Check returns nil if m's Broker is in sync and able to vote. It also does so in two cases in which no replica is:
// during a failover if this one was in sync before, and while the group has no master, which an update may repair.
func (g *SyncGate) Check(ctx context.Context, m *Manager, b Serving) error {
	leaderless, err := m.checkVote()
	epoch, masterless := int64(0), false
	switch {
	case err != nil:
	case b.Stopping && (m.epoch == nil || !m.epoch.deposed.Load()):
		err = errors.New("the broker is stopping")
	case b.Stopping:
		err = unknownError{errors.New("the broker is changing its role")}
	case b.Starting != nil:
		err = unknownError{b.Starting}
	default:
		if m.epoch != nil {
			epoch = m.epoch.Number()
		}
		if err = m.checkInSync(ctx); err == nil && cmp.Or(leaderless, b.Unregistered) != nil {
			err = unknownError{cmp.Or(leaderless, b.Unregistered)}
		}
		masterless = errors.As(err, new(unknownError)) && m.isMasterless(ctx)
	}
	return g.record(m.Clock.Now(), err, epoch, masterless)
}

func (g *SyncGate) record(now time.Time, err error, epoch int64, masterless bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(g.checked) > failoverGrace {
		g.passed, g.failingSince, g.masterlessSince = false, time.Time{}, time.Time{}
	}
	g.checked = now
	lasted := func(since *time.Time, holds bool) bool {
		if !holds {
			*since = time.Time{}
		} else if since.IsZero() {
			*since = now
		}
		return holds && now.Sub(*since) >= failoverGrace
	}
	failingLong, masterlessLong := lasted(&g.failingSince, err != nil), lasted(&g.masterlessSince, masterless)
	if err == nil {
		g.passed, g.epoch = true, epoch
		return nil
	}
	failover := errors.As(err, new(unknownError)) || epoch > g.epoch // a new master first has to take its slaves in
	if g.passed = masterlessLong || g.passed && (masterless || failover && !failingLong); g.passed {
		return nil
	}
	return err
}

// checkVote fails if this Broker should vote and cannot. If it only lacks a Raft leader, that is the first result.
func (m *Manager) checkVote() (leaderless, err error) {
	if m.epoch != nil {
		if v, ok := m.epoch.voter.(raftVoter); ok {
			err = v.CheckVoter()
		}
	}
	if errors.Is(err, election.ErrNoLeader) {
		return err, nil
	}
	return nil, err
}

func (m *Manager) checkInSync(ctx context.Context) error {
	switch err := m.store.Writeable(); {
	case err != nil:
		return err
	case m.slave != nil:
		return m.slave.checkInSync(ctx)
	case m.CheckReadable() != nil:
		return unknownError{errors.New("this master waits for its in-sync replicas to catch up")}
	case m.epoch != nil && !m.epoch.voter.Leads():
		return unknownError{errors.New("this master has lost its quorum")}
	}
	return nil
}

// MayLackMessages reports whether a lookup with this request code may miss messages, consumer offsets or locks: on a slave outside the
// sync state set of an elected master, or on a new slave of a static master that has yet to catch up. If the latter's commit log
// starts at 0, it does report its queue offsets, because scripts poll them.
func (m *Manager) MayLackMessages(code int32) bool {
	if m.slave == nil {
		return false
	}
	if m.epoch == nil {
		isNew := m.startOffset == 0 && !m.slave.hadMasterState.Load() && !m.slave.mode.is(acting)
		switch code {
		case protocol.SearchOffsetByTimestamp, protocol.ViewMessageByID, protocol.QueryConsumerOffset, protocol.LockBatchMQ:
			return isNew
		}
		return isNew && m.store.Marks().Min > 0
	}
	state, _, _ := m.epoch.voter.Look()
	return !slices.Contains(state.InSync, m.epoch.self)
}

// checkInSync queries the master, because this slave's own view may date from before its restart.
func (s *slave) checkInSync(ctx context.Context) error {
	addr := s.masterAddr()
	if addr == "" {
		return unknownError{errors.New("this slave knows no master")}
	}
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, syncCheckTimeout)
	defer cancel()
	wasMember := s.isMember() // the master may evict this slave as slow after its response
	var status protocol.HAStatus
	if err := s.callJSON(ctx, addr, request(protocol.GetBrokerHAStatus), &status); err != nil {
		return unknownError{fmt.Errorf("the master %s does not report its slaves: %w", addr, err)}
	} else if !status.Master {
		return unknownError{fmt.Errorf("%s is no longer the master", addr)}
	} else if !s.connected() {
		return errors.New("this slave does not replicate from its running master")
	}
	for began := s.Clock.Now(); s.maxOffset() < status.MasterCommitLogMaxOffset; run.Sleep(ctx, s.Clock, catchUpWait/50) {
		if s.Clock.Since(began) >= catchUpWait || ctx.Err() != nil {
			return fmt.Errorf("this slave is %d bytes behind its master", status.MasterCommitLogMaxOffset-s.maxOffset())
		}
	}
	if !s.syncedOnce.Load() || s.stale.Load() {
		return errors.Join(errors.New("this slave has not replicated its master's metadata"), s.features.checkInSync())
	}
	if s.epoch != nil {
		if c, ok := s.epoch.mode.(*ControllerMode); ok && c.config.Learner {
			return nil
		}
		evicted := func(c protocol.HAConnection) bool { return isEvicted(c.Slow) && c.Slow.BrokerID == s.epoch.self.Broker }
		if slices.ContainsFunc(status.HAConnectionInfo, evicted) {
			return nil // it has just caught up, and the master readmits it when another replica stops
		}
		if !wasMember && !s.isMember() {
			s.epoch.mode.roleChanged() // a controller's record is otherwise polled only every few seconds
			return errors.New("this slave is not in the SyncStateSet")
		}
	}
	conns, own := status.HAConnectionInfo, s.client.LocalAddr()
	if i := slices.IndexFunc(conns, func(c protocol.HAConnection) bool { return strings.TrimPrefix(c.Addr, "/") == own }); i >= 0 {
		conns = conns[i : i+1] // behind NAT no address matches, and all slaves must be in sync
	}
	if len(conns) == 0 || slices.ContainsFunc(conns, func(c protocol.HAConnection) bool { return !c.InSync && !isEvicted(c.Slow) }) {
		return errors.New("the master does not count this slave as in sync yet")
	}
	return nil
}

// isMember reports whether this slave knows that it is in the SyncStateSet.
func (s *slave) isMember() bool {
	if s.epoch == nil {
		return false
	}
	state, _, _ := s.epoch.voter.Look()
	return slices.Contains(brokerIDs(state.InSync), s.epoch.self.Broker)
}

// isMasterless reports whether the NameServers respond, and know no master of this replica group.
func (m *Manager) isMasterless(ctx context.Context) bool {
	ctx, cancel := clockwork.WithTimeout(ctx, m.Clock, syncCheckTimeout)
	defer cancel()
	members, err := m.Cluster.AllMembers(ctx)
	return err == nil && members[0] == ""
}
