// SPDX-License-Identifier: Apache-2.0

// conntracker.go: tracks open connections, releases their slots in the connection limit, and closes slow ones. It polls
// the sockets to detect a close: gRPC reports that only to a stats handler, which is also invoked for every call, and
// wrapping the socket would stop gRPC from sharing read buffers.

package transport

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/credentials"

	"rocketd/internal/model/diagnostics"
	"rocketd/remoting"
)

const sweepInterval = time.Second

// Conn is the state of one connection. gRPC passes it to each call as the peer's AuthInfo.
type Conn struct {
	credentials.AuthInfo
	Remote, Local string // Remote is the client's address, even behind a load balancer
	Backlog       *Backlog

	nc       net.Conn
	slot     *remoting.ConnSlot
	incoming incoming

	untrusted       error // the response to all calls of a client outside the trusted networks; else nil
	recordUntrusted sync.Once
}

// pollable is the part of syscall.RawConn that the tracker uses. Control fails once the connection is closed.
type pollable interface {
	Control(f func(fd uintptr)) error
}

type connTracker struct {
	mu   sync.Mutex
	open map[pollable]*Conn
}

// pollableOf returns nil if nc is neither a socket nor pollable itself, as the in-memory connections of tests are.
func pollableOf(nc net.Conn) pollable {
	switch nc := nc.(type) {
	case syscall.Conn:
		if raw, err := nc.SyscallConn(); err == nil {
			return raw
		}
	case pollable:
		return nc
	}
	return nil
}

// add starts tracking a connection. If it cannot be polled, its slot is released immediately.
func (ct *connTracker) add(conn *Conn) {
	socket := pollableOf(conn.nc)
	if socket == nil {
		conn.slot.Release()
		return
	}
	ct.mu.Lock()
	defer ct.mu.Unlock()
	ct.open[socket] = conn
}

// Run periodically removes closed connections and closes slow ones, until ctx is done.
func (t *Transport) Run(ctx context.Context) error {
	var callbacks sync.WaitGroup
	defer callbacks.Wait()
	evict := func(conn *Conn, reason string) {
		_ = conn.nc.Close() // the connection may already be closed
		callbacks.Go(func() {
			t.cfg.Rejections.Record(diagnostics.Connection(conn.nc.LocalAddr(), conn.Remote, diagnostics.CauseTimeout, reason, nil))
			t.cfg.OnEvict(conn.Remote)
		})
	}
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-t.cfg.Clock.After(sweepInterval):
		}
		t.tracker.mu.Lock()
		t.removeClosed()
		t.evictSlowReaders(evict)
		t.evictSlowSenders(evict)
		t.tracker.mu.Unlock()
	}
	return nil
}

func (t *Transport) removeClosed() {
	for socket, conn := range t.tracker.open {
		if socket.Control(func(uintptr) {}) != nil {
			delete(t.tracker.open, socket)
			conn.slot.Release()
			conn.Backlog.close()
		}
	}
}

// evictSlowReaders closes the connections that have lagged longest, until memory is no longer scarce.
func (t *Transport) evictSlowReaders(evict func(conn *Conn, reason string)) {
	if !t.budget.scarce() {
		return
	}
	lags := map[*Conn]time.Duration{}
	for _, conn := range t.tracker.open {
		if lag := conn.Backlog.lag(); lag >= maxLag {
			lags[conn] = lag
		}
	}
	for _, conn := range largestFirst(lags) {
		if !t.budget.scarce() {
			break
		}
		evict(conn, "the client does not read its responses, and half of grpcMaxUnreadBytes is in use")
		conn.Backlog.close()
	}
}

// evictSlowSenders closes the connections on which a request has timed out, and then those whose incomplete requests
// hold the most memory, until the rest is within the limit.
func (t *Transport) evictSlowSenders(evict func(conn *Conn, reason string)) {
	now, held, total := t.cfg.Clock.Now(), map[*Conn]int64{}, int64(0)
	for socket, conn := range t.tracker.open {
		switch bytes, age := conn.incoming.sweep(now, t.cfg.MaxRequestBytes, func() int64 { return receivedBytes(socket) }); {
		case age >= requestTimeout:
			evict(conn, "timeout: a request was still incomplete after one minute")
		case bytes > 0:
			held[conn], total = bytes, total+bytes
		}
	}
	for _, conn := range largestFirst(held) {
		if total <= max(t.budget.limit, t.cfg.MaxRequestBytes) { // one request of the maximum size always fits
			break
		}
		evict(conn, "the client sends its requests too slowly, and incomplete requests exceed grpcMaxUnreadBytes")
		total -= held[conn]
	}
}

func largestFirst[V cmp.Ordered](values map[*Conn]V) []*Conn {
	return slices.SortedFunc(maps.Keys(values), func(a, b *Conn) int { return cmp.Compare(values[b], values[a]) })
}
