// SPDX-License-Identifier: Apache-2.0

// retain.go: passes open connections from a stopping Server to the next one in the process. The first Server completes the
// requests that it has read, and the next one continues with the first unread byte.

package remoting

import (
	"cmp"
	"net"
	"slices"
	"time"

	"rocketd/protocol"
)

// Retainer is a listener that can keep a stopping Server's connections open.
type Retainer interface {
	net.Listener
	// Retains reports whether another Server will follow. A Server calls it when it has stopped accepting.
	Retains() bool
	// Retain takes a drained connection. The Retainer must close it, or return it from Accept to the next Server.
	// nc has a method Replay, which returns the result of Hooks.OnRetain.
	Retain(nc net.Conn)
}

// retention is the state of a connection that the next Server needs.
type retention struct {
	unread []byte             // received bytes that no Server has served
	replay []protocol.Command // the result of Hooks.OnRetain
}

// retainedConn is a connection between two Servers. It keeps its slot in the connection limit.
type retainedConn struct {
	net.Conn
	retention
	slot   *ConnSlot
	opaque int32
}

func (r *retainedConn) Replay() []protocol.Command { return r.replay }

func (r *retainedConn) Close() error {
	r.slot.Release()
	return r.Conn.Close()
}

// Requeue leaves req, a copy of the call's request, to the next Server. The handler must then complete the call, which
// sends no response. Requeue returns false unless a Retainer is about to take the connection.
func (c *Call) Requeue(req *protocol.Command) bool {
	conn, ok := c.sink.(*conn)
	if !ok || !conn.draining.Load() || conn.monitor.retainer == nil {
		return false
	}
	conn.mu.Lock()
	defer conn.mu.Unlock()
	conn.requeued = append(conn.requeued, *req)
	c.req.Flag |= protocol.FlagOneway
	return true
}

// read returns the bytes that the previous Server left, and then reads from the socket.
func (c *conn) read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.socket.Read(b)
	}
	n := copy(b, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

// keepUnread saves the input that a drain leaves unserved. The connection can then be retained.
func (c *conn) keepUnread() {
	if c.draining.Load() && c.monitor.retainer != nil {
		c.unread = slices.Concat(c.in.block.b[c.in.start:c.in.end], c.unread)
		c.retainable = true
	}
}

// suspend is shut for a drained connection, whose socket stays open. It returns false if the connection must be closed.
func (c *conn) suspend() bool {
	c.mu.Lock()
	if !c.retainable || c.closed || c.peerClosed {
		c.mu.Unlock()
		return false
	}
	if c.pending != nil || c.writing { // a request to the peer was queued meanwhile; its writer calls closeIfDone
		c.mu.Unlock()
		return true
	}
	c.closed, c.retained = true, true
	c.mu.Unlock()
	close(c.done)
	c.cancel()
	return true
}

// retain passes a suspended connection to the Retainer. No other goroutine uses the connection.
func (c *conn) retain() {
	r := &retainedConn{Conn: c.nc, slot: c.slot, opaque: c.opaque}
	if c.hooks.OnRetain != nil {
		r.replay = c.hooks.OnRetain(c)
	}
	slices.SortStableFunc(c.requeued, func(a, b protocol.Command) int { return cmp.Compare(a.Opaque, b.Opaque) })
	for i := range c.requeued {
		r.unread, _ = protocol.Append(r.unread, &c.requeued[i]) // it was decoded from a frame, so it fits into one
	}
	r.unread = append(r.unread, c.unread...)
	c.monitor.retainer.Retain(r)
}

// resume serves a connection that the previous Server has retained.
func (s *Server) resume(r *retainedConn, w *monitor) {
	_ = r.SetReadDeadline(time.Time{}) // if this fails, so does the first read
	c := newConn(s.shared, r.Conn, r.slot, w)
	c.mu.Lock()
	c.retention, c.opaque = r.retention, r.opaque
	c.mu.Unlock()
	s.open.Add(1)
	go c.run()
}

// serveReplay restores the client's state, before the first request is read. The responses are discarded.
func (c *conn) serveReplay() {
	for i := range c.replay {
		_, _ = c.mux.Handle(c.ctx, c, &c.replay[i]) // the client repeats these requests periodically
	}
	c.replay = nil
}

// handshakeGrace is the time from an accept to the first request, with the round trips of TLS.
const handshakeGrace = 200 * time.Millisecond

// awaitHandshakes lets new connections receive their first bytes if another Server follows. Only then can they be retained.
func (w *monitor) awaitHandshakes() {
	left := handshakeGrace - time.Since(w.lastAccept)
	if w.retainer == nil || left <= 0 {
		return
	}
	done := make(chan struct{})
	go func() {
		w.opening.Wait() // stopAccepting ends the remaining handshakes
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(left):
	}
}

// maxDrainStall is how long a write may make no progress while retained connections wait for the end of the drain.
const maxDrainStall = time.Second

// awaitDrained is awaitEmpty. If another Server follows, it closes the connections whose peers do not read.
func (w *monitor) awaitDrained(grace time.Duration) bool {
	for ; w.retainer != nil && grace > maxDrainStall; grace -= maxDrainStall {
		writing := map[*conn]uint32{}
		for _, c := range w.all() {
			if chunk := c.chunks.Load(); c.writeSince.Load() != 0 {
				writing[c] = chunk
			}
		}
		if w.awaitEmpty(maxDrainStall) {
			return true
		}
		for c, chunk := range writing {
			if c.writeSince.Load() != 0 && c.chunks.Load() == chunk {
				c.expire(c.nc, c.remote, "peer does not read")
				_ = rawConn(c.nc).Close() // without lingering; the failed write then ends the connection
			}
		}
	}
	return w.awaitEmpty(grace)
}
