// SPDX-License-Identifier: Apache-2.0

// embedded.go: accessors for an embedded Proxy, or any other protocol server that runs in the Broker's process.

package broker

import (
	"net"
	"net/netip"

	"rocketd/internal/auth"
	"rocketd/internal/model/namespace"
	"rocketd/protocol"
)

// Topic returns the configuration of a topic. The caller must not modify it.
func (b *Broker) Topic(name string) (*protocol.TopicConfig, bool) { return b.topics.Get(name) }

// Group returns the configuration of a consumer group. The caller must not modify it.
func (b *Broker) Group(name string) (*protocol.GroupConfig, bool) { return b.groups.Get(name) }

// Name returns brokerName, which a master shares with its slaves.
func (b *Broker) Name() string { return b.cfg.Load().BrokerName }

// IsMaster reports whether messages can be sent to this Broker.
func (b *Broker) IsMaster() bool { return b.replication.AcceptsWrites() }

// AdvertisedAddr returns the advertised address that this Broker registers with the NameServers.
func (b *Broker) AdvertisedAddr() string { return b.cfg.Load().AdvertisedAddr() }

// NameServers returns the addresses of the NameServers that this Broker registers with.
func (b *Broker) NameServers() []string { return b.registrar.Addrs() }

// HostFor returns the host that is advertised to a client with the given address.
func (b *Broker) HostFor(client netip.Addr) string {
	host, _, _ := net.SplitHostPort(b.registrar.AddrFor(client))
	return host
}

// Guard returns the guard that authenticates and authorizes clients, or nil if access control is disabled.
func (b *Broker) Guard() *auth.Guard { return b.auth.Enforcer() }

// Namespaces returns the declared namespaces and the owners of plain names.
func (b *Broker) Namespaces() namespace.Registry { return b.namespaces }

// withMetadata returns the current Broker or, while that is loading its metadata or has failed to start, the previous one.
func (m *Member) withMetadata() *Broker {
	b := m.current.Load()
	if previous := m.lastReady.Load(); previous != nil && !b.lifecycle.opened.Load() {
		return previous
	}
	return b
}

func (m *Member) Topic(name string) (*protocol.TopicConfig, bool) {
	return m.withMetadata().Topic(name)
}
func (m *Member) Group(name string) (*protocol.GroupConfig, bool) {
	return m.withMetadata().Group(name)
}
func (m *Member) Namespaces() namespace.Registry   { return m.withMetadata().Namespaces() }
func (m *Member) Name() string                     { return m.current.Load().Name() }
func (m *Member) IsMaster() bool                   { return m.current.Load().IsMaster() }
func (m *Member) AdvertisedAddr() string           { return m.current.Load().AdvertisedAddr() }
func (m *Member) NameServers() []string            { return m.withMetadata().NameServers() }
func (m *Member) HostFor(client netip.Addr) string { return m.current.Load().HostFor(client) }
func (m *Member) Guard() *auth.Guard               { return m.withMetadata().Guard() }
