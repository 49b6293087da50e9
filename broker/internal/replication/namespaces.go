// SPDX-License-Identifier: Apache-2.0

// namespaces.go: replication of namespaces.json, the owners of topics and groups.

package replication

import (
	"context"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// Namespaces is the table of owners. body is another replica's response to GET_NAMESPACES.
type Namespaces interface {
	Mark() string
	Follow(body []byte) error
	FollowOlderMaster() error
	Restore(body []byte) error
}

func (n *node) namespacesTable() replicatedTable {
	return replicatedTable{
		name: "namespaces", code: protocol.GetNamespaces,
		version: func() string { return n.Namespaces.Mark() },
		replace: func(_ context.Context, _ string, body []byte) error { return n.Namespaces.Follow(body) },
		absent:  func() error { return n.Namespaces.FollowOlderMaster() },
	}
}

func (n *node) mergeNamespaces(ctx context.Context, addr string) error {
	var theirs fastjson.Raw
	if err := n.callJSON(ctx, addr, tableRequest(protocol.GetNamespaces), &theirs); rpc.Rejected(err, protocol.RequestCodeNotSupported) {
		return nil
	} else if err != nil {
		return err
	}
	return n.Namespaces.Restore(theirs)
}

// PublishOwners returns when the replicas that a send waits for have the current owners. Like PublishLeases, it briefly waits for
// the other slaves too, because they serve pulls.
func (m *Manager) PublishOwners(ctx context.Context) error {
	version := m.versions.increment()
	if err := m.PublishLeases(); err != nil || m.epoch != nil { // an elected master has waited for its possible successors
		return err
	}
	return m.awaitVersion(ctx, version)
}
