// SPDX-License-Identifier: Apache-2.0

// machine.go: the Raft state machine, which holds the metadata of all replica groups, and the leader's access to it.

package controller

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/notify"
	"rocketd/internal/raft/raftnode"
	"rocketd/protocol"
)

// barrierRetry is the pause before a leader retries to apply the entries of earlier terms.
const barrierRetry = 200 * time.Millisecond

var (
	errNotLeader    = protocol.Errorf(protocol.ControllerNotLeader, "The controller is not in leader state")
	errStaleVersion = errors.New("the controller's state was changed concurrently")
)

// record is a Raft log entry, with the groups that it replaces, or a snapshot, with all groups.
type record struct {
	Version int64    `json:"version"`
	Groups  []*group `json:"groups"`
}

// state is one immutable version of the metadata. Version 0 is the state before the takeover (takeover.go).
type state struct {
	version int64
	groups  map[string]*group
	brokers int // the number of replicas in all groups
}

func (s *state) with(r record) *state {
	next := &state{version: r.Version, groups: make(map[string]*group, len(s.groups)), brokers: s.brokers}
	maps.Copy(next.groups, s.groups)
	for _, g := range r.Groups {
		if g == nil {
			continue
		}
		next.brokers += len(g.Replicas) - len(next.group(g.Name).Replicas)
		if next.groups[g.Name] = g; !g.exists() {
			delete(next.groups, g.Name)
		}
	}
	return next
}

// group returns a group, which the caller must not modify. It is empty if the name is unknown.
func (s *state) group(name string) *group {
	if g := s.groups[name]; g != nil {
		return g
	}
	return newGroup(name)
}

// machine implements raftnode.Machine.
type machine struct {
	voter   *raftnode.Node
	clock   clockwork.Clock
	state   atomic.Pointer[state]
	raft    atomic.Pointer[raft.Raft] // nil while Raft is not running
	lead    atomic.Pointer[lead]      // nil unless this member is the leader and has applied all entries
	recheck notify.Signal             // triggers a new check of the leadership
	elected notify.Signal             // notified when this member has become the leader
}

// lead is one period of leadership.
type lead struct {
	raft  *raft.Raft
	term  uint64
	since time.Time
}

// Apply rejects an entry that does not directly follow the current version: it was decided on an older state, or Raft
// has restarted and applies it again.
func (m *machine) Apply(entry *raft.Log) any {
	var r record
	if err := fastjson.Unmarshal(entry.Data, &r); err != nil {
		return err
	}
	current := m.state.Load()
	if r.Version != current.version+1 {
		return errStaleVersion
	}
	m.state.Store(current.with(r))
	return nil
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	s := m.state.Load()
	return raftnode.JSONSnapshot(record{s.version, slices.Collect(maps.Values(s.groups))}), nil
}

// Restore loads a snapshot, unless the state in memory is newer.
func (m *machine) Restore(from io.ReadCloser) error {
	var r record
	err := raftnode.ReadJSONSnapshot(from, &r)
	if err == nil && r.Version > m.state.Load().version {
		m.state.Store(new(state).with(r))
	}
	return err
}

func (m *machine) Reset()    { m.state.Store(new(state)) }
func (m *machine) StepDown() { m.lead.Store(nil) }

// Serve keeps track of whether this member is the leader.
func (m *machine) Serve(ctx context.Context, r *raft.Raft) {
	m.raft.Store(r)
	defer m.raft.Store(nil)
	defer m.StepDown()
	for {
		var retry <-chan time.Time
		m.StepDown()
		if term := r.CurrentTerm(); r.State() == raft.Leader {
			if m.voter.AwaitBarrier(r) == nil {
				m.lead.Store(&lead{r, term, m.clock.Now()})
				m.elected.Notify()
			} else {
				retry = m.clock.After(barrierRetry)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-r.LeaderCh():
		case <-m.recheck:
		case <-retry:
		}
	}
}

// leading returns the current leadership, or nil. The leader may have been replaced without knowing it yet.
func (m *machine) leading() *lead {
	if l := m.lead.Load(); l != nil && l.raft.State() == raft.Leader && l.raft.CurrentTerm() == l.term {
		return l
	}
	return nil
}

// confirmLeader fails unless a majority confirms this member as the leader, so that no response shows a stale state.
func (m *machine) confirmLeader() error {
	if l := m.leading(); l == nil || m.voter.Await(l.raft.VerifyLeader()) != nil {
		return errNotLeader
	}
	return nil
}

// commit replicates changes that were decided on the state base. After an error they may still be committed; this
// member does not lead until the outcome is known.
func (m *machine) commit(l *lead, base *state, changed []*group) error {
	text, err := fastjson.Marshal(record{base.version + 1, changed})
	if err != nil {
		return err
	}
	change := l.raft.Apply(text, raftnode.Timeout)
	if err = m.voter.Await(change); err == nil {
		err, _ = change.Response().(error)
	}
	if err != nil {
		m.StepDown()
		m.recheck.Notify()
	}
	return err
}

// has reports whether a Broker is a member of a replica group.
func (s *state) has(cluster, name string, id int64) bool {
	g := s.groups[name]
	return g != nil && g.Cluster == cluster && g.has(id)
}
