// SPDX-License-Identifier: Apache-2.0

// fsm.go: the Raft state machine, which holds one election.State.

package vote

import (
	"context"
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"rocketd/compat/fastjson"
	"rocketd/internal/raft/election"
	"rocketd/internal/raft/raftnode"
)

// errStaleVersion rejects a change that is not based on the current state.
var errStaleVersion = errors.New("the election state was changed concurrently")

// fsm applies Raft log entries to a node's state.
type fsm struct{ n *Node }

func (m fsm) Reset()                                  { m.n.set(election.State{}) }
func (m fsm) Serve(ctx context.Context, r *raft.Raft) { m.n.watchLeadership(ctx, r) }
func (m fsm) StepDown()                               { m.n.setLeads(false) }

// Apply replaces the state. It returns an error unless the new version directly follows the current one.
func (m fsm) Apply(entry *raft.Log) any {
	var next election.State
	if err := fastjson.Unmarshal(entry.Data, &next); err != nil {
		return err
	}
	if next.Version != m.n.State().Version+1 {
		return errStaleVersion
	}
	m.n.set(next)
	return nil
}

func (m fsm) Snapshot() (raft.FSMSnapshot, error) { return raftnode.JSONSnapshot(m.n.State()), nil }

// Restore loads a Raft snapshot, unless the state in memory is newer: an older state would make this Broker follow a
// former master again.
func (m fsm) Restore(r io.ReadCloser) error {
	var s election.State
	if err := raftnode.ReadJSONSnapshot(r, &s); err != nil {
		return err
	}
	if s.Version > m.n.State().Version {
		m.n.set(s)
	}
	return nil
}
