// SPDX-License-Identifier: Apache-2.0

// renew.go: renews the invisible time of messages while a push consumer processes them. The client keeps its original
// receipt, and the Proxy maps it to the current one. Java: DefaultReceiptHandleManager, RenewStrategyPolicy.

package proxy

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/failure"
	"rocketd/proxy/internal/backend"
)

// renewals lists the invisible time of each successive renewal. The last value repeats.
var renewals = [...]time.Duration{time.Minute, 3 * time.Minute, 5 * time.Minute, 10 * time.Minute, 30 * time.Minute, time.Hour}

const (
	maxRenewFailures = 3
	returnDelay      = time.Second // delay before a message given back to its consumer group is redelivered
)

// heldMessage is a message that a client is processing and the Proxy renews.
type heldMessage struct {
	topic, group string
	since        time.Time
	recheck      recheck     // repeats the access check of the receive call
	renewing     requestLock // locked during a renewal, so that readers wait for the new receipt

	// Guarded by renewing.
	current     receipt // the latest receipt; writers also lock client.heldMu
	unconfirmed bool    // a master has applied a renewal, and none has confirmed it; writers also lock client.heldMu
	returned    bool    // the message was given back to its consumer group for redelivery
	renewed     int
	failures    int
	lastErr     error // of the last renewal
}

// hold registers a message for renewal.
func (c *client) hold(handle string, h *heldMessage) {
	c.heldMu.Lock()
	defer c.heldMu.Unlock()
	if c.held == nil {
		c.held, c.heldByLiteTopic = map[string]*heldMessage{}, map[string]int{}
	}
	if c.held[handle] == nil {
		c.countHeld(h.current.liteTopic, 1)
	}
	c.held[handle] = h
}

// release stops renewing a message and returns it, after any renewal in progress, or nil if it was not held.
func (c *client) release(handle string) *heldMessage {
	h := c.drop(handle)
	if h != nil {
		h.renewing.Lock()
		defer h.renewing.Unlock()
	}
	return h
}

func (c *client) drop(handle string) *heldMessage {
	c.heldMu.Lock()
	defer c.heldMu.Unlock()
	h := c.held[handle]
	if h != nil {
		delete(c.held, handle)
		c.countHeld(h.current.liteTopic, -1)
	}
	return h
}

func (c *client) holds(handle string) bool {
	c.heldMu.Lock()
	defer c.heldMu.Unlock()
	return c.held[handle] != nil
}

func (c *client) holdsAny() bool { return c.heldCount() > 0 }

func (c *client) heldCount() int {
	c.heldMu.Lock()
	defer c.heldMu.Unlock()
	return len(c.held)
}

// renewLoop periodically renews messages and unregisters expired clients, until ctx is done.
func (s *Server) renewLoop(ctx context.Context) error {
	ticker := s.Clock.NewTicker(time.Duration(s.cfg.RenewEveryMs) * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			s.returnRenewed()
			return nil
		case <-ticker.Chan():
			var running sync.WaitGroup
			for _, c := range s.clients.all() {
				if c.isExpired() {
					running.Go(func() { s.unregisterIf(c, c.isExpired) })
				} else if c.isIdle() && c.holdsAny() {
					running.Go(func() { c.returnHeld(func(*heldMessage) bool { return c.isIdle() }) }) // it may have just received again
				} else if s.guard() != nil && c.holdsAny() {
					running.Go(func() { c.returnHeld((*heldMessage).isRevoked) })
				}
				for handle, h := range c.due() {
					// concurrently, so that a stalled Broker delays no other renewal
					running.Go(func() { c.renew(ctx, handle, h) })
				}
			}
			running.Wait()
		}
	}
}

// due returns the messages that are about to become visible, or whose renewal is unconfirmed.
func (c *client) due() map[string]*heldMessage {
	soon := c.server.Clock.Now().Add(time.Duration(c.server.cfg.RenewAheadTimeMs) * time.Millisecond)
	due := map[string]*heldMessage{}
	c.heldMu.Lock()
	defer c.heldMu.Unlock()
	for handle, h := range c.held {
		if h.unconfirmed || !h.current.visibleAt().After(soon) {
			due[handle] = h
		}
	}
	return due
}

func (c *client) renew(ctx context.Context, handle string, h *heldMessage) {
	h.renewing.Lock()
	defer h.renewing.Unlock()
	s := c.server
	if !c.holds(handle) {
		return
	}
	if !s.Clock.Now().Before(h.current.visibleAt()) {
		c.stopRenewing(handle, h)
		return
	}
	if h.returned || s.Clock.Since(h.since) >= time.Duration(s.cfg.RenewMaxTimeMs)*time.Millisecond || h.isRevoked() {
		return
	}
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, backend.Timeout)
	defer cancel()
	asked, invisible := s.Clock.Now(), renewals[min(h.renewed, len(renewals)-1)]
	h.lastErr = c.setHeldInvisibleTime(ctx, h, invisible)
	switch {
	case h.lastErr == nil:
		h.failures = 0
		h.renewed++
	case failure.Of(h.lastErr) == failure.Unconfirmed:
		c.noteUnconfirmed(h, asked.Add(invisible))
	case h.unconfirmed: // the receipt is valid until the applied renewal ends
	default:
		if h.failures++; h.failures >= maxRenewFailures {
			c.stopRenewing(handle, h)
		}
	}
}

// stopRenewing forgets a message that will be redelivered, and warns if a failed renewal is the reason.
func (c *client) stopRenewing(handle string, h *heldMessage) {
	c.drop(handle)
	if h.lastErr != nil && !h.returned {
		c.server.warnings.Warn().Err(h.lastErr).Str("topic", h.topic).Str("group", h.group).
			Msg("the Proxy failed to extend the invisible time of a message that is still being consumed; the message will be redelivered")
	}
}

// noteUnconfirmed records the renewal of an ordered message by a master that may have been replaced. The Proxy repeats it at
// every check, because a successor would not know of it. The caller holds h.renewing.
func (c *client) noteUnconfirmed(h *heldMessage, visibleAt time.Time) {
	c.heldMu.Lock()
	defer c.heldMu.Unlock()
	h.current.InvisibleMs, h.unconfirmed = visibleAt.UnixMilli()-h.current.PopTimeMs, true
}

// setHeldInvisibleTime changes the invisible time of a held message. The caller holds h.renewing.
func (c *client) setHeldInvisibleTime(ctx context.Context, h *heldMessage, invisible time.Duration) error {
	next, err := c.server.setInvisibleTime(ctx, c, h.topic, h.group, &h.current, invisible, false)
	if err == nil {
		c.heldMu.Lock()
		defer c.heldMu.Unlock()
		h.current, h.unconfirmed = *next, false
	}
	return err
}

// returnRenewed releases renewed messages for redelivery at shutdown, because only this server knows their current
// receipts. Clients can acknowledge all other messages through another Proxy.
func (s *Server) returnRenewed() {
	var running sync.WaitGroup
	for _, c := range s.clients.all() {
		running.Go(func() { c.returnHeld(func(h *heldMessage) bool { return h.renewed > 0 || h.unconfirmed }) })
	}
	running.Wait()
}

// onEvict releases for redelivery the messages of clients that were disconnected for reading too slowly. Otherwise
// messages that never reached them would be renewed for hours.
func (s *Server) onEvict(remote string) {
	for _, c := range s.clients.all() {
		if c.RemoteAddr() == remote {
			c.returnAllHeld()
		}
	}
}

func (c *client) returnAllHeld() { c.returnHeld(func(*heldMessage) bool { return true }) }

// returnHeld gives the client's matching unacknowledged messages back to their consumer group, for redelivery.
func (c *client) returnHeld(match func(h *heldMessage) bool) {
	ctx, cancel := clockwork.WithTimeout(context.Background(), c.server.Clock, backend.Timeout)
	defer cancel()
	c.heldMu.Lock()
	all := maps.Clone(c.held)
	c.heldMu.Unlock()
	for range maxRenewFailures { // if all tries fail, the message is redelivered when its invisible time ends
		var handles []string
		for handle, h := range all {
			h.renewing.Lock()
			if !h.returned && match(h) {
				handles = append(handles, handle)
			}
			h.renewing.Unlock()
		}
		forPopped(len(handles), func(int) bool { return false }, func(i int) {
			h := all[handles[i]]
			h.renewing.Lock() // a concurrent acknowledgement must wait for the new receipt
			defer h.renewing.Unlock()
			if !h.returned && match(h) && c.holds(handles[i]) {
				h.returned = c.setHeldInvisibleTime(ctx, h, returnDelay) == nil
			}
		})
	}
}
