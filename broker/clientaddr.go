// SPDX-License-Identifier: Apache-2.0

// clientaddr.go: the address that the Broker advertises by default. Package registrar computes per-network addresses.

package broker

import (
	"net"
	"net/netip"
	"strconv"

	"rocketd/broker/internal/registrar"
	"rocketd/remoting"
)

// HostNetwork is one of the host's networks.
type HostNetwork struct {
	Addr    netip.Prefix // the host's address, with the prefix length of the network
	Gateway netip.Addr   // the network's gateway; zero if unknown
	Bridge  bool         // a container or VM bridge, whose address range other hosts may use too
}

func (h Host) networks() (networks []registrar.Network) {
	if h.Networks != nil {
		for _, n := range h.Networks() {
			networks = append(networks, registrar.Network(n))
		}
	}
	return networks
}

// AdvertisedAddr returns the default address that is advertised to clients and registered with the NameServers.
func (c *Config) AdvertisedAddr() string {
	if addr, _, err := registrar.ParseBrokerAddr(c.BrokerAddr, c.ListenPort); err == nil && addr != "" {
		return addr
	}
	return net.JoinHostPort(remoting.BareHost(c.BrokerIP1), strconv.Itoa(int(c.ListenPort)))
}

// IsLocal reports whether addr is a loopback or unspecified address, which leads each client to its own machine.
func IsLocal(addr string) bool { return registrar.IsLocal(addr) }
