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

	"rocketd/internal/base/run"
	"rocketd/internal/clientrelay"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// ownGroup is the Broker name in a clientrelay.Session: a slave relays only to its own replica group.
	ownGroup = ""
	// maxJoinBackoff is the longest pause between two attempts to register an idle client with the master.
	maxJoinBackoff = 200 * time.Millisecond
	// idleRelay is two route refreshes. A client that has needed no relay for that long has found the master.
	idleRelay = time.Minute
)

func copyOf(req *protocol.Command) protocol.Command {
	cmd := *req
	cmd.Fields, cmd.Body = slices.Clone(req.Fields), bytes.Clone(req.Body)
	return cmd
}

// requestOf returns a client's request in a form that stays valid after its call.
func requestOf(c *remoting.Call) clientrelay.Request {
	return clientrelay.Request{Cmd: copyOf(c.Request()), User: c.User(), Origin: c.Origin(), Exempt: c.Exempt()}
}

type session struct {
	*clientrelay.Session
	peer     remoting.Peer
	joining  atomic.Bool // joinInBackground is running
	consumes atomic.Bool // the last heartbeat had a consumer
	isProxy  atomic.Bool // the last heartbeat came over the connection of a rocketd Proxy

	mu       sync.Mutex
	upstream *remoting.Client // nil unless the client is being relayed
	inFlight int
	lastUsed time.Time
}

type sessions struct {
	byPeer sync.Map // *session by peer ID
	shared *clientrelay.Relay
}

func (t *sessions) has(peer uint64) bool {
	_, ok := t.byPeer.Load(peer)
	return ok
}

func (t *sessions) of(peer remoting.Peer) *session {
	s, ok := t.byPeer.Load(peer.ID())
	if !ok {
		s, _ = t.byPeer.LoadOrStore(peer.ID(), &session{Session: t.shared.NewSession(peer), peer: peer})
	}
	return s.(*session)
}

// noteMembership saves a heartbeat or an unregistration, and passes it on if the client is being relayed.
func (g *Gate) noteMembership(ctx context.Context, c *remoting.Call) error {
	s := g.sessions.of(c.Peer())
	s.mu.Lock()
	relayed := s.upstream != nil
	s.mu.Unlock()
	if relayed && c.Inline() {
		return remoting.OffReader
	}
	needsRelay := false
	if c.Request().Code == protocol.UnregisterClient {
		s.AwaitCommits(ctx)
		s.SaveUnregistration(ownGroup, requestOf(c))
	} else if heartbeat, err := g.ReadHeartbeat(c); err == nil { // otherwise the handler rejects it
		if !heartbeat.WithoutSub || heartbeat.HeartbeatFingerprint == 0 {
			s.SaveHeartbeats(map[string]clientrelay.Request{ownGroup: requestOf(c)})
		}
		s.Renew(ownGroup)
		s.consumes.Store(len(heartbeat.ConsumerDataSet) > 0)
		_, proxied := clientrelay.PathOf(c.Request())
		s.isProxy.Store(proxied && clientrelay.IsConn(s.peer))
		needsRelay = g.masterMayLack(c, heartbeat)
	}
	s.mu.Lock()
	upstream := s.upstream
	idle := upstream != nil && !needsRelay && s.inFlight == 0 && g.Clock.Since(s.lastUsed) > idleRelay
	if idle {
		s.upstream = nil
	}
	s.mu.Unlock()
	switch master := g.Master(); {
	case idle:
		_ = upstream.Close() // never fails
	case upstream != nil && master != "" && !c.Inline():
		if _, err := g.join(ctx, s, upstream, master); err != nil {
			g.joinInBackground(s)
		}
	case upstream != nil || needsRelay:
		g.joinInBackground(s)
	}
	return nil
}

// masterMayLack reports whether this slave must register a client with the master without waiting for its next request. A
// client that waits for a reply, a transaction check or a queue sends none.
func (g *Gate) masterMayLack(c *remoting.Call, heartbeat *protocol.Heartbeat) bool {
	relayed, proxied := clientrelay.PathOf(c.Request())
	switch {
	case g.IsMaster || relayed:
		return false
	case len(heartbeat.ConsumerDataSet) == 0: // such a client sends heartbeats only to the Broker that it takes for the master
		return true
	case proxied || !clientrelay.IsConn(c.Peer()): // a Proxy moves its consumers itself, and would not unregister them here
		return false
	}
	// Consumers send heartbeats to all replicas, but the successor may have restarted since the last one.
	return g.Clock.Since(g.LastMaster()) < idleRelay
}

// joinInBackground registers a client with the master as soon as there is one.
func (g *Gate) joinInBackground(s *session) {
	if s.joining.Swap(true) {
		return
	}
	run.Spawn("relay join", func() {
		defer s.joining.Store(false)
		backoff := run.Backoff{Min: RetryInterval, Max: maxJoinBackoff}
		for g.draining.Err() == nil && len(s.Saved(ownGroup)) > 0 {
			if master := g.Master(); master != "" {
				_, err := g.join(g.draining, s, g.acquire(s), master)
				g.release(s)
				if err == nil {
					return
				}
			}
			backoff.Sleep(g.draining, g.Clock)
		}
	})
}

// Replay returns the requests that restore the memberships of a connection on the next Broker.
func (g *Gate) Replay(peer remoting.Peer) (all []protocol.Command) {
	for _, r := range g.sessions.of(peer).Saved(ownGroup) {
		all = append(all, copyOf(&r.Cmd))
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
	s.Close()
	s.mu.Lock()
	upstream := s.upstream
	s.upstream = nil
	s.mu.Unlock()
	if upstream != nil {
		_ = upstream.Close() // never fails
	}
}

// embeddedProducer is a client of the embedded Proxy. It has no connection that Ports could pass to the next Broker.
type embeddedProducer struct {
	peer      remoting.Peer
	heartbeat clientrelay.Request
}

// Close drops the state of the in-process clients, except what Inherit needs. Call it after the last request.
func (g *Gate) Close() {
	g.drain()
	g.sessions.byPeer.Range(func(peer, found any) bool {
		s := found.(*session)
		if saved := s.Saved(ownGroup); len(saved) == 1 && !clientrelay.IsConn(s.peer) && !s.consumes.Load() {
			g.producers = append(g.producers, embeddedProducer{s.peer, saved[0]})
		}
		g.PeerClosed(peer.(uint64))
		return true
	})
}

// Inherit makes a slave register the embedded Proxy's producers with the master. closed is the Gate of the previous Broker.
func (g *Gate) Inherit(closed *Gate) {
	if g.IsMaster {
		return
	}
	for _, p := range closed.producers {
		s := g.sessions.of(p.peer)
		s.SaveHeartbeats(map[string]clientrelay.Request{ownGroup: p.heartbeat})
		g.joinInBackground(s)
	}
}
