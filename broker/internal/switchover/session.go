// SPDX-License-Identifier: Apache-2.0

// session.go: the state of one client connection: the requests that restore its group memberships on the next Broker or on
// the master, and its own connection to the master.

package switchover

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// maxReplayBytes limits the saved requests of all connections, and maxReplayRequests those of one. A client beyond them
	// rejoins its groups with its next heartbeat.
	maxReplayBytes    = 64 << 20
	maxReplayRequests = 16
	// idleRelay is two route refreshes. A client that has needed no relay for that long has found the master.
	idleRelay = time.Minute
)

// request is a client's request that stays valid after its call.
type request struct {
	cmd          protocol.Command
	user, origin string
	exempt       bool
}

func copyOf(req *protocol.Command) protocol.Command {
	cmd := *req
	cmd.Fields, cmd.Body = slices.Clone(req.Fields), bytes.Clone(req.Body)
	return cmd
}

func requestOf(c *remoting.Call) request {
	return request{copyOf(c.Request()), c.User(), c.Origin(), c.Exempt()}
}

func (r *request) size() (n int64) {
	const fieldBytes = 64 // the two strings, and the syntax of the header that they keep in memory
	for _, f := range r.cmd.Fields {
		n += int64(fieldBytes + len(f.Key) + len(f.Value))
	}
	return n + int64(len(r.cmd.Remark)+len(r.cmd.Body))
}

type session struct {
	peer    remoting.Peer
	joining chan struct{} // a semaphore: one goroutine at a time restores the memberships on the master

	mu         sync.Mutex
	replay     []request        // the last full heartbeat, and the later unregistrations
	upstream   *remoting.Client // nil unless requests are being relayed
	joined     remoting.Peer    // the connection to the master that has seen replay
	inFlight   int
	lastOneway chan struct{} // closed when the last one-way request has been relayed
	lastUsed   time.Time
}

type sessions struct {
	byPeer      sync.Map // *session by peer ID
	replayBytes atomic.Int64
}

func (t *sessions) has(peer uint64) bool {
	_, ok := t.byPeer.Load(peer)
	return ok
}

func (t *sessions) of(peer remoting.Peer) *session {
	s, ok := t.byPeer.Load(peer.ID())
	if !ok {
		s, _ = t.byPeer.LoadOrStore(peer.ID(), &session{peer: peer, joining: make(chan struct{}, 1)})
	}
	return s.(*session)
}

// forget drops the saved requests. The caller holds s.mu.
func (t *sessions) forget(s *session) {
	for i := range s.replay {
		t.replayBytes.Add(-s.replay[i].size())
	}
	s.replay = nil
}

// save adds a heartbeat or an unregistration to the saved requests. The caller holds s.mu.
func (t *sessions) save(s *session, c *remoting.Call) {
	switch req := c.Request(); {
	case req.Code != protocol.HeartBeat:
	case len(s.replay) == 1 && bytes.Equal(s.replay[0].cmd.Body, req.Body) && s.replay[0].user == c.User():
		return
	default:
		t.forget(s)
	}
	r := requestOf(c)
	s.replay = append(s.replay, r)
	if t.replayBytes.Add(r.size()) > maxReplayBytes || len(s.replay) > maxReplayRequests {
		t.forget(s)
	}
}

// noteMembership saves a heartbeat or an unregistration, and passes it on if the client's requests are being relayed.
func (g *Gate) noteMembership(ctx context.Context, c *remoting.Call) error {
	saves := c.Request().Code != protocol.HeartBeat || !g.OmitsSubscriptions(c)
	s := g.sessions.of(c.Peer())
	s.mu.Lock()
	upstream := s.upstream
	if upstream != nil && c.Inline() {
		s.mu.Unlock()
		return remoting.OffReader
	}
	if saves {
		g.sessions.save(s, c)
	}
	s.joined = nil
	earlier := s.lastOneway
	idle := upstream != nil && s.inFlight == 0 && g.Clock.Since(s.lastUsed) > idleRelay
	if idle {
		s.upstream = nil
	}
	s.mu.Unlock()
	if idle {
		_ = upstream.Close() // never fails
	} else if master := g.Master(); upstream != nil && master != "" {
		g.await(earlier)                        // the others of its group would take a leaving consumer's queues before its last commits
		_, _ = g.join(ctx, s, upstream, master) // after a failure the next relayed request tries again
	}
	return nil
}

// Replay returns the requests that restore the memberships of a connection on the next Broker.
func (g *Gate) Replay(peer remoting.Peer) (all []protocol.Command) {
	s := g.sessions.of(peer)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.replay {
		all = append(all, s.replay[i].cmd)
	}
	return all
}

// PeerClosed drops the state of a closed connection, and removes its client from the master.
func (g *Gate) PeerClosed(peer uint64) {
	found, ok := g.sessions.byPeer.LoadAndDelete(peer)
	if !ok {
		return
	}
	s := found.(*session)
	s.mu.Lock()
	g.sessions.forget(s)
	upstream := s.upstream
	s.upstream = nil
	s.mu.Unlock()
	if upstream != nil {
		_ = upstream.Close() // never fails
	}
}

// Close drops the state of the in-process clients. Call it after the last request.
func (g *Gate) Close() {
	g.drain()
	g.sessions.byPeer.Range(func(peer, _ any) bool {
		g.PeerClosed(peer.(uint64))
		return true
	})
}
