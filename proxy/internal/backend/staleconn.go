// SPDX-License-Identifier: Apache-2.0

// staleconn.go: tests the old connections to a Broker that is master again. Its host may have rebooted, which an idle connection
// notices only with its next write. If that were a send, its outcome would be unknown, and the Proxy could not repeat it.

package backend

import (
	"context"
	"sync"

	"github.com/jonboulle/clockwork"

	"rocketd/access"
	"rocketd/protocol"
	"rocketd/remoting"
)

// masterConns finds the connections that an earlier master at the same address has served. Connection IDs only increase.
type masterConns struct {
	mu     sync.Mutex
	byAddr map[string]*connHistory
}

type connHistory struct {
	master    *master
	newest    uint64          // the highest ID so far
	inherited uint64          // the highest ID before this master
	tested    map[uint64]bool // among the inherited ones
}

// isUntested records that a connection is used for m, and reports whether it has to be tested first.
func (c *masterConns) isUntested(m *master, id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.byAddr[m.addr]
	if h == nil {
		h = &connHistory{}
		c.byAddr[m.addr] = h
	}
	if h.master != m {
		h.master, h.inherited, h.tested = m, h.newest, map[uint64]bool{}
	}
	h.newest = max(h.newest, id)
	return id <= h.inherited && !h.tested[id]
}

func (c *masterConns) markTested(m *master, id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byAddr[m.addr].tested[id] = true
}

// Peer returns a client's connection to a member of a replica group, and opens one if necessary.
func (cl *Cluster) Peer(ctx context.Context, client *remoting.Client, broker, addr string) (remoting.Peer, error) {
	conn, err := client.Peer(ctx, addr) // the dial has a timeout
	m := cl.known.replaceableMaster(broker)
	if err != nil || m == nil || m.addr != addr || !cl.conns.isUntested(m, conn.ID()) {
		return conn, err
	}
	own, cancel := clockwork.WithTimeout(access.AsItself(ctx), wall, probeTimeout)
	defer cancel()
	req := cl.sign(own, protocol.NewRequest[protocol.Empty](protocol.GetBrokerConfig, nil), "")
	_, _ = conn.Call(own, req) // a reset closes the connection, and the client then opens another
	cl.conns.markTested(m, conn.ID())
	return client.Peer(ctx, addr)
}
