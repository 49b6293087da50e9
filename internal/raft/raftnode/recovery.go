// SPDX-License-Identifier: Apache-2.0

// recovery.go: removes the delays of hashicorp/raft after a voter has failed or returned.

package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"rocketd/internal/base/run"
)

// The pause between attempts to replicate to an unreachable voter doubles within these limits.
const (
	minAppendRetryPause = 10 * time.Millisecond
	maxAppendRetryPause = Timeout / 4
)

// candidateSpacing exceeds the difference between two followers' last contacts, plus a round trip.
const candidateSpacing = Timeout / 5

// AppendEntries implements raft.Transport. It retries for as long as this voter replicates to the other one. Raft's own
// backoff grows to 10 s, cannot be configured, and does not end when the voter returns. Heartbeats fail as usual.
func (g *gate) AppendEntries(id raft.ServerID, at raft.ServerAddress, request *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	isHeartbeat := request.PrevLogEntry == 0 && len(request.Entries) == 0
	backoff := run.Backoff{Min: minAppendRetryPause, Max: maxAppendRetryPause}
	for {
		err := g.NetworkTransport.AppendEntries(id, at, request, resp)
		if err == nil || isHeartbeat {
			return err
		}
		select {
		case <-g.stopped:
			return err
		case <-g.n.Clock.After(backoff.Next()):
		}
		if !g.n.replicatesTo(id, request.Term) {
			return err
		}
	}
}

// replicatesTo reports whether this voter is still the leader of term, and id a member.
func (n *Node) replicatesTo(id raft.ServerID, term uint64) bool {
	r := n.raft.Load()
	_, isMember := n.current().member(func(v Voter) bool { return idOf(v.ID) == id })
	return isMember && r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// retryOnStaleConns repeats an idempotent RPC that fails without a timeout. Followers do not use their pooled connections
// between elections, so each one to a voter that has restarted since would cost an election round.
func (n *Node) retryOnStaleConns(call func() error) error {
	began := n.Clock.Now()
	err := call()
	for range maxPooledConns {
		if err == nil || isNewcomer(err) || n.Clock.Since(began) >= Timeout {
			break
		}
		err = call()
	}
	return err
}

// watchLeader makes this follower a candidate once its leader has been silent for leaderTimeout, until ctx ends. Raft's own
// timer takes up to three times as long, which leaves a failover no time for a second round of votes.
func (n *Node) watchLeader(ctx context.Context, r *raft.Raft) {
	for ctx.Err() == nil {
		pause := Timeout
		if _, leader := r.LeaderWithID(); leader != "" && r.State() == raft.Follower {
			if left := n.leaderTimeout() - n.Clock.Since(r.LastContact()); left > 0 {
				pause = left
			} else if err := fireFollowerTimer(r); err != nil {
				n.Log.Warn().Err(err).Msg("failed to start a Raft election early")
			}
		}
		run.Sleep(ctx, n.Clock, pause)
	}
}

// leaderTimeout grows with the voter's id, so that candidates do not split the votes. The first one loses, because the
// others still have a leader. That suits a voting NameServer, which has id 0 and would have to transfer leadership.
func (n *Node) leaderTimeout() time.Duration {
	return Timeout + time.Duration(n.rank())*candidateSpacing
}

// rank returns the number of voters with a lower id.
func (n *Node) rank() (lower int) {
	m := n.current()
	for _, v := range m.voters() {
		if v.ID < n.selfIn(m) {
			lower++
		}
	}
	return lower
}

// spaceRepeatedElection delays a won pre-vote by the voter's rank, if the previous term had no leader. Random timeouts do not
// separate two candidates while one of them keeps pausing: both pre-votes end with the pause, and the votes split again.
func (g *gate) spaceRepeatedElection(request *raft.RequestPreVoteRequest) {
	if request.Term <= request.LastLogTerm+1 {
		return
	}
	select {
	case <-g.stopped:
	case <-g.n.Clock.After(time.Duration(g.n.rank()) * candidateSpacing / 2):
	}
}

// fireFollowerTimer makes Raft check for a silent leader now. It does that whenever its heartbeat timeout is lowered.
func fireFollowerTimer(r *raft.Raft) error {
	normal := r.ReloadableConfig()
	longer := normal
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	return errors.Join(r.ReloadConfig(longer), r.ReloadConfig(normal))
}
