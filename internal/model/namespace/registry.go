// SPDX-License-Identifier: Apache-2.0

// registry.go: what an embedded Proxy asks its Broker.

package namespace

import "rocketd/protocol"

// Registry knows the declared namespaces and the owners of plain names.
type Registry interface {
	// Qualifies reports whether a namespace is declared with its own stored names.
	Qualifies(ns string) bool
	// OwnerOf returns the namespace that owns a topic or group with a plain name, if any.
	OwnerOf(kind protocol.Resource, name string) (ns string, adopted bool)
}
