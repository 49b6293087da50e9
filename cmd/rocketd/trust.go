// SPDX-License-Identifier: Apache-2.0

// trust.go: tells the operator at startup that a server with a public address rejects public clients.

package main

import (
	"net"
	"net/netip"

	"rocketd/broker"
	"rocketd/remoting"
)

// firstPublic returns the first of the HOST[:PORT] addresses that is public, or "". An empty or unspecified host stands
// for this machine's address.
func firstPublic(addrs ...string) string {
	for _, addr := range addrs {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			host = remoting.BareHost(addr)
		}
		if host == "" || net.ParseIP(host).IsUnspecified() {
			host = thisHost().IP
		}
		ip, err := netip.ParseAddr(host)
		if err != nil {
			ip, _ = resolveHost(host) // a name that does not resolve is not public
		}
		if remoting.IsPublic(ip) {
			return host
		}
	}
	return ""
}

// adviseOnTrust prints a hint if a server rejects public clients by default although one of its addresses is public.
func (p *process) adviseOnTrust(server, trustedNetworks string, authenticated bool, addrs ...string) {
	if trustedNetworks != "" || authenticated {
		return
	}
	if host := firstPublic(addrs...); host != "" {
		p.announce("The " + server + " has the public address " + host + " and does not authenticate its clients, so it serves only this host and " +
			"private networks. For other clients and servers, list their networks in trustedNetworks, or enable authentication")
	}
}

// nameServersNeedTrust is the consequence of a NameServer without authentication for the public clients of a Broker with it.
const nameServersNeedTrust = "rocketd NameServers give public clients a topic route only with namesrvAuthenticationEnabled=true, or if their own " +
	"trustedNetworks lists them"

func (p *process) adviseOnBrokerTrust(c *broker.Config) {
	p.adviseOnTrust("Broker", c.TrustedNetworks, c.Authenticated, c.AdvertisedAddrs()...)
	if !c.Authenticated || c.TrustedNetworks != "" || c.AdmitsOnlyCertificates() {
		return
	}
	if host := firstPublic(c.AdvertisedAddrs()...); host != "" {
		p.announce("The Broker has the public address " + host + ", but " + nameServersNeedTrust)
	}
}
