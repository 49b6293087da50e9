// SPDX-License-Identifier: Apache-2.0

// conns.go: decides whether a client can have received the response to a send. A response is lost only with its
// connection.

package dedup

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"

	"rocketd/protocol/message"
)

const (
	// maxRetries is the Go client's retry count; Java's is 2. More sends with one id come from an application loop.
	maxRetries = 3
	// maxTracked limits the tracked connections, acknowledged duplicates and undelivered responses. Beyond it, sends
	// are stored.
	maxTracked = 200_000
)

// Conn is a connection that has sent to a topic with a deduplication window.
type Conn struct {
	id  uint64
	ctx context.Context // canceled when the connection closes
	// Until this second, no send is treated as a duplicate of one from this connection: its application resends message
	// objects on purpose, or has shut down cleanly.
	excludedUntil atomic.Uint32
}

func (c *Conn) open() bool { return c != nil && c.ctx.Err() == nil }

func (c *Conn) excluded(now second) bool { return c != nil && now < second(c.excludedUntil.Load()) }

func (c *Conn) exclude(until second) {
	if c != nil {
		c.excludedUntil.Store(max(c.excludedUntil.Load(), uint32(until)))
	}
}

// lastResponse records which connection last got the response for a stored message, and how many retries there were.
type lastResponse struct {
	to    *Conn
	count int
	until second
}

type conns struct {
	recent [256]atomic.Pointer[Conn] // a cache by id, so that most sends need no lock

	mu          sync.Mutex
	byAddr      map[netip.AddrPort]*Conn
	responses   map[string]lastResponse // responses to duplicates, by the message id of the original
	undelivered map[int64]second        // offsets of records whose response was never sent, and when they expire
}

// Conn returns the connection with the id, which is open until ctx ends. It returns nil if too many are tracked.
func (w *Window) Conn(ctx context.Context, id uint64, addr netip.AddrPort) *Conn {
	cs := &w.conns
	recent := &cs.recent[id%uint64(len(cs.recent))]
	if c := recent.Load(); c != nil && c.id == id {
		return c
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	addr = normalize(addr)
	c := cs.byAddr[addr]
	if c == nil || c.id != id {
		if len(cs.byAddr) >= maxTracked {
			return nil
		}
		former := c
		c = &Conn{id: id, ctx: ctx}
		if former != nil { // stored messages do not show which of two connections from one address sent them
			c.exclude(w.now() + second(w.longest.Load()) + 1)
		}
		cs.byAddr[addr] = c
	}
	recent.Store(c)
	return c
}

// normalize returns an address in the form that records store.
func normalize(at netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(at.Addr().Unmap().WithZone(""), at.Port())
}

// Left records that the producer at an address has shut down and will not retry.
func (w *Window) Left(addr netip.AddrPort) {
	w.conns.mu.Lock()
	defer w.conns.mu.Unlock()
	w.conns.byAddr[normalize(addr)].exclude(w.now() + second(w.longest.Load()) + 1)
}

// responseLost reports whether a send that equals the stored message first is a retry after a lost response. If so, it
// records that the send's connection gets the response, so that another equal send on that connection counts as a new
// message. local means that this Broker stored first since its startup.
func (cs *conns) responseLost(t *Attempt, first *message.Message, local bool, now second) (lost, wait bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	last, repeated := cs.responses[first.MsgID]
	if !repeated && local {
		last.to = cs.byAddr[normalize(first.BornHost)] // the connection that sent the original; nil if it has closed
		if normalize(first.BornHost) == normalize(t.Message.BornHost) {
			last.to = t.Conn // the original came on this connection, even if byAddr has a newer one by now
		}
	}
	// A retry requires a closed connection. It may be this attempt's: a stalled Broker can read the retry first.
	bothOpen := last.to.open() && t.Conn.open()
	switch {
	case last.to == t.Conn || last.to.excluded(now) || t.Conn.excluded(now) || bothOpen && !t.Patient:
		last.to.exclude(t.until(now))
		return false, false
	case bothOpen:
		return false, true
	case last.count >= maxRetries || len(cs.responses) >= maxTracked:
		return false, false
	case !last.to.open():
		last.to = t.Conn
	}
	// Keep the entry for two deduplication windows, in case the original is from a Broker whose clock is ahead.
	cs.responses[first.MsgID] = lastResponse{last.to, last.count + 1, t.until(t.until(now))}
	return true, false
}

func (cs *conns) sweep(now second) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	maps.DeleteFunc(cs.byAddr, func(_ netip.AddrPort, c *Conn) bool { return !c.open() && !c.excluded(now) })
	maps.DeleteFunc(cs.responses, func(_ string, a lastResponse) bool { return a.until <= now })
	maps.DeleteFunc(cs.undelivered, func(_ int64, until second) bool { return until <= now })
}
