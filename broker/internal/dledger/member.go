// SPDX-License-Identifier: Apache-2.0

// member.go: one member of a DLedger group, and the choice of the group's first master. Java acknowledged a message
// when a majority had it, so the first master must be the member with the newest entry.

package dledger

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/run"
	"rocketd/store"
)

const (
	// positionTimeout limits one query of a member's position.
	positionTimeout  = 2 * time.Second
	maxPositionBytes = 4096
)

// Deps are the dependencies of a Member.
type Deps struct {
	Clock clockwork.Clock
	Log   zerolog.Logger
	Links *innerlink.Links
	Dial  innerlink.Dial
}

// Member is this Broker in its DLedger group. It lasts as long as the process, through all epochs.
type Member struct {
	Group
	Deps
	preferred []int64

	log      atomic.Pointer[store.DLedger] // of the store that was opened last
	opened   chan struct{}                 // closed when log is set
	warnJava sync.Once

	mu        sync.Mutex
	port      net.Listener
	listeners map[service]*listener
	silent    []net.Conn // accepted connections that have sent nothing yet, oldest first
	reported  string     // what First logged last
}

// NewMember returns a Member without doing I/O. preferred is the value of preferredLeaderId.
func NewMember(g Group, preferred string, deps Deps) *Member {
	m := &Member{Group: g, Deps: deps, opened: make(chan struct{}), listeners: map[service]*listener{}}
	m.preferred, _ = g.IDsOf(preferred)
	return m
}

// Preferred returns the brokerIds of the members that should be master.
func (m *Member) Preferred() []int64 { return m.preferred }

// StoreOpened must be called whenever the Broker has opened its store and taken it over from Java.
func (m *Member) StoreOpened(log *store.DLedger) {
	if m.log.Swap(log) == nil {
		close(m.opened)
	}
}

// Start serves the member's port in a stage of g, and returns a function that runs the Raft voter. The voter starts
// only when the store is open, because that discards the Raft state from before Java last ran.
func (m *Member) Start(g *run.Group, stage int, port net.Listener, voter func(context.Context) error) func(context.Context) error {
	m.port = port
	g.Go(stage, "dledger port", func(ctx context.Context) error {
		m.serve(ctx, port)
		return nil
	})
	return func(ctx context.Context) error {
		select {
		case <-ctx.Done():
			return nil
		case <-m.opened:
		}
		g := run.NewGroup(ctx)
		g.Go(0, "positions", m.servePositions)
		g.Go(0, "raft", voter)
		return g.Wait()
	}
}

// query is the request for the position of a member.
func (m *Member) query(p Peer) []byte { return []byte("rocketd position 1 " + m.alias(p) + "\n") }

// servePositions responds to the queries of First until ctx ends. They are rare, so it serves one at a time.
func (m *Member) servePositions(ctx context.Context) error {
	l, err := m.Links.Listen(func(_, _ string) (net.Listener, error) { return m.listen(servicePosition) })("tcp", "")
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })() // interrupts Accept
	for {
		conn, err := l.Accept()
		if err != nil {
			return nil // the listener fails only when it is closed
		}
		timeout := m.Clock.AfterFunc(positionTimeout, func() { _ = conn.Close() })
		expected := m.query(m.Self)
		received := make([]byte, len(expected))
		if _, err := io.ReadFull(conn, received); err == nil && bytes.Equal(received, expected) {
			text, _ := fastjson.Marshal(m.log.Load().Position()) // cannot fail for this type
			_, _ = conn.Write(text)                              // the other member reports the failure and retries
		}
		timeout.Stop()
		_ = conn.Close()
	}
}

func (m *Member) positionOf(p Peer) (position store.DLedgerPosition, err error) {
	if p == m.Self {
		return m.log.Load().Position(), nil
	}
	ctx, cancel := clockwork.WithTimeout(context.Background(), m.Clock, positionTimeout)
	defer cancel()
	conn, err := m.Links.Dial(func(ctx context.Context, network, addr string) (net.Conn, error) {
		return m.dial(ctx, servicePosition, network, addr)
	})(ctx, "tcp", p.Addr)
	if err != nil {
		return position, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // at the latest on return
	if _, err := conn.Write(m.query(p)); err != nil {
		return position, err
	}
	text, err := io.ReadAll(io.LimitReader(conn, maxPositionBytes))
	if len(text) == 0 {
		return position, cmp.Or(err, errors.New("no response"))
	}
	return position, fastjson.Unmarshal(text, &position)
}

// candidate is a member in the first election.
type candidate struct {
	Peer
	store.DLedgerPosition
}

// ledIn returns the term in which the member last voted for itself, or 0.
func (c *candidate) ledIn() int64 {
	if c.Leader == c.Name {
		return c.Term
	}
	return 0
}

// beats reports whether c has a newer last entry than other or, with the same one, was the later leader. A Java
// follower's topics and consumer offsets are up to 10 s older than its leader's. The last criterion makes a new, empty
// store lose against a member that has topics but no messages.
func (c *candidate) beats(other *candidate) bool {
	return cmp.Or(cmp.Compare(c.LastTerm, other.LastTerm), cmp.Compare(c.LastIndex, other.LastIndex), cmp.Compare(c.ledIn(), other.ledIn()),
		cmp.Compare(c.Term, other.Term)) > 0
}

// First returns the brokerId of the member that must become the group's first master, or 0 unless all members respond.
func (m *Member) First() int64 {
	var best *candidate
	for _, p := range m.Peers {
		position, err := m.positionOf(p)
		if err != nil {
			m.logOnce(zerolog.WarnLevel, err, fmt.Sprintf("the first election of a DLedger group needs all members, but %s at %s does not respond", p.Name, p.Addr))
			return 0
		}
		if c := (&candidate{p, position}); best == nil || c.beats(best) {
			best = c
		}
	}
	m.logOnce(zerolog.InfoLevel, nil, fmt.Sprintf("%s has the newest entry (term %d, index %d) and becomes the first master", best.Name, best.LastTerm, best.LastIndex))
	return best.ID
}

func (m *Member) logOnce(level zerolog.Level, err error, text string) {
	m.mu.Lock()
	repeated := m.reported == text
	m.reported = text
	m.mu.Unlock()
	if !repeated {
		m.Log.WithLevel(level).Err(err).Msg(text)
	}
}
