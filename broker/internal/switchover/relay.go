// SPDX-License-Identifier: Apache-2.0

// relay.go: a slave relays the requests of clients whose route is outdated. The master sees each client on a connection of its
// own, with its address and its permissions.
// Outcomes: the master's response; the slave's own if there is no master for MaxHold. If a request may have taken effect
// without a response, the slave closes the client's connection, as the failure of the master would have.

package switchover

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/auth"
	"rocketd/internal/base/run"
	"rocketd/internal/clientrelay"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	// requestTimeout exceeds the time that a master waits for an fsync or for slaves. Clients have their own timeouts.
	requestTimeout = 15 * time.Second
	// pollTimeout exceeds the longest long poll.
	pollTimeout = 10*time.Minute + requestTimeout
)

var (
	errNoMaster = errors.New("no master has served the request")
	errDraining = errors.New("the Broker is stopping")
)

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
		c.Note = s.Enqueue(c.Request())
		return remoting.OffReader
	}
	if c.Request().IsOneway() && !c.IsLongPoll() {
		ctx = context.WithoutCancel(ctx) // the client may disconnect right after sending it
	}
	if turn, ok := c.Note.(*clientrelay.Turn); ok {
		c.Note = nil
		defer turn.Done()
		if !turn.Await(ctx) {
			return cmp.Or(ctx.Err(), complete())
		}
	}
	if _, wait := g.master(); !wait {
		return withoutMaster(c)
	}
	r := requestOf(c)
	if c.IsLongPoll() {
		return g.relayPoll(ctx, c, s, &r)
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

func (g *Gate) relayPoll(ctx context.Context, c *remoting.Call, s *session, r *clientrelay.Request) error {
	r.Cmd.Body = nil // no handler reads it, and no memory limit would count it
	poll := func() (*protocol.Command, error) { return g.deliver(ctx, s, r, true) }
	return clientrelay.Park(c, poll, func(resp *protocol.Command, err error) error {
		if err == nil {
			clientrelay.CopyResponse(c, resp)
			return nil
		}
		if errors.Is(err, errDraining) && c.Requeue(&r.Cmd) {
			return nil
		}
		return notServed(c)
	})
}

// deliver returns the master's response. It tries again for as long as the request has had no effect, which is also what
// errNoMaster and errDraining mean. A long poll can always be repeated.
func (g *Gate) deliver(ctx context.Context, s *session, r *clientrelay.Request, poll bool) (*protocol.Command, error) {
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

func (g *Gate) call(ctx context.Context, master remoting.Peer, r *clientrelay.Request, poll bool) (*protocol.Command, error) {
	timeout, grace := requestTimeout, clientrelay.DrainTimeout
	if poll {
		timeout, grace = pollTimeout, 0
	}
	ctx, cancel := clientrelay.WithTimeouts(ctx, g.draining, g.Clock, timeout, grace)
	defer cancel()
	return master.Call(ctx, g.forMaster(r))
}

func (g *Gate) acquire(s *session) *remoting.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight++; s.upstream == nil {
		s.upstream = g.NewClient(clientrelay.Callbacks(s.peer, s.isProxy.Load(), g.Clock, g.Log))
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
	master, err := upstream.Peer(ctx, addr)
	if err != nil {
		return nil, err
	}
	g.announced.Do(func() {
		g.Log.Info().Str("master", addr).Msg("this slave relays the requests of clients with an outdated topic route to its master")
	})
	return master, s.Join(ctx, ownGroup, master, func(r *clientrelay.Request) error {
		_, err := master.Call(ctx, g.forMaster(r))
		if err != nil {
			_ = master.Close() // it may be stalled
		}
		return err
	})
}

// forMaster returns a request with the client's permissions only. That of an unauthenticated client stays unsigned.
func (g *Gate) forMaster(r *clientrelay.Request) *protocol.Command {
	cmd, guard := clientrelay.Unsigned(&r.Cmd), g.Guard()
	cmd.SetField(clientrelay.RelayedForField, r.Origin)
	if guard != nil && r.Exempt && guard.Inner == nil {
		return &cmd // this slave is on the IP whitelist too, or it could not replicate
	}
	switch cmd.SetField(protocol.ExtForClient, "true"); {
	case guard == nil:
	case r.Exempt: // the IP whitelist allows all requests that are relayed
		return guard.Sign(auth.AsItself(context.Background()), &cmd, r.Origin)
	case r.User != "":
		return guard.Sign(auth.As(context.Background(), r.User), &cmd, r.Origin)
	}
	return &cmd
}
