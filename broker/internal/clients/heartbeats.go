// SPDX-License-Identifier: Apache-2.0

// heartbeats.go: a cache of each connection's last heartbeat. A client resends the same bytes every 30 s, and decoding
// them is most of the cost of a heartbeat.

package clients

import (
	"bytes"
	"sync"

	"rocketd/protocol"
	"rocketd/remoting"
)

// maxCachedHeartbeatBytes limits the size of a cached heartbeat. Larger ones are decoded every time.
const maxCachedHeartbeatBytes = 16 << 10

// Heartbeats caches the last decoded heartbeat of each connection.
type Heartbeats struct {
	mu   sync.RWMutex
	last map[uint64]heartbeat // the last heartbeat, by connection id
}

type heartbeat struct {
	body []byte
	beat *protocol.Heartbeat
}

// NewHeartbeats returns an empty table.
func NewHeartbeats() *Heartbeats { return &Heartbeats{last: map[uint64]heartbeat{}} }

// Again returns the connection's cached heartbeat if body is identical to it. The result must not be modified.
func (t *Heartbeats) Again(peer remoting.Peer, body []byte) (*protocol.Heartbeat, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	last, ok := t.last[peer.ID()]
	return last.beat, ok && bytes.Equal(last.body, body)
}

// Keep caches beat, decoded from body, for the connection. It copies body; beat must not be modified afterwards.
func (t *Heartbeats) Keep(peer remoting.Peer, body []byte, beat *protocol.Heartbeat) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(body) > maxCachedHeartbeatBytes {
		delete(t.last, peer.ID())
		return
	}
	t.last[peer.ID()] = heartbeat{bytes.Clone(body), beat}
}

// Drop removes the cache entry of a closed connection.
func (t *Heartbeats) Drop(peer remoting.Peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.last, peer.ID())
}
