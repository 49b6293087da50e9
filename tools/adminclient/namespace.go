// SPDX-License-Identifier: Apache-2.0

// namespace.go: reads the namespaces of several masters, and selects a namespace's topics and groups. Code: 9478.

package adminclient

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"rocketd/internal/model/namespace"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// ErrNoNamespaces is the error of a server that runs Apache RocketMQ, or rocketd 0.3.0 or earlier.
var ErrNoNamespaces = errors.New("the server does not support namespaces; upgrade it to this release of rocketd")

// NamespacesAt returns the namespaces of a Broker or a NameServer.
func (a *Admin) NamespacesAt(addr string) (*protocol.NamespaceTable, error) {
	table, err := Decode[protocol.NamespaceTable](a.CallBroker(addr, Request(protocol.GetNamespaces, protocol.Empty{})))
	if CodeOf(err) == protocol.RequestCodeNotSupported {
		return nil, ErrNoNamespaces
	}
	return table, err
}

// The states of a namespace.
const (
	NamespaceUndeclared   = "undeclared"
	NamespaceDeclared     = "declared"
	NamespaceAdopted      = "adopted"
	NamespaceInconsistent = "inconsistent" // the masters disagree
)

// FindNamespace returns a table's entry for a namespace, or an empty one. The table may be nil.
func FindNamespace(table *protocol.NamespaceTable, name string) protocol.NamespaceInfo {
	if table != nil {
		if i := slices.IndexFunc(table.Namespaces, func(n protocol.NamespaceInfo) bool { return n.Name == name }); i >= 0 {
			return table.Namespaces[i]
		}
	}
	return protocol.NamespaceInfo{}
}

// NamespaceState returns the state of a namespace on one master.
func NamespaceState(info protocol.NamespaceInfo) string {
	switch {
	case info.Adopted:
		return NamespaceAdopted
	case info.Declared:
		return NamespaceDeclared
	}
	return NamespaceUndeclared
}

// Namespace is a namespace on all masters of a cluster.
type Namespace struct {
	Name   string
	State  string
	States map[string]string // by master

	topics, groups map[string]bool // the plain names that it owns on any master
}

// NamespaceTables has a table for each master of a cluster, by its name. It is nil for a master without support for namespaces.
type NamespaceTables map[string]*protocol.NamespaceTable

// Namespaces returns the namespaces that any master knows, sorted by name.
func (tables NamespaceTables) Namespaces() []*Namespace {
	all := map[string]*Namespace{}
	for master, table := range tables {
		if table == nil {
			continue
		}
		for _, info := range table.Namespaces {
			n := all[info.Name]
			if n == nil {
				n = tables.undeclared(info.Name)
				all[info.Name] = n
			}
			n.States[master] = NamespaceState(info)
			maps.Copy(n.topics, setOf(info.Topics))
			maps.Copy(n.groups, setOf(info.Groups))
		}
	}
	for _, n := range all {
		n.State = NamespaceInconsistent
		if states := slices.Compact(slices.Sorted(maps.Values(n.States))); len(states) == 1 {
			n.State = states[0]
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *Namespace) int { return strings.Compare(a.Name, b.Name) })
}

func (tables NamespaceTables) undeclared(name string) *Namespace {
	n := &Namespace{Name: name, State: NamespaceUndeclared, States: map[string]string{}, topics: map[string]bool{}, groups: map[string]bool{}}
	for master := range tables {
		n.States[master] = NamespaceUndeclared
	}
	return n
}

// Namespace returns one namespace. If no master knows it, it still has the names that client-side namespaces have prefixed with it.
func (tables NamespaceTables) Namespace(name string) (n *Namespace, known bool) {
	for _, n := range tables.Namespaces() {
		if n.Name == name {
			return n, true
		}
	}
	return tables.undeclared(name), false
}

// Clashes returns the clashes of all masters: one for each group and then for each topic, sorted by name.
func (tables NamespaceTables) Clashes() []protocol.NamespaceClash {
	users := map[[2]string][]string{}
	for _, table := range tables {
		if table != nil {
			for _, c := range table.Clashes {
				key := [2]string{c.Topic, c.Group}
				users[key] = append(users[key], c.Namespaces...)
			}
		}
	}
	all := []protocol.NamespaceClash{}
	for _, key := range slices.SortedFunc(maps.Keys(users), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		all = append(all, protocol.NamespaceClash{Topic: key[0], Group: key[1], Namespaces: slices.Compact(slices.Sorted(slices.Values(users[key])))})
	}
	return all
}

// PlainTopics returns the sorted topics that the namespace owns under their plain names.
func (n *Namespace) PlainTopics() []string { return slices.Sorted(maps.Keys(n.topics)) }

// PlainGroups is PlainTopics for consumer groups.
func (n *Namespace) PlainGroups() []string { return slices.Sorted(maps.Keys(n.groups)) }

// HasTopic reports whether a stored topic belongs to the namespace. Retry topics and dead-letter queues follow their group.
// A nil Namespace has all topics.
func (n *Namespace) HasTopic(name string) bool {
	if group, isRetry := strings.CutPrefix(name, message.RetryPrefix); isRetry {
		group, _, _ = strings.Cut(group, "+") // a POP retry topic also names its topic
		return n.HasGroup(group)
	}
	if group, isDLQ := strings.CutPrefix(name, message.DLQPrefix); isDLQ {
		return n.HasGroup(group)
	}
	return n == nil || n.topics[name] || namespace.Of(name) == n.Name
}

// HasGroup is HasTopic for a consumer group.
func (n *Namespace) HasGroup(name string) bool {
	return n == nil || n.groups[name] || namespace.Of(name) == n.Name
}
