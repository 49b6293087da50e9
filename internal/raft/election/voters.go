// SPDX-License-Identifier: Apache-2.0

// Package election defines the state of master election (automatic failover) in a replica group: the voters, the epoch,
// the master and the SyncStateSet. Package vote replicates this state with Raft.
//
// voters.go: parses the configuration key electionVoters.
package election

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/base/vfs"
)

// Voter is a member of the Raft group: a Broker, or a NameServer, which has the id 0 and never becomes master.
type Voter struct {
	ID   int64
	Addr string // host:port for Raft traffic
}

// Config is the configuration and the dependencies of one voter.
type Config struct {
	Voters []Voter
	Self   int64
	Bind   string // the address to listen on
	Dir    string // directory of the Raft state; empty: in memory, for tests
	FS     vfs.FS // the file system of Dir; nil means the real one
	Clock  clockwork.Clock
	Log    zerolog.Logger
	Listen func(network, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	// First, if not nil, returns the Broker that must become the first master, or 0 while that is unknown. It may block.
	First func() int64
	// OnRepair, if not nil, is called when the voter has regained its vote after damage in a file.
	OnRepair func(file string)
	Aside    bool // if Raft cannot start, Run retries instead of failing the whole process
}

// ErrNoLeader means that a voter is able to vote, but has had no contact with a Raft leader recently.
var ErrNoLeader = errors.New("this voter has no contact with a Raft leader")

// minVoters is the smallest group that keeps its quorum when one voter fails.
const minVoters = 3

// ParseVoters reads a list such as 1@10.0.0.1:10913;2@10.0.0.2:10913;0@10.0.0.3:10913.
func ParseVoters(list string) ([]Voter, error) {
	var voters []Voter
	for entry := range strings.SplitSeq(list, ";") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		next, ok := ParseVoter(entry)
		if !ok {
			return nil, fmt.Errorf("electionVoters: %q is not of the form id@host:port", entry)
		}
		if slices.ContainsFunc(voters, func(v Voter) bool { return v.ID == next.ID || v.Addr == next.Addr }) {
			return nil, fmt.Errorf("electionVoters: %q has the id or the address of another voter", entry)
		}
		voters = append(voters, next)
	}
	if len(voters) < minVoters {
		return nil, fmt.Errorf("electionVoters: %d voters, but at least %d are needed to tolerate a failure. With two Brokers, a NameServer with the id 0 can be the third", len(voters), minVoters)
	}
	return voters, nil
}

// maxAddrBytes exceeds the longest host name and a port.
const maxAddrBytes = 300

// ParseVoter reads one entry of such a list.
func ParseVoter(entry string) (v Voter, ok bool) {
	number, addr, _ := strings.Cut(entry, "@")
	id, err := strconv.ParseInt(number, 10, 64)
	host, port, addrErr := net.SplitHostPort(addr)
	_, portErr := strconv.ParseUint(port, 10, 16)
	return Voter{id, addr}, err == nil && id >= 0 && addrErr == nil && portErr == nil && host != "" && len(addr) <= maxAddrBytes
}

// AddrOf returns a voter's address, or "" for an unknown id.
func AddrOf(voters []Voter, id int64) string {
	for _, v := range voters {
		if v.ID == id {
			return v.Addr
		}
	}
	return ""
}

// Addrs returns the voters' addresses.
func Addrs(voters []Voter) (addrs []string) {
	for _, v := range voters {
		addrs = append(addrs, v.Addr)
	}
	return addrs
}
