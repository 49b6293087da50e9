// SPDX-License-Identifier: Apache-2.0

// forwarded.go: messages that another Broker forwards to this master, such as the deliveries of an acting master. They may have
// been durable there for days, and that Broker drops them after the response. Java's EscapeBridge sends them like a producer.

package replication

import (
	"rocketd/broker/internal/groupcommit"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// SendDurability is Durability for a send request. A forwarded message waits for the fsync and for a connected slave in every mode.
func (m *Manager) SendDurability(req *protocol.Command) groupcommit.For {
	missing := m.Durability()
	if !IsForwarded(req) {
		return missing
	}
	if m.inSyncSlaves() > 0 { // a slave that is being rebuilt must not stop the deliveries
		missing |= groupcommit.Slaves
	}
	return missing | groupcommit.Disk
}

// IsForwarded reports whether a request is a send by which another Broker passes on a message.
func IsForwarded(req *protocol.Command) bool {
	if req.Code != protocol.SendMessage {
		return false
	}
	_, forwarded := req.Field(rpc.ExtAwaitDisk)
	return forwarded
}
