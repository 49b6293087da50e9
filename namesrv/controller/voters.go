// SPDX-License-Identifier: Apache-2.0

// voters.go: GET_VOTERS(9467) and UPDATE_VOTERS(9468), which list and change the members of the quorum, and the check
// behind /readyz?sync. Java has none of them.

package controller

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"rocketd/internal/raft/raftnode"
	"rocketd/protocol"
	"rocketd/remoting"
)

// maxMemberBytes limits a new member's entry, because all entries are part of the Raft configuration.
const maxMemberBytes = 600

func (m member) voter() raftnode.Voter {
	return raftnode.Voter{ID: m.raftID, Name: m.id, Addr: m.raftAddr, RequestAddr: m.addr}
}

// members returns the current members: in the order of the configuration, and then those that it lacks.
func (s *Server) members() (members []member) {
	for _, m := range s.machine.voter.Members() {
		members = append(members, member{id: m.Name, raftID: m.ID, raftAddr: m.Addr, addr: m.RequestAddr})
	}
	position := func(m member) uint { // the -1 of an unlisted member sorts last
		return uint(slices.IndexFunc(s.quorum.members, func(listed member) bool { return listed.id == m.id }))
	}
	slices.SortStableFunc(members, func(a, b member) int { return cmp.Compare(position(a), position(b)) })
	return members
}

// raftAddrs returns the current members' addresses for Raft.
func (s *Server) raftAddrs(context.Context) (addrs []string) {
	for _, m := range s.machine.voter.Members() {
		addrs = append(addrs, m.Addr)
	}
	return addrs
}

// parseEntry reads a member: ID-HOST:PORT, or with jRaft its Raft address and its address for requests.
func (q *quorum) parseEntry(entry string) (m member, ok bool) {
	if q.jRaft {
		m.raftAddr, m.addr, _ = strings.Cut(entry, ",")
		m.id = m.raftAddr
	} else {
		m.id, m.addr, _ = strings.Cut(entry, "-")
		m.raftAddr = m.addr
	}
	return m, m.id != "" && isAddr(m.addr) && isAddr(m.raftAddr)
}

func (q *quorum) formatEntry(v raftnode.Voter) string {
	if q.jRaft {
		return v.Addr + "," + v.RequestAddr
	}
	return v.Name + "-" + v.Addr
}

func (s *Server) getVoters(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	if err := s.machine.confirmLeader(); err != nil {
		return nil, err
	}
	return nil, c.SetJSONBody(s.machine.voter.Describe(s.quorum.formatEntry))
}

func (s *Server) updateVoters(_ context.Context, _ *remoting.Call, h *protocol.UpdateVotersHeader) (*protocol.Empty, error) {
	if s.machine.leading() == nil || s.machine.state.Load().version == 0 { // the takeover queries the configured members
		return nil, errNotLeader
	}
	if h.Remove != "" && h.Add == "" {
		return nil, s.machine.voter.Remove(h.Remove, nil)
	}
	if added, ok := s.quorum.parseEntry(h.Add); ok && h.Remove == "" && len(h.Add) <= maxMemberBytes && !strings.ContainsAny(h.Add, "; \n") {
		return nil, s.machine.voter.Add(added.voter())
	}
	return nil, protocol.Errorf(protocol.ControllerInvalidRequest, "add=%.100q, remove=%.100q: either add a member as in %s, or remove one by its id",
		h.Add, h.Remove, s.quorum.formatEntry(s.quorum.self.voter()))
}

// CheckInSync returns nil if this member counts for the quorum, so that another one may be restarted.
func (s *Server) CheckInSync(context.Context) error {
	if err := s.CheckReady(); err != nil {
		return err
	}
	return s.machine.voter.CheckVoter()
}
