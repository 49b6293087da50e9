// SPDX-License-Identifier: Apache-2.0

// change.go: online changes of the members, one at a time. A new member is a non-voter until it has caught up; whoever is
// leader then promotes it, so no crash leaves a change half done.

package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"rocketd/protocol"
)

const (
	// maxMembers limits a group that is changed online.
	maxMembers = 9
	// minVoters is the smallest group that tolerates a failure.
	minVoters = 3
	// promoteInterval is how often the leader checks whether a non-voter has caught up.
	promoteInterval = 500 * time.Millisecond
)

// errNotLeader means that the change must be requested from the leader. It may have been committed nevertheless.
var errNotLeader = protocol.Errorf(protocol.ControllerNotLeader, "this voter is not the Raft leader")

// report is the state of one member.
type report struct {
	Member
	Leader  bool
	Problem error // why the member cannot vote now; nil if it can
}

// Describe queries all members. format returns a member's entry in the syntax of the key.
func (n *Node) Describe(format func(Voter) string) (all protocol.Voters) {
	for _, r := range n.queryMembers() {
		state := protocol.VoterState{ID: r.Label(), Addr: r.Addr, Entry: format(r.Voter), Role: "voter"}
		if r.Leader {
			state.Role = "leader"
		} else if r.NonVoter {
			state.Role = "non-voter"
		}
		if r.Problem != nil {
			state.Problem = r.Problem.Error()
		}
		all.Members = append(all.Members, state)
	}
	return all
}

func (n *Node) queryMembers() (reports []report) {
	m, leader, committed := n.current(), raft.ServerID(""), uint64(0)
	if r := n.raft.Load(); r != nil {
		if _, leader = r.LeaderWithID(); r.State() == raft.Leader {
			committed = r.CommitIndex()
		}
	}
	all := make([]Voter, len(m.Members))
	for i, member := range m.Members {
		all[i] = member.Voter
	}
	for round := range 2 { // a healthy member may get the last entry a moment after it was committed
		if round > 0 {
			<-n.Clock.After(surveyInterval)
		}
		reports = reports[:0]
		for i, r := range n.queryEach(all) {
			switch {
			case r.err != nil:
			case r.Group.Group != m.Group:
				r.err = errors.New("it has not joined this group; compare its " + n.VotersKey)
			case !r.Votes:
				r.err = errors.New("it has no Raft state yet, or its disk has failed")
			case r.LastIndex < committed:
				r.err = errBehind
			}
			reports = append(reports, report{m.Members[i], leader == idOf(all[i].ID), r.err})
		}
		if !slices.ContainsFunc(reports, func(r report) bool { return errors.Is(r.Problem, errBehind) }) {
			break
		}
	}
	return reports
}

var errBehind = errors.New("its Raft log is behind")

// change runs f on the leader, once all earlier changes are committed. Its error is a *protocol.Error.
func (n *Node) change(f func(r *raft.Raft, m *membership) error) error {
	n.changing <- struct{}{}
	defer func() { <-n.changing }()
	r := n.raft.Load()
	if r == nil || n.Await(r.Barrier(Timeout)) != nil {
		return errNotLeader
	}
	n.changeTerm = r.CurrentTerm()
	err := f(r, n.current())
	if err != nil && !errors.Is(err, errNotLeader) {
		return protocol.Errorf(protocol.ControllerInvalidRequest, "%v", err)
	}
	return err
}

// commit proposes a new configuration, unless the leadership has changed since the decision.
func (n *Node) commit(r *raft.Raft, propose func(raft.ServerID, raft.ServerAddress, uint64, time.Duration) raft.IndexFuture, id int64, addr raft.ServerAddress) error {
	if r.CurrentTerm() != n.changeTerm {
		return errNotLeader
	}
	if err := n.Await(propose(idOf(id), addr, 0, Timeout)); err != nil {
		n.Log.Warn().Err(err).Msg("failed to commit a change of the members, which may still take effect")
		return errNotLeader
	}
	return nil
}

// Add adds v as a non-voter. A voter with a Name gets its ID here. Adding a member again does nothing.
func (n *Node) Add(v Voter) error {
	return n.change(func(r *raft.Raft, m *membership) error {
		other, taken := m.member(func(other Voter) bool {
			return other.Label() == v.Label() || other.Addr == v.Addr || v.RequestAddr != "" && other.RequestAddr == v.RequestAddr
		})
		switch {
		case taken && other.sameEntry(v):
			return nil
		case taken:
			return fmt.Errorf("the member %s has the same id or address: remove it first", other)
		case len(m.Members) >= maxMembers:
			return fmt.Errorf("the group has reached the limit of %d members", maxMembers)
		}
		if err := checkUpgraded(n.queryMembers()); err != nil {
			return err
		}
		if v.Name != "" {
			v.ID = m.idFor(v.Name)
		}
		next := m.next(v)
		if err := n.commit(r, r.AddNonvoter, v.ID, next.encode()); err != nil {
			return err
		}
		n.Log.Warn().Stringer("member", v).Msg("added a member to the Raft group; it becomes a voter when it has caught up")
		return nil
	})
}

// idFor returns the id that a name had before, or else an unused one.
func (d *directory) idFor(name string) (id int64) {
	for _, v := range d.Known {
		if v.Name == name {
			return v.ID
		}
		id = max(id, v.ID)
	}
	return id + 1
}

// next returns the next version of the directory, with newest as its last entry.
func (m *membership) next(newest Voter) directory {
	known := append(slices.DeleteFunc(slices.Clone(m.Known), newest.sameEntry), newest)
	if len(known) > maxKnown {
		oldest := slices.IndexFunc(known, func(v Voter) bool { _, isMember := m.member(v.sameEntry); return !isMember })
		known = slices.Delete(known, oldest, oldest+1)
	}
	return directory{Version: m.Version + 1, Group: m.Group, Known: known}
}

// checkUpgraded fails if a voter may run a release that would reject the group's connections after a change.
func checkUpgraded(reports []report) error {
	for _, r := range reports {
		if errors.Is(r.Problem, errNoStatus) && !r.NonVoter {
			return fmt.Errorf("the voter %s accepts connections, but %w. Upgrade or stop it", r.Voter, r.Problem)
		}
	}
	return nil
}

// Remove removes a member. Removing a former member again does nothing. allow, if not nil, can reject the removal. A
// leader that is to be removed transfers its leadership and responds with CONTROLLER_NOT_LEADER.
func (n *Node) Remove(label string, allow func() error) error {
	return n.change(func(r *raft.Raft, m *membership) error {
		labeled := func(v Voter) bool { return v.Label() == label }
		removed, isMember := m.member(labeled)
		if _, former := m.find(labeled); !isMember && former {
			return nil
		} else if !isMember {
			return fmt.Errorf("%.100q is not a member; the members are %s", label, m)
		}
		reports := n.queryMembers()
		var err error
		if allow != nil {
			err = allow()
		}
		if err == nil && !removed.NonVoter {
			err = checkRemoval(reports, removed.ID)
		}
		if err != nil {
			return err
		}
		self, _ := m.byID(n.self())
		if removed.ID == self.ID {
			successor := reports[slices.IndexFunc(reports, func(r report) bool { return r.ID != self.ID && !r.NonVoter && r.Problem == nil })]
			_ = n.Transfer(r, successor.ID) // the repeated request retries
			return errNotLeader
		}
		next := m.next(self.Voter) // the leader takes the directory, which may be in the address of the removed server
		if err := n.commit(r, r.AddVoter, self.ID, next.encode()); err != nil {
			return err
		}
		remove := func(id raft.ServerID, _ raft.ServerAddress, index uint64, timeout time.Duration) raft.IndexFuture {
			return r.RemoveServer(id, index, timeout)
		}
		if err := n.commit(r, remove, removed.ID, ""); err != nil {
			return err
		}
		n.Log.Warn().Stringer("member", removed).Msg("removed a member from the Raft group")
		return nil
	})
}

// checkRemoval fails if the voters other than id have no quorum. A group may have fewer than minVoters only because it
// has dropped a voter that was down anyway.
func checkRemoval(reports []report, id int64) error {
	var others []report
	var down []string
	removedVotes := false
	for _, r := range reports {
		switch {
		case r.ID == id:
			removedVotes = r.Problem == nil
		case !r.NonVoter:
			if others = append(others, r); r.Problem != nil {
				down = append(down, fmt.Sprintf("%s: %v", r.Voter, r.Problem))
			}
		}
	}
	switch voting := len(others) - len(down); {
	case voting <= len(others)/2:
		return fmt.Errorf("the group would lose its quorum: only %d of the remaining %d voters can vote (%s)", voting, len(others), strings.Join(down, "; "))
	case len(others) < minVoters && removedVotes:
		return fmt.Errorf("the remaining %d voters would lose their quorum at the next failure: add the replacement first", len(others))
	}
	return checkUpgraded(others)
}

// promoteNonVoters makes the non-voters that have caught up voters, whenever this voter is the leader, until ctx ends.
func (n *Node) promoteNonVoters(ctx context.Context, r *raft.Raft) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.Clock.After(promoteInterval):
		}
		if m := n.current(); r.State() != raft.Leader || len(m.voters()) == len(m.Members) {
			continue
		}
		for _, member := range n.queryMembers() {
			if member.NonVoter && member.Problem == nil {
				_ = n.promote(member.Voter) // the next check retries
			}
		}
	}
}

// promote keeps the member's address in the Raft configuration. Changing the address of a follower is a data race in
// hashicorp/raft, whose replication reads it without a lock.
func (n *Node) promote(v Voter) error {
	return n.change(func(r *raft.Raft, m *membership) error {
		i := slices.IndexFunc(m.servers, func(s raft.Server) bool { return s.ID == idOf(v.ID) })
		if member, _ := m.member(v.sameEntry); i < 0 || !member.NonVoter {
			return nil
		}
		err := n.commit(r, r.AddVoter, v.ID, m.servers[i].Address)
		if err == nil {
			n.Log.Warn().Stringer("member", v).Msg("a new member has caught up with the Raft log and is now a voter")
		}
		return err
	})
}
