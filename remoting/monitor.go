// SPDX-License-Identifier: Apache-2.0

// monitor.go: tracks the connections of one listener or client and enforces their idle, read and write timeouts with a
// coarse clock. One sweep per second replaces a deadline per read and write. Java: IdleStateHandler.

package remoting

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/internal/base/notify"
	"rocketd/internal/model/diagnostics"
)

// frameRate is the slowest rate, in bytes per second, at which a long frame may arrive.
const frameRate = 64 << 10

type monitor struct {
	start time.Time
	now   atomic.Int64 // nanoseconds since start as of the last sweep, never 0

	mu    sync.Mutex
	conns map[uint64]*conn // by id, so that the simulator can repeat their order; guarded by mu
	empty notify.Signal    // signaled when the last connection is removed

	open       context.Context    // canceled when no more connections are accepted
	close      context.CancelFunc // cancels the open context; called with mu held
	opening    sync.WaitGroup     // connections still in the handshake
	lastAccept time.Time          // only Serve uses it

	retainer Retainer // takes the connections after their drain; may be nil; set before any of them drains

	workers workers // goroutine pool for resumed calls

	stop    chan struct{}
	stopped chan struct{}
}

// newMonitor returns a monitor. The caller must start run.
func newMonitor() *monitor {
	w := &monitor{
		start:   time.Now(),
		conns:   make(map[uint64]*conn),
		empty:   notify.NewSignal(),
		stop:    make(chan struct{}),
		stopped: make(chan struct{}),
	}
	w.now.Store(1)
	w.open, w.close = context.WithCancel(context.Background())
	return w
}

// run periodically closes connections that have timed out, until halt is called.
func (w *monitor) run(l limits) {
	defer close(w.stopped)
	ticks := time.NewTicker(l.sweep)
	defer ticks.Stop()
	for {
		select {
		case <-ticks.C:
			w.now.Store(int64(time.Since(w.start)) + 1)
			w.sweep(l)
		case <-w.stop:
			return
		}
	}
}

func (w *monitor) halt() {
	close(w.stop)
	<-w.stopped
	w.opening.Wait()
	w.workers.close()
}

// sweep closes the connections that have timed out.
func (w *monitor) sweep(l limits) {
	now := w.now.Load()
	for _, c := range w.all() {
		select {
		case <-c.done: // already closed; its goroutines have not exited yet
			continue
		default:
		}
		if reason := c.overdue(now, l); reason != "" {
			c.expire(c.nc, c.remote, reason)
			c.shut()
		}
		c.replaceBlockedReader(now)
	}
}

// expire counts and logs a connection that is closed after a timeout.
func (s *shared) expire(nc net.Conn, peer, reason string) {
	s.counts.expired.Add(1)
	if reason != "idle" {
		s.reject(nc, peer, diagnostics.CauseTimeout, "timeout: "+reason, nil)
		return
	}
	s.log.Info().Str("peer", peer).Str("why", reason).Msg("closing connection: timeout")
}

// overdue returns which timeout the connection has exceeded, or "".
func (c *conn) overdue(now int64, l limits) string {
	if now-max(c.lastRead.Load(), c.lastWrite.Load()) > int64(l.idle) {
		return "idle"
	}
	if since := c.writeSince.Load(); since != 0 && now-since > int64(l.writeTimeout) {
		return "peer does not read"
	}
	if since := c.frameSince.Load(); since != 0 {
		allowed := int64(l.frameTimeout) + c.frameBytes.Load()*int64(time.Second)/frameRate
		if now-since > allowed {
			return "frame does not arrive"
		}
	}
	if c.blocksOthers(now, l) {
		return "a long frame is too slow while others wait for serverMaxLongFrameBytes"
	}
	return ""
}

// add registers a connection, unless the monitor is closed.
func (w *monitor) add(c *conn) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open.Err() != nil {
		return false
	}
	w.conns[c.id] = c
	return true
}

func (w *monitor) remove(c *conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.conns, c.id)
	if len(w.conns) == 0 {
		w.empty.Notify()
	}
}

func (w *monitor) all() []*conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.AppendSeq(make([]*conn, 0, len(w.conns)), maps.Values(w.conns))
}

// stopAccepting makes the monitor reject new connections.
func (w *monitor) stopAccepting() {
	w.mu.Lock()
	w.close()
	w.mu.Unlock()
}

// awaitEmpty waits until no connection is left, at most d.
func (w *monitor) awaitEmpty(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		w.mu.Lock()
		left := len(w.conns)
		w.mu.Unlock()
		if left == 0 {
			return true
		}
		select {
		case <-w.empty:
		case <-timer.C:
			return false
		}
	}
}
