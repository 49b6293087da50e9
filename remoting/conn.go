// SPDX-License-Identifier: Apache-2.0

// conn.go: the lifecycle, counters and backpressure of one server or client connection. Reading is in read.go, writing
// in write.go, and outbound requests are in correlate.go.

package remoting

import (
	"context"
	"net"
	"net/netip"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rocketd/internal/base/rawconn"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

// shared is the state common to all connections of one server or client.
type shared struct {
	mux    *Mux
	log    zerolog.Logger
	limits limits
	hooks  Hooks
	goAway atomic.Bool // respond with GO_AWAY to clients that support it
	counts counts

	rejections *diagnostics.Recorder // records rejected connections

	extraFields []protocol.Field // added to every outbound request
	signer      Signer           // signs outbound requests; may be nil

	long   *longFrames
	memory memory
}

// Hooks are called when connections open and close. They must not block for long.
type Hooks struct {
	// OnOpen runs before the first request of a connection is served.
	OnOpen func(Peer)
	// OnDrain runs when a server has stopped reading requests. Parked calls should be completed now.
	OnDrain func()
	// OnClose runs once, after the connection has closed and its handlers have returned (parked calls aside).
	OnClose func(Peer)
	// OnRetain runs before OnClose if a Retainer takes the connection. It returns the requests, such as a heartbeat, that
	// the next Server serves first.
	OnRetain func(Peer) []protocol.Command
}

// conn is one connection. It has a reader goroutine while it is open, a writer goroutine only while output is pending
// and no other goroutine is writing, and one goroutine per in-flight request on a lane.
type conn struct {
	*shared
	id      uint64
	nc      net.Conn
	socket  net.Conn // wraps nc with faster system calls for reads and short writes
	wrapped bool     // nc wraps a socket, as TLS does, so output is copied in user space
	monitor *monitor
	slot    *ConnSlot // entry in the connection limiter; nil for an outbound connection
	remote  string
	local   string
	addr    netip.AddrPort  // the peer's address in parsed form
	ctx     context.Context // context of the connection's calls, canceled on close
	cancel  context.CancelFunc

	in             input        // read buffer; reader goroutine only
	handshakeBytes int          // bytes that the handshake has already put into the read buffer
	call           *Call        // receives the next decoded request; reader goroutine only
	batch          latencyBatch // latency samples not yet recorded; reader goroutine only

	batched []Response // reader goroutine only: requests queued for their Batcher
	watch   batchWatch

	retention                     // reader goroutine only
	retainable bool               // a drain has stopped the reader; set before readDone
	retained   bool               // the socket stays open; set before done is closed
	requeued   []protocol.Command // guarded by mu

	mu         sync.Mutex
	pending    *outbox // guarded by mu: output for the next write; nil when empty
	writing    bool    // guarded by mu: a goroutine is writing to the socket
	closed     bool    // guarded by mu
	peerClosed bool    // guarded by mu: the peer has closed, and nothing can be written
	capacity   sync.Cond
	waiters    map[int32]chan *protocol.Command // guarded by mu: outbound calls, by opaque
	opaque     int32                            // guarded by mu: the last opaque assigned

	done        chan struct{} // closed when the connection closes
	drainBegan  chan struct{} // closed when draining is set
	held        atomic.Int64  // bytes of pending output and of in-flight requests
	inFlight    atomic.Int64  // bytes of running requests that have no memory reservation
	readPaused  atomic.Bool   // backpressure has paused the reader goroutine
	open        atomic.Int64  // requests received and not yet completed
	parked      atomic.Int64  // how many of the open requests are parked
	parkedBytes atomic.Int64  // header bytes of the parked requests
	refs        atomic.Int64  // reference count of goroutines; the last one runs OnClose
	chunks      atomic.Uint32 // counts the chunks whose write has begun
	draining    atomic.Bool   // shutdown: stop reading, and finish the requests already read
	readDone    atomic.Bool   // the reader has stopped: close when everything is written

	// Timestamps on the monitor's coarse clock. Zero means that no such operation is in progress.
	lastRead   atomic.Int64
	lastWrite  atomic.Int64
	writeSince atomic.Int64 // when the write of the current chunk began
	frameSince atomic.Int64 // when the first bytes of the partly received frame arrived
	frameBytes atomic.Int64 // declared length of the partly received frame

	reservedBytesRead atomic.Int64 // received bytes of the frame that has a reservation; 0 if none has
}

// newConn wraps nc and registers it with the monitor; run serves it. It returns nil if the monitor is closed.
func newConn(s *shared, nc net.Conn, slot *ConnSlot, w *monitor) *conn {
	remote := addrText(nc.RemoteAddr())
	if slot != nil {
		remote = slot.Remote
	}
	c := &conn{
		shared:  s,
		id:      NewPeerID(),
		nc:      nc,
		socket:  rawconn.Wrap(nc),
		wrapped: rawConn(nc) != nc,
		monitor: w,
		slot:    slot,
		remote:  remote,
		local:   addrText(nc.LocalAddr()),
		addr:    AddrPort(remote),
		done:    make(chan struct{}),

		drainBegan: make(chan struct{}),
	}
	c.capacity.L = &c.mu
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.refs.Store(1)
	now := w.now.Load()
	c.lastRead.Store(now)
	c.lastWrite.Store(now)
	if tcp, ok := rawConn(nc).(*net.TCPConn); ok {
		if n := s.limits.sndBuf; n > 0 {
			_ = tcp.SetWriteBuffer(n) // best effort: the default size works too
		}
		if n := s.limits.rcvBuf; n > 0 {
			_ = tcp.SetReadBuffer(n)
		}
	}
	if !w.add(c) {
		c.cancel()
		return nil
	}
	return c
}

func addrText(a net.Addr) string {
	if a == nil {
		return ""
	}
	return a.String()
}

// hostName matches DNS host names.
var hostName = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`)

// IsHost reports whether text is a host name or an IP address. An IPv6 address may have brackets.
func IsHost(text string) bool {
	if ip, err := netip.ParseAddr(BareHost(text)); err == nil {
		return text == ip.String() || ip.Is6()
	}
	return hostName.MatchString(text)
}

// BareHost strips the brackets from a configured IPv6 address.
func BareHost(host string) string {
	if n := len(host) - 1; n > 0 && host[0] == '[' && host[n] == ']' {
		return host[1:n]
	}
	return host
}

// AddrPort parses "ip:port", drops the IPv6 zone and unmaps an IPv4-mapped address. Invalid input gives 0.0.0.0:0.
func AddrPort(text string) netip.AddrPort {
	host, err := netip.ParseAddrPort(text)
	if err != nil {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	}
	return netip.AddrPortFrom(host.Addr().Unmap().WithZone(""), host.Port())
}

func (c *conn) ID() uint64         { return c.id }
func (c *conn) RemoteAddr() string { return c.remote }
func (c *conn) LocalAddr() string  { return c.local }

// RemoteAddrPort is RemoteAddr in parsed form, for callers that need it on every request.
func (c *conn) RemoteAddrPort() netip.AddrPort { return c.addr }

// Closed is closed when the connection ends.
func (c *conn) Closed() <-chan struct{} { return c.done }

// run is the reader goroutine.
func (c *conn) run() {
	if c.hooks.OnOpen != nil {
		c.hooks.OnOpen(c)
	}
	c.serveReplay()
	c.endReader(c.readLoop())
}

// endReader waits until the connection is closed or retained, and drops the reader's reference.
func (c *conn) endReader(peerClosed bool) {
	c.dropInput()
	c.readDone.Store(true)
	c.closeIfDone()
	<-c.done
	defer c.unref()
	if c.retained {
		return
	}
	if !peerClosed && c.limits.linger > 0 {
		discardUntilEOF(c.nc, c.limits.linger)
	}
	_ = c.nc.Close() // there is no caller to report the error to
}

// Close closes the connection.
func (c *conn) Close() error {
	c.shut()
	return nil
}

// shut closes the connection, drops its pending output and reports whether it was open. Data already written still
// arrives, because on a server the reader closes the socket only after the peer has (see linger.go).
func (c *conn) shut() bool {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return false
	}
	c.closed = true
	dropped := c.pending
	c.pending = nil
	c.capacity.Broadcast()
	c.mu.Unlock()

	if c.limits.linger == 0 || !closeWrite(c.nc) {
		_ = rawConn(c.nc).Close() // there is no caller to report the error to
	}
	close(c.done)
	c.cancel()
	if dropped != nil {
		c.drop(dropped)
	}
	return true
}

// ref counts a goroutine that will use the connection. The caller must hold a reference itself, or hold mu while the
// connection is open.
func (c *conn) ref() { c.refs.Add(1) }

// unref drops a goroutine's reference to the connection. The last one runs OnClose and unregisters the connection.
func (c *conn) unref() {
	if c.refs.Add(-1) > 0 {
		return
	}
	if c.retained {
		c.retain()
	}
	if c.hooks.OnClose != nil {
		c.hooks.OnClose(c)
	}
	c.monitor.remove(c)
}

// unrefElsewhere is unref for a goroutine that serves another connection, and must not wait for OnClose.
func (c *conn) unrefElsewhere() {
	for n := c.refs.Load(); n > 1; n = c.refs.Load() {
		if c.refs.CompareAndSwap(n, n-1) {
			return
		}
	}
	go c.unref()
}

// drain makes the connection close as soon as the requests received so far are completed.
func (c *conn) drain() {
	if !c.draining.Swap(true) {
		close(c.drainBegan)
	}
	_ = c.nc.SetReadDeadline(time.Unix(1, 0)) // if this fails, the socket is closed at the drain deadline
}

// closeIfDone closes a connection that is no longer read and has no pending output. It waits for in-flight requests
// only during a drain; otherwise the peer has disconnected or sent an invalid frame.
func (c *conn) closeIfDone() {
	if !c.readDone.Load() || c.draining.Load() && c.open.Load() != 0 {
		return
	}
	c.mu.Lock()
	busy := c.pending != nil || c.writing
	c.mu.Unlock()
	if !busy && !c.suspend() {
		c.shut()
	}
}

// hold adds n to the connection's pending bytes, which are limited for backpressure.
func (c *conn) hold(n int64) { c.held.Add(n) }

// unhold subtracts n from the connection's pending bytes, and wakes the reader if backpressure has paused it.
func (c *conn) unhold(n int64) {
	if n != 0 && c.held.Add(-n) <= c.limits.maxPending && c.readPaused.Load() {
		c.mu.Lock()
		c.readPaused.Store(false)
		c.capacity.Broadcast()
		c.mu.Unlock()
	}
}

// flushEarlier completes and writes the responses to earlier requests before the reader blocks.
func (c *conn) flushEarlier() {
	c.serveBatch()
	c.flush()
}

// awaitCapacity applies backpressure: it blocks the reader while this connection holds more than its limit or, if the
// server's memory budget is used up, more than freeBytes. It reports whether it had to wait.
func (c *conn) awaitCapacity() bool {
	limit := min(c.limits.maxPending, freeBytes)
	if c.held.Load() <= limit {
		return false
	}
	if !c.memory.full() {
		limit = c.limits.maxPending
	}
	if c.held.Load() <= limit {
		return false
	}
	c.counts.stalls.Add(1)
	c.flushEarlier()
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed {
		c.readPaused.Store(true)
		if c.held.Load() <= limit {
			break
		}
		c.capacity.Wait()
	}
	c.readPaused.Store(false)
	return true
}

// completed records the latency of a finished request, and closes a draining connection after its last request.

func (c *conn) completed(call *Call, l *latency, late bool) {
	if late || !call.inline {
		l.add(1, time.Duration(c.monitor.sinceStart()-call.readNs))
	} else {
		c.countInline(l)
	}
	if c.open.Add(-1) == 0 && c.draining.Load() {
		c.closeIfDone()
	}
}

func (c *conn) park(bytes int64) bool {
	bytes += parkedBytes
	number, all := c.parked.Add(1), c.parkedBytes.Add(bytes)
	c.memory.add(beyondFree(all, bytes))
	return number <= c.limits.maxParked && all <= c.limits.maxPending && (all <= freeBytes || !c.memory.full())
}

func (c *conn) unpark(bytes int64) {
	bytes += parkedBytes
	c.parked.Add(-1)
	c.memory.add(beyondFree(c.parkedBytes.Add(-bytes), -bytes))
}

func (c *conn) unreserve(bytes int64) { c.memory.add(-bytes) }

func (c *conn) spawn(fn func(), inline bool) bool {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return false
	}
	c.ref()
	c.mu.Unlock()
	if inline {
		fn()
		c.unrefElsewhere()
		return true
	}
	c.monitor.workers.run(func() {
		fn()
		c.unref()
	})
	return true
}
