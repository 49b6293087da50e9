// SPDX-License-Identifier: Apache-2.0

// relay.go: a slave relays the requests of clients whose route is outdated. The master sees each client on a connection of its
// own, with its address and its permissions.
// Outcomes: the master's response; the slave's own if there is no master for MaxHold. If a request may have taken effect
// without a response, the slave closes the client's connection, as the failure of the master would have.

package switchover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/access"
	"rocketd/internal/clientrelay"
	"rocketd/internal/run"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// requestTimeout exceeds the time that a master waits for an fsync or for slaves. Clients have their own timeouts.
	requestTimeout = 15 * time.Second
	// pollTimeout exceeds the longest long poll.
	pollTimeout = 10*time.Minute + requestTimeout
	// drainTimeout is the age up to which a stopping slave waits for the response to a relayed write. A master that is
	// changing its role rejects the write only after its restart.
	drainTimeout = time.Second
	maxOrderWait = time.Second
)

var (
	errNoMaster = errors.New("no master has served the request")
	errDraining = errors.New("the Broker is stopping")
)

// turn orders a request after the connection's earlier one-way requests, because clients commit offsets and unlock queues
// one-way, and query or lock right afterwards.
type turn struct{ earlier, done chan struct{} }

// master returns the master's address. If there is none, wait reports whether one was lost less than MaxHold ago.
func (g *Gate) master() (addr string, wait bool) {
	addr = g.Master()
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case addr != "":
		g.holdUntil = time.Time{}
	case g.holdUntil.IsZero():
		g.holdUntil = g.Clock.Now().Add(MaxHold)
	}
	return addr, addr != "" || g.Clock.Now().Before(g.holdUntil)
}

func (g *Gate) relay(ctx context.Context, c *remoting.Call) error {
	s := g.sessions.of(c.Peer())
	if c.Inline() {
		s.mu.Lock()
		defer s.mu.Unlock()
		t := turn{s.lastOneway, make(chan struct{})}
		if c.Note = t; c.Request().IsOneway() {
			s.lastOneway = t.done
		}
		return remoting.OffReader
	}
	if t, ok := c.Note.(turn); ok {
		c.Note = nil
		defer close(t.done)
		g.await(t.earlier)
	}
	if _, wait := g.master(); !wait {
		return withoutMaster(c)
	}
	r := requestOf(c)
	if c.IsLongPoll() {
		r.cmd.Body = nil // no handler reads it, and no memory limit would count it
		run.Spawn("relayed long poll", func() { g.relayPoll(ctx, c, s, &r) })
		return remoting.Parked // so that it reserves no memory for its response
	}
	if r.cmd.IsOneway() {
		ctx = context.WithoutCancel(ctx) // the client may disconnect right after sending it
	}
	switch resp, err := g.deliver(ctx, s, &r, false); {
	case err != nil && !errors.Is(err, errDraining) && clientrelay.RepeatsOffsetQuery(c.Request()):
		return notServed(c) // C++ would take a closed connection for a missing offset
	case err == nil:
		clientrelay.CopyResponse(c, resp)
		return complete()
	case ctx.Err() != nil: // the client has given up, and may have sent the message again
		return ctx.Err()
	case errors.Is(err, errNoMaster):
		return withoutMaster(c)
	case errors.Is(err, errDraining):
		return requeue(c)
	default:
		g.warnings.Warn().Err(err).Str("client", c.RemoteAddr()).Msg("the master has not responded to a relayed request; closing the client's connection")
		_ = c.Peer().Close()
		return protocol.Errorf(protocol.SystemError, "this broker is a slave, and its master has not responded: %v", err)
	}
}

// withoutMaster leaves a request to this slave's handler, except a consumer's offset query: a slave that is out of sync
// can have an offset of a topic that was deleted since, at which the consumer would skip messages. An unknown client could take a
// rejection for a missing offset.
func withoutMaster(c *remoting.Call) error {
	if clientrelay.RepeatsOffsetQuery(c.Request()) {
		return notServed(c)
	}
	return nil
}

// await waits until an earlier request has been relayed.
func (g *Gate) await(earlier chan struct{}) {
	if earlier == nil {
		return
	}
	timeout := g.Clock.NewTimer(maxOrderWait)
	defer timeout.Stop()
	select {
	case <-earlier:
	case <-timeout.Chan():
	}
}

// relayPoll completes a parked call. If the client does not read its responses, the messages are dropped; the master delivers
// them again.
func (g *Gate) relayPoll(ctx context.Context, c *remoting.Call, s *session, r *request) {
	resp, err := g.deliver(ctx, s, r, true)
	c.Resume(func() (any, error) {
		switch {
		case errors.Is(err, errDraining) && c.Requeue(&r.cmd):
		case err != nil:
			return nil, notServed(c)
		case len(resp.Body) > 0 && c.Backlogged():
			return nil, &protocol.Error{Code: protocol.SystemBusy, Remark: remoting.Overload}
		default:
			clientrelay.CopyResponse(c, resp)
		}
		return nil, nil
	})
}

// deliver returns the master's response. It tries again for as long as the request has had no effect, which is also what
// errNoMaster and errDraining mean. A long poll can always be repeated.
func (g *Gate) deliver(ctx context.Context, s *session, r *request, poll bool) (*protocol.Command, error) {
	upstream := g.acquire(s)
	defer g.release(s)
	for deadline := g.Clock.Now().Add(MaxHold); g.draining.Err() == nil; run.Sleep(ctx, g.Clock, RetryInterval) {
		addr, wait := g.master()
		if !wait || ctx.Err() != nil || g.Clock.Now().After(deadline) {
			return nil, errNoMaster
		}
		if addr == "" {
			continue
		}
		master, err := g.join(ctx, s, upstream, addr)
		if err != nil || ctx.Err() != nil {
			continue
		}
		began := g.Clock.Now()
		switch resp, err := g.call(ctx, master, r, poll); {
		case err == nil && !NotServed(resp):
			return resp, nil
		case errors.Is(err, remoting.ErrTooManyPending): // it was not sent
		case err != nil && !poll:
			if ctx.Err() == nil {
				_ = master.Close() // it may be stalled
			}
			return nil, err
		case err != nil:
			deadline = deadline.Add(g.Clock.Since(began))
		}
	}
	return nil, errDraining
}

func (g *Gate) call(ctx context.Context, master remoting.Peer, r *request, poll bool) (*protocol.Command, error) {
	timeout, grace, began := requestTimeout, drainTimeout, g.Clock.Now()
	if poll {
		timeout, grace = pollTimeout, 0
	}
	ctx, cancel := clockwork.WithTimeout(ctx, g.Clock, timeout)
	defer cancel()
	defer context.AfterFunc(g.draining, func() {
		run.Sleep(ctx, g.Clock, grace-g.Clock.Since(began))
		cancel()
	})()
	return master.Call(ctx, g.forMaster(r))
}

func (g *Gate) acquire(s *session) *remoting.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight++; s.upstream == nil {
		s.upstream = g.NewClient(clientrelay.Callbacks(s.peer, g.Clock, g.Log))
	}
	return s.upstream
}

func (g *Gate) release(s *session) {
	s.mu.Lock()
	s.inFlight--
	s.lastUsed = g.Clock.Now()
	upstream := s.upstream
	s.mu.Unlock()
	if upstream != nil && !g.sessions.has(s.peer.ID()) { // the client has disconnected before acquire
		_ = upstream.Close() // never fails
	}
}

// join returns the client's connection to the master, on which it is a member of its groups.
func (g *Gate) join(ctx context.Context, s *session, upstream *remoting.Client, addr string) (remoting.Peer, error) {
	ctx, cancel := clockwork.WithTimeout(ctx, g.Clock, MaxHold)
	defer cancel()
	defer context.AfterFunc(g.draining, cancel)()
	select {
	case s.joining <- struct{}{}:
		defer func() { <-s.joining }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	master, err := upstream.Peer(ctx, addr)
	if err != nil {
		return nil, err
	}
	g.announced.Do(func() {
		g.Log.Info().Str("master", addr).Msg("this slave relays the requests of clients with an outdated topic route to its master")
	})
	var replay []request
	s.mu.Lock()
	if s.joined != master {
		s.joined, replay = master, slices.Clone(s.replay)
	}
	s.mu.Unlock()
	for i := range replay {
		if _, err := master.Call(ctx, g.forMaster(&replay[i])); err != nil {
			_ = master.Close()
			return nil, err
		}
	}
	return master, nil
}

// forMaster returns a request with the client's permissions only. That of an unauthenticated client stays unsigned.
func (g *Gate) forMaster(r *request) *protocol.Command {
	cmd, guard := clientrelay.Unsigned(&r.cmd), g.Guard()
	cmd.SetField(clientrelay.RelayedForField, r.origin)
	if guard != nil && r.exempt && guard.Inner == nil {
		return &cmd // this slave is on the IP whitelist too, or it could not replicate
	}
	switch cmd.SetField(protocol.ExtForClient, "true"); {
	case guard == nil:
	case r.exempt: // the IP whitelist allows all requests that are relayed
		return guard.Sign(access.AsItself(context.Background()), &cmd, r.origin)
	case r.user != "":
		return guard.Sign(access.As(context.Background(), r.user), &cmd, r.origin)
	}
	return &cmd
}
