// SPDX-License-Identifier: Apache-2.0

// members.go: the current voters, and their online changes.

package vote

import (
	"errors"

	"rocketd/internal/raft/election"
	"rocketd/internal/raft/raftnode"
	"rocketd/protocol"
)

// CheckVoter returns nil if this voter counts for the quorum. If it only lacks a leader, the error is
// election.ErrNoLeader.
func (n *Node) CheckVoter() error {
	err := n.voter.CheckVoter()
	if errors.Is(err, raftnode.ErrNoLeader) {
		return election.ErrNoLeader
	}
	return err
}

// KnownVoters returns the members, including those that are still catching up.
func (n *Node) KnownVoters() (voters []election.Voter) {
	for _, m := range n.voter.Members() {
		voters = append(voters, election.Voter{ID: m.ID, Addr: m.Addr})
	}
	return voters
}

// CurrentVoters returns the members that have a vote. After an online change they may differ from Config.Voters.
func (n *Node) CurrentVoters() (voters []election.Voter) {
	for _, m := range n.voter.Members() {
		if !m.NonVoter {
			voters = append(voters, election.Voter{ID: m.ID, Addr: m.Addr})
		}
	}
	return voters
}

// DescribeVoters queries the state of all members.
func (n *Node) DescribeVoters() protocol.Voters { return n.voter.Describe(raftnode.Voter.String) }

// AddVoter adds a member, which becomes a voter when it has caught up. Only the Raft leader can do that.
func (n *Node) AddVoter(v election.Voter) error {
	return n.voter.Add(raftnode.Voter{ID: v.ID, Addr: v.Addr})
}

// RemoveVoter removes a member, unless the group would lose its quorum. Only the Raft leader can do that. It calls
// allow when no other change is in progress, and an error from it rejects the removal.
func (n *Node) RemoveVoter(id int64, allow func() error) error {
	return n.voter.Remove(raftnode.Voter{ID: id}.Label(), allow)
}
