// SPDX-License-Identifier: Apache-2.0

// Package dledger runs a replica group that is configured for DLedger (enableDLegerCommitLog) under rocketd's election.
// It adds what differs from electionVoters: the members' names, one port for all their connections, and the choice of
// the first master. DLedger's own protocol is not implemented.
//
// group.go: parses dLegerPeers. Java: DLedgerConfig, MemberState.
package dledger

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"rocketd/internal/raft/election"
)

// maxPeers limits the size of a group.
const maxPeers = 64

// Peer is an entry of dLegerPeers.
type Peer struct {
	Name string // such as n0
	ID   int64  // its brokerId as a slave: the number in Name plus 1
	Addr string
}

// Group is a DLedger group as one member's configuration describes it.
type Group struct {
	Name  string
	Peers []Peer // sorted by ID
	Self  Peer
}

// ParseGroup reads the keys dLegerGroup, dLegerPeers and dLegerSelfId.
func ParseGroup(name, peers, self string) (g Group, err error) {
	g.Name = name
	for entry := range strings.SplitSeq(peers, ";") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		p, ok := parsePeer(entry)
		switch {
		case !ok:
			return g, fmt.Errorf("dLegerPeers: %q is not of the form n0-host:port", entry)
		case slices.ContainsFunc(g.Peers, func(other Peer) bool { return other.ID == p.ID || other.Addr == p.Addr }):
			return g, fmt.Errorf("dLegerPeers: %q has the number or the address of another member", entry)
		case p.Name == self:
			g.Self = p
		}
		g.Peers = append(g.Peers, p)
	}
	slices.SortFunc(g.Peers, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	switch n := len(g.Peers); {
	case n == 0:
		return g, fmt.Errorf("enableDLegerCommitLog=true: dLegerPeers must list the members of the group, as in n0-host0:40911;n1-host1:40911;n2-host2:40911")
	case n == 2:
		return g, fmt.Errorf("dLegerPeers=%s: two members cannot tolerate a failure; add a third one, which may start with an empty store, to the list on all members", peers)
	case n > maxPeers:
		return g, fmt.Errorf("dLegerPeers: %d members, the limit is %d", n, maxPeers)
	case g.Self.ID == 0:
		return g, fmt.Errorf("dLegerSelfId=%s is not in dLegerPeers=%s: set it to this Broker's id in that list", self, peers)
	}
	return g, nil
}

func parsePeer(entry string) (p Peer, ok bool) {
	p.Name, p.Addr, _ = strings.Cut(entry, "-")
	host, port, err := net.SplitHostPort(p.Addr)
	if err != nil || host == "" || len(p.Name) < 2 {
		return p, false
	}
	number, numberErr := strconv.ParseUint(p.Name[1:], 10, 31)
	portNumber, portErr := strconv.ParseUint(port, 10, 16)
	p.ID = int64(number) + 1
	return p, numberErr == nil && portErr == nil && portNumber > 0
}

// Quorum returns how many members are a majority.
func (g *Group) Quorum() int { return len(g.Peers)/2 + 1 }

// ElectionVoters returns the members in the syntax of electionVoters.
func (g *Group) ElectionVoters() string {
	voters := make([]string, len(g.Peers))
	for i, p := range g.Peers {
		voters[i] = fmt.Sprintf("%d@%s", p.ID, p.Addr)
	}
	return strings.Join(voters, ";")
}

// RaftVoters returns the members under aliases, which Member.DialRaft resolves. Voters must agree on their list, but
// dLegerPeers may differ between members: behind NAT each has 0.0.0.0 as its own host.
func (g *Group) RaftVoters() (voters []election.Voter) {
	for _, p := range g.Peers {
		voters = append(voters, election.Voter{ID: p.ID, Addr: g.alias(p)})
	}
	return voters
}

func (g *Group) alias(p Peer) string { return url.QueryEscape(p.Name+"."+g.Name) + ":0" }

// NameOf returns the name of the member with a brokerId, or "".
func (g *Group) NameOf(id int64) string {
	if i := slices.IndexFunc(g.Peers, func(p Peer) bool { return p.ID == id }); i >= 0 {
		return g.Peers[i].Name
	}
	return ""
}

// IDsOf returns the brokerIds of the members in a list of names, such as preferredLeaderId, and the other names in it.
func (g *Group) IDsOf(names string) (ids []int64, unknown []string) {
	for name := range strings.SplitSeq(names, ";") {
		name = strings.TrimSpace(name)
		if i := slices.IndexFunc(g.Peers, func(p Peer) bool { return p.Name == name }); i >= 0 {
			ids = append(ids, g.Peers[i].ID)
		} else if name != "" {
			unknown = append(unknown, name)
		}
	}
	return ids, unknown
}
