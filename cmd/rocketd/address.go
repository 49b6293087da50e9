// SPDX-License-Identifier: Apache-2.0

// address.go: resolves the address that a Broker advertises to clients, and warns at startup if some cannot reach it.

package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"rocketd/broker"
)

// brokerHost describes this machine for the Broker. If the advertised address is a host name, the IP is that name's,
// because a message's store host must be an IP address.
func (p *process) brokerHost(cfg *broker.Config) broker.Host {
	host := thisHost()
	name, _, _ := net.SplitHostPort(cfg.AdvertisedAddr())
	if _, err := netip.ParseAddr(name); err == nil || name == "" {
		return host
	}
	ip, err := resolveHost(name)
	if err != nil {
		line := "brokerIP1=" + cfg.BrokerIP1
		if name != cfg.BrokerIP1 {
			line = "brokerAddr=" + cfg.BrokerAddr
		}
		p.warn(fmt.Sprintf("%s: failed to resolve this host name; clients that cannot resolve it cannot connect. Use an address that they can reach, such as brokerIP1=%s", line, host.IP))
		return host
	}
	host.IP = ip.String()
	return host
}

// addressAdvice returns a hint if some clients cannot reach the Broker's advertised address, with the key that fixes
// it. It returns "" if the operator has set brokerAddr, or if hostIP shows that the machine has no network.
func addressAdvice(cfg *broker.Config, hostIP string, container bool) string {
	advertised := cfg.AdvertisedAddr()
	switch {
	case cfg.BrokerAddr != "" || broker.IsLocal(net.JoinHostPort(hostIP, "0")):
		return ""
	case broker.IsLocal(advertised):
		return fmt.Sprintf("The Broker advertises %s, so only clients on this host and in its networks can connect. For other clients, set brokerAddr=ADDRESS:%d to an address that they can reach", advertised, cfg.ListenPort)
	case cfg.BrokerIP1 == hostIP && container:
		return fmt.Sprintf("The Broker advertises %s. For clients outside this container's network, publish port %d and set BROKER_ADDR=127.0.0.1:%[2]d (use the host's address for clients on other machines)", advertised, cfg.ListenPort)
	}
	return ""
}

// resolveHost resolves a host name, preferring IPv4 as Java does.
func resolveHost(name string) (netip.Addr, error) {
	const timeout = 3 * time.Second
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil {
		return netip.Addr{}, err
	}
	slices.SortStableFunc(found, func(a, b netip.Addr) int { return a.Unmap().BitLen() - b.Unmap().BitLen() })
	return found[0].Unmap(), nil
}

// inContainer reports whether the process runs in Docker or Podman.
func inContainer() bool {
	return slices.ContainsFunc([]string{"/.dockerenv", "/run/.containerenv"}, func(marker string) bool {
		_, err := os.Stat(marker)
		return err == nil
	})
}
