// SPDX-License-Identifier: Apache-2.0

// registry.go: what Proxies and tools read from a Broker's registry of namespaces.

package namespace

import (
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Registry knows the declared namespaces and the owners of plain names.
type Registry interface {
	// Qualifies reports whether a namespace is declared with its own stored names.
	Qualifies(ns string) bool
	// OwnerOf returns the namespace that owns a topic or group with a plain name, if any.
	OwnerOf(kind protocol.Resource, name string) (ns string, adopted bool)
}

// PopRetryOwner returns the namespace that owns both names in group_topic. Permissions treat the POP retry topic
// %RETRY%group_topic as that of a group with this name.
func PopRetryOwner(name string, ownerOf func(protocol.Resource, string) (string, bool)) (ns string, adopted bool) {
	for i := range min(len(name), message.MaxRetryTopicBytes) {
		if name[i] != '_' {
			continue
		}
		if ns, adopted = ownerOf(protocol.ResourceGroup, name[:i]); ns != "" {
			if ofTopic, _ := ownerOf(protocol.ResourceTopic, name[i+1:]); ofTopic == ns {
				return ns, adopted
			}
		}
	}
	return "", false
}

// VersionField is a field of GET_NAMESPACES, with the Version of the table that the sender has, or "none". The response
// is a VersionedTable, or has no body if the table has not changed.
const VersionField = "tableVersion"

// VersionedTable is a Broker's table with a version that changes whenever the table does.
type VersionedTable struct {
	protocol.NamespaceTable
	Version string `json:"version"`
}

// Declaration is the response body of UPDATE_NAMESPACE.
type Declaration struct {
	protocol.NamespaceInfo
	// CreatedTopics and CreatedGroups are the stored names that get the settings of the plain ones.
	CreatedTopics []string `json:"createdTopics,omitempty"`
	CreatedGroups []string `json:"createdGroups,omitempty"`
}
