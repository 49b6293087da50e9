// SPDX-License-Identifier: Apache-2.0

// gate.go: filters Raft RPCs so that a voter without Raft state (a newcomer) neither grants nor requests votes.

package raftnode

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"rocketd/internal/base/run"
)

// errNewcomer rejects RPCs to a voter without Raft state. Other voters match its text, so it must not change.
var errNewcomer = errors.New("the voter cannot vote yet, because it has no Raft state")

func isNewcomer(err error) bool { return err != nil && err.Error() == errNewcomer.Error() }

type gate struct {
	*raft.NetworkTransport
	n              *Node
	term           uint64      // the highest Raft term on disk at startup
	acceptsEntries atomic.Bool // Raft may receive log entries and snapshots
	rpcs           chan raft.RPC
	stopped        <-chan struct{} // closed when Raft stops
}

// Consumer returns the RPCs that Raft must handle.
func (g *gate) Consumer() <-chan raft.RPC { return g.rpcs }

// RequestVote implements raft.Transport. It fails while this voter may not vote.
func (g *gate) RequestVote(id raft.ServerID, at raft.ServerAddress, request *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !g.n.Votes() {
		return errNewcomer
	}
	return g.n.retryOnStaleConns(func() error { return g.NetworkTransport.RequestVote(id, at, request, resp) })
}

// RequestPreVote implements raft.WithPreVote. It fails while this voter may not vote.
func (g *gate) RequestPreVote(id raft.ServerID, at raft.ServerAddress, request *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !g.n.Votes() {
		return errNewcomer
	}
	err := g.n.retryOnStaleConns(func() error { return g.NetworkTransport.RequestPreVote(id, at, request, resp) })
	if err == nil && resp.Granted {
		g.spaceRepeatedElection(request)
	}
	return err
}

// forward passes incoming RPCs to Raft until ctx ends.
func (g *gate) forward(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-g.NetworkTransport.Consumer():
			if g.intercept(rpc) {
				continue
			}
			select {
			case <-ctx.Done():
			case g.rpcs <- rpc:
			}
		}
	}
}

// intercept responds to an RPC that Raft must not see yet, and reports whether it did.
func (g *gate) intercept(rpc raft.RPC) bool {
	open := g.n.Votes()
	switch request := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		if !g.n.isComparison(request) {
			break
		}
		if open = g.acceptsEntries.Load(); !open { // this voter's Raft log is empty, so it is not ahead of the sender's
			rpc.Respond(&raft.RequestPreVoteResponse{Term: g.term, Granted: true}, nil)
			return true
		}
	case *raft.AppendEntriesRequest:
		open = g.acceptsEntries.Load()
	case *raft.InstallSnapshotRequest:
		if open = g.acceptsEntries.Load(); !open {
			run.Spawn("reject snapshot", func() { // the sender writes the whole snapshot before it reads the response
				_, _ = io.Copy(io.Discard, rpc.Reader)
				rpc.Respond(nil, errNewcomer)
			})
			return true
		}
	}
	if !open {
		rpc.Respond(nil, errNewcomer)
	}
	return !open
}
