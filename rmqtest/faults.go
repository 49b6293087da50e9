// SPDX-License-Identifier: Apache-2.0

// faults.go: fault injection: rejected or delayed requests, dropped responses and connection resets.

package rmqtest

import (
	"context"
	"slices"
	"sync"
	"time"

	"rocketd/protocol"
	"rocketd/remoting"
)

// Request is a request code of the remoting protocol, such as 15 (offset commit), 34 (heartbeat), 36 (consumer
// send-back), 37 (end of a transaction) or 105 (topic route query).
type Request int

// Sends and Pulls match all request codes with which clients send and receive messages.
const (
	Sends Request = -1
	Pulls Request = -2
)

var codesOf = map[Request][]int32{
	Sends: {protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage},
	Pulls: {protocol.PullMessage, protocol.LitePullMessage, protocol.PopMessage, protocol.PopLiteMessage, protocol.PopBroadcast},
}

func (r Request) covers(code int32) bool {
	return r == Request(code) || slices.Contains(codesOf[r], code)
}

// Fault describes a failure to inject into requests.
type Fault struct {
	On    Request
	Times int // number of requests affected; 0 means all, until the fault is undone

	Delay  time.Duration // wait this long, on the Broker's clock, before serving the request
	Refuse int           // reject with this response code; most clients retry after 14, SERVICE_NOT_AVAILABLE
	Drop   bool          // serve the request but send no response
	Cut    bool          // serve the request, then reset its connection instead of responding
}

// Inject applies a fault until the test ends or undo is called. Of several matching faults, the first one applies.
func (s *Server) Inject(f Fault) (undo func()) {
	s.t.Helper()
	if !s.enter() {
		return func() {}
	}
	defer s.leave()
	if f.On == 0 || f.Delay <= 0 && f.Refuse == 0 && !f.Drop && !f.Cut {
		s.t.Fatalf("rmqtest: %+v changes nothing: it needs On, and Delay, Refuse, Drop or Cut", f)
	}
	undo = s.faults.add(f)
	s.t.Cleanup(undo)
	return undo
}

// fault is an active Fault.
type fault struct {
	Fault
	left   int
	undone chan struct{} // closed when the fault is removed, to release the requests that it delays
}

type faults struct {
	clock *clock
	ports *ports

	mu   sync.Mutex
	list []*fault
}

func (l *faults) add(f Fault) (undo func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	added := &fault{Fault: f, left: f.Times, undone: make(chan struct{})}
	l.list = append(l.list, added)
	return func() { l.undo(added) }
}

func (l *faults) undo(f *fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at := slices.Index(l.list, f); at >= 0 {
		l.list = slices.Delete(l.list, at, at+1)
		close(f.undone)
	}
}

func (l *faults) undoAll() {
	l.mu.Lock()
	list := slices.Clone(l.list)
	l.mu.Unlock()
	for _, f := range list {
		l.undo(f)
	}
}

// take returns the fault to apply to a request, or nil.
func (l *faults) take(code int32) *fault {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.list {
		if !f.On.covers(code) || f.Times > 0 && f.left == 0 {
			continue
		}
		f.left--
		return f
	}
	return nil
}

// handler is the NameServer or the Broker.
type handler interface {
	Handle(ctx context.Context, peer remoting.Peer, cmd *protocol.Command) (*protocol.Command, error)
}

// replayKey marks the context of a request that is served only to have its response discarded.
type replayKey struct{}

// intercept runs before each request of either server and applies the matching fault.
func (l *faults) intercept(ctx context.Context, server handler, c *remoting.Call) error {
	if c.Peer() == nil || ctx.Value(replayKey{}) != nil {
		return nil // faults apply only to client requests, not to the test's in-process calls
	}
	f, resumed := c.Note.(*fault)
	if !resumed {
		f = l.take(c.Request().Code)
	}
	switch {
	case f == nil:
		return nil
	case (f.Delay > 0 || f.Cut) && c.Inline():
		c.Note = f
		return remoting.OffReader
	case f.Delay > 0:
		l.wait(ctx, f)
	}
	c.Note = nil
	if f.Refuse != 0 {
		return protocol.Errorf(int32(f.Refuse), "refused by the test")
	}
	if f.Cut {
		_, _ = server.Handle(remoting.DiscardResponse(context.WithValue(ctx, replayKey{}, true)), c.Peer(), c.Request())
		l.ports.reset(c.Peer().LocalAddr(), c.RemoteAddr())
		// only gRPC clients see this error; others see the reset
		return protocol.Errorf(protocol.SystemError, "cut by the test")
	}
	if f.Drop {
		c.Request().Flag |= protocol.FlagOneway // one-way requests get no response
	}
	return nil
}

func (l *faults) wait(ctx context.Context, f *fault) {
	timer := l.clock.NewTimer(f.Delay)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-f.undone:
	case <-timer.Chan():
	}
}
