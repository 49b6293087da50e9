// SPDX-License-Identifier: Apache-2.0

// membership.go: who the members are, and how the stored Raft configuration relates to the configuration key. Until the
// first online change the key must list the stored ids, and gives their addresses. That change stores a directory of
// names and addresses in the Raft configuration. From then on the key only has to name current or former members.

package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"rocketd/compat/fastjson"
)

// maxKnown limits the entries of a directory. The oldest former members are dropped first.
const maxKnown = 64

// Voter is one member of a Raft group.
type Voter struct {
	ID   int64  `json:"id"`
	Addr string `json:"addr"` // host:port for Raft traffic
	// Name identifies a controller, whose ID in the key is only its position and is not used after an online change.
	Name        string `json:"name,omitempty"`
	RequestAddr string `json:"requestAddr,omitempty"` // a controller's address for requests
}

// Label returns the name by which an operator knows the voter.
func (v Voter) Label() string { return cmp.Or(v.Name, strconv.FormatInt(v.ID, 10)) }

func (v Voter) String() string { return v.Label() + "@" + v.Addr }

func (v Voter) sameEntry(other Voter) bool {
	return v.Label() == other.Label() && v.Addr == other.Addr && v.RequestAddr == other.RequestAddr
}

// Member is a voter in the Raft configuration.
type Member struct {
	Voter
	NonVoter bool `json:"nonVoter,omitempty"` // it has been added and is still catching up
}

// directory has the names and addresses of a group's members. A change writes it as JSON into the address of one Raft
// server, because Raft then replicates and snapshots it with the configuration, and has it at hand before an election.
type directory struct {
	Version int64   `json:"version"` // 0: the directory is the key
	Group   string  `json:"group"`   // the digest of the handshake that the group had at its first change
	Known   []Voter `json:"known"`   // current and former members, oldest first
}

// find returns the newest entry for which match is true.
func (d *directory) find(match func(Voter) bool) (Voter, bool) {
	for _, v := range slices.Backward(d.Known) {
		if match(v) {
			return v, true
		}
	}
	return Voter{}, false
}

func (d *directory) knows(entry Voter) bool { return slices.ContainsFunc(d.Known, entry.sameEntry) }

// membership is a Raft configuration with its directory. It is immutable.
type membership struct {
	directory
	Members []Member `json:"members"`

	servers []raft.Server // the configuration that it was decoded from
}

// decode returns the membership of a Raft configuration. It uses fallback unless the configuration has a directory.
func decode(c raft.Configuration, fallback directory) *membership {
	m, stored := &membership{directory: fallback, servers: c.Servers}, int64(0)
	for _, s := range c.Servers {
		var d directory
		if strings.HasPrefix(string(s.Address), "{") && fastjson.Unmarshal([]byte(s.Address), &d) == nil && d.Version > stored {
			m.directory, stored = d, d.Version
		}
	}
	for _, s := range c.Servers {
		v, known := m.find(func(v Voter) bool { return idOf(v.ID) == s.ID })
		if !known {
			v.ID, _ = strconv.ParseInt(string(s.ID), 10, 64) // idOf wrote it
			v.Addr = string(s.Address)
		}
		m.Members = append(m.Members, Member{v, s.Suffrage != raft.Voter})
	}
	return m
}

// configuration is the inverse of decode.
func (m *membership) configuration() (c raft.Configuration) {
	for i, member := range m.Members {
		s := raft.Server{ID: idOf(member.ID), Address: raft.ServerAddress(member.Addr)}
		if member.NonVoter {
			s.Suffrage = raft.Nonvoter
		}
		if i == 0 && m.changed() {
			s.Address = m.encode()
		}
		c.Servers = append(c.Servers, s)
	}
	return c
}

func (d *directory) encode() raft.ServerAddress {
	text, _ := fastjson.Marshal(d) // cannot fail for this type
	return raft.ServerAddress(text)
}

// changed reports whether the members have ever been changed online.
func (d *directory) changed() bool { return d.Version > 0 }

func (m *membership) member(match func(Voter) bool) (Member, bool) {
	if i := slices.IndexFunc(m.Members, func(member Member) bool { return match(member.Voter) }); i >= 0 {
		return m.Members[i], true
	}
	return Member{}, false
}

func (m *membership) byID(id int64) (Member, bool) {
	return m.member(func(v Voter) bool { return v.ID == id })
}

// voters returns the members that have a vote.
func (m *membership) voters() (voters []Voter) {
	for _, member := range m.Members {
		if !member.NonVoter {
			voters = append(voters, member.Voter)
		}
	}
	return voters
}

func (m *membership) String() string {
	var entries []string
	for _, member := range m.Members {
		entries = append(entries, member.String())
	}
	return strings.Join(entries, ";")
}

// configured returns the membership that the key describes.
func (n *Node) configured() *membership {
	m := &membership{Group: digest(handshakeOf(n.Protocol, n.Voters)), Known: n.Voters}
	for _, v := range n.Voters {
		m.Members = append(m.Members, Member{Voter: v})
	}
	return m
}

// current returns the latest membership that this voter knows, which may not be committed yet.
func (n *Node) current() *membership {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r := n.raft.Load(); r != nil {
		if c := r.GetConfiguration().Configuration(); !slices.Equal(c.Servers, n.members.servers) {
			n.members = decode(c, n.members.directory)
		}
	}
	return n.members
}

func (n *Node) setMembers(m *membership) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.members = m
}

// Members returns the members of the group, as far as this voter knows.
func (n *Node) Members() []Member { return slices.Clone(n.current().Members) }

// own returns this voter's entry in the key.
func (n *Node) own() Voter {
	v, _ := (&directory{Known: n.Voters}).find(func(v Voter) bool { return v.ID == n.Self })
	return v
}

// self returns this voter's Raft id.
func (n *Node) self() int64 { return n.selfIn(n.current()) }

func (n *Node) selfIn(m *membership) int64 {
	if v, known := m.find(n.own().sameEntry); known {
		return v.ID
	}
	return n.Self
}

// ServerAddr implements raft.ServerAddressProvider, so that Raft never dials the addresses in its configuration.
func (n *Node) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if v, known := n.current().find(func(v Voter) bool { return idOf(v.ID) == id }); known {
		return raft.ServerAddress(v.Addr), nil
	}
	return "", fmt.Errorf("the list of voters has no voter %s", id)
}

func (n *Node) addrOf(id int64) string {
	addr, _ := n.ServerAddr(idOf(id)) // empty for an unknown id
	return string(addr)
}

// loadMembers sets the membership from the stored Raft configuration, and fails if the key contradicts it. A voter that
// was down during a change may already have the new key, so it queries the others before it fails.
func (n *Node) loadMembers(f *storage) error {
	m := n.configured()
	if f.empty {
		n.setMembers(m)
		return nil
	}
	stored, err := f.configuration()
	if err != nil {
		return err
	}
	m = decode(stored, m.directory)
	n.setMembers(m)
	if err = n.checkKey(m); err != nil || n.missedChange.Load() {
		if latest := n.queryAll().newest; latest != nil && latest.Version > m.Version {
			m, err = decode(stored, latest.directory), n.checkKey(latest)
			m.directory = latest.directory
			n.setMembers(m)
		}
	}
	if err != nil && f.newcomer && m.changed() && m.knows(n.own()) {
		return nil // its Raft log may lack later changes
	}
	if err == nil && m.changed() && !n.started && !n.keyLists(m) && len(m.Members) >= minVoters {
		n.Log.Warn().Stringer("members", m).Msg(n.VotersKey + " differs from the stored members, which were changed online and take precedence; update the key")
	}
	return err
}

func (n *Node) keyLists(m *membership) bool {
	return len(m.Members) == len(n.Voters) && !slices.ContainsFunc(m.Members, func(member Member) bool {
		return !slices.ContainsFunc(n.Voters, member.sameEntry)
	})
}

// checkKey fails if the key is neither the list of m's members nor an outdated one.
func (n *Node) checkKey(m *membership) error {
	for _, v := range n.Voters {
		_, isMember := m.byID(v.ID)
		switch {
		case m.changed() && !m.knows(v):
			return fmt.Errorf("%s lists %s, which has never been a member; the members are %s. Correct the key, or first add it with mqadmin voters", n.VotersKey, v, m)
		case !m.changed() && (!isMember || len(m.Members) != len(n.Voters)):
			return fmt.Errorf("%s differs from the voters stored in %s: restore the list, and change the voters with mqadmin voters", n.VotersKey, n.Dir)
		}
	}
	return nil
}
