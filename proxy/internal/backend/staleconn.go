// SPDX-License-Identifier: Apache-2.0

// staleconn.go: tests the old connections to a Broker that has become master. Its host may have rebooted, which an idle connection
// notices only with its next write. If that were a send, its outcome would be unknown, and the Proxy could not repeat it.

package backend

import (
	"context"
	"sync"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/auth"
	"rocketd/protocol"
	"rocketd/remoting"
)

// olderConns has the connections that were open before the Proxy learned of a master.
type olderConns struct {
	beforeID uint64   // connection IDs only increase
	tested   sync.Map // by ID
}

func (c *olderConns) needsTest(id uint64) bool {
	if id > c.beforeID {
		return false
	}
	_, tested := c.tested.Load(id)
	return !tested
}

// Peer returns a client's connection to a member of a replica group, and opens one if necessary.
func (cl *Cluster) Peer(ctx context.Context, client *remoting.Client, broker, addr string) (remoting.Peer, error) {
	conn, err := client.Peer(ctx, addr) // the dial has a timeout
	m := cl.known.replaceableMaster(broker)
	if err != nil || m == nil || m.addr != addr || !m.conns.needsTest(conn.ID()) {
		return conn, err
	}
	own, cancel := clockwork.WithTimeout(auth.AsItself(ctx), wall, probeTimeout)
	defer cancel()
	req := cl.sign(own, protocol.NewRequest[protocol.Empty](protocol.GetBrokerConfig, nil), "")
	// A rebooted host resets the connection, and the client then opens another. A slow master must not delay every request, so a
	// timeout completes the test too, unless it is the caller's.
	_, _ = conn.Call(own, req)
	if ctx.Err() == nil {
		m.conns.tested.Store(conn.ID(), struct{}{})
	}
	return client.Peer(ctx, addr)
}
