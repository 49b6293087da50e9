// SPDX-License-Identifier: Apache-2.0

// quorum.go: finds out why a voter has no Raft leader, and logs the loss and the return of the quorum.

package raftnode

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
)

// connClosed matches the errors of a connection that the peer has closed. Raft's codec preserves only the error text.
var connClosed = regexp.MustCompile(`EOF|reset by peer|forcibly closed`)

// describeUnreachable formats a voter and the error from probing it, for the server log.
func (n *Node) describeUnreachable(v Voter, err error) string {
	if connClosed.MatchString(err.Error()) {
		err = fmt.Errorf("the peer closed the connection: its %s differs, its innerLinkMode, ACL or trustedNetworks rejects this voter, "+
			"or this voter has not been added with mqadmin voters", n.VotersKey)
	}
	return fmt.Sprintf("%s: %v", v, err)
}

var errMissedChange = errors.New("the members were changed while this voter was down")

// monitorQuorum logs when there is no Raft leader, with the voters that are unreachable. It restarts Raft if the cause
// is that this voter has missed the first online change, and its key no longer gives the group's handshake.
func (n *Node) monitorQuorum(ctx context.Context, r *raft.Raft, restart context.CancelCauseFunc) {
	const threshold = 2 // consecutive checks without a leader before warning; one may be a normal leader change
	leaderless, logged := 0, ""
	if n.leaderless { // the lost quorum was already logged before Raft started
		leaderless, logged, n.leaderless = threshold, noMajority, false
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.Clock.After(quorumWarnAfter / threshold):
		}
		if _, leader := r.LeaderWithID(); leader != "" {
			if leaderless >= threshold {
				n.Log.Info().Msg("the Raft quorum is restored: the voters can elect a master again")
			}
			leaderless, logged = 0, ""
			n.reported.Store(nil)
			continue
		}
		m, others := n.current(), n.queryAll()
		if others.newest != nil && others.newest.Group != m.Group {
			n.missedChange.Store(true)
			restart(errMissedChange)
			return
		}
		if earlier := n.reported.Load(); others.newest != nil && (earlier == nil || earlier.last.before(others.last)) {
			n.reported.Store(&others)
		}
		_, isMember := n.ownMember()
		leaderless++
		switch {
		case leaderless < threshold:
		case !isMember && logged != notMember:
			logged = notMember
			n.Log.Warn().Msg(notMember)
		case isMember && logged != noMajority:
			logged = noMajority
			n.Log.Warn().Array("silent", n.unreachableVoters(m)).Msg(noMajority)
		}
	}
}

// ownMember returns this voter's entry in the most recent Raft log that it knows. That may be another voter's, because the
// leader does not send a removal to a member that is unreachable, or has a request in flight.
func (n *Node) ownMember() (Member, bool) {
	m := n.current()
	if others := n.reported.Load(); others != nil && !slices.Equal(others.newest.Members, m.Members) {
		if own := n.ownStatus(); own.last().before(others.last) {
			m = others.newest
		}
	}
	return m.member(n.own().sameEntry)
}

// unreachableVoters probes the other voters, and describes those that fail.
func (n *Node) unreachableVoters(m *membership) *zerolog.Array {
	unreachable := zerolog.Arr()
	for _, v := range m.voters() {
		if v.ID != n.selfIn(m) {
			if err := n.Probe(v.ID); err != nil {
				unreachable.Str(n.describeUnreachable(v, err))
			}
		}
	}
	return unreachable
}
