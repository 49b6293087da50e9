// SPDX-License-Identifier: Apache-2.0

// migrateclients.go: the part of `migrate check` that compares the running Broker's clients with trustedNetworks, and
// its slaves with the protection of the HA port.

package main

import (
	"fmt"
	"strings"

	"github.com/rs/zerolog"

	"rocketd/internal/monitoring/web"
	"rocketd/tools/migrate"
)

// checkClients reports the connected clients that rocketd would reject.
func (c *migrationCheck) checkClients() {
	cfg, _ := c.cfg.WithDLedger(zerolog.Nop()) // the dry run has reported the error
	cfg.ApplyTrust()
	if cfg.HAListenPort == 0 {
		cfg.HAListenPort = cfg.ListenPort + 1
	}
	ports := map[int32]bool{cfg.ListenPort: cfg.Authenticated, cfg.ListenPort - 2: cfg.Authenticated, cfg.HAListenPort: cfg.Authenticated}
	if cfg.MetricsExporterType == web.Prom {
		ports[cfg.MetricsPromExporterPort] = cfg.MetricsCredentials != ""
	}
	if c.o.hasProxy() {
		if proxy, err := c.o.loadProxyConfig(cfg.RocketmqHome); err == nil { // the dry run has reported the error
			ports[proxy.GrpcServerPort], ports[proxy.RemotingListenPort] = cfg.Authenticated, cfg.Authenticated
		}
	}
	clients, err := migrate.ConnectedClients(ports)
	switch {
	case !cfg.Trust.Restricts(cfg.Authenticated):
	case err != nil:
		c.unchecked = append(c.unchecked, fmt.Sprintf("whether the clients are in trustedNetworks: %v", err))
	default:
		c.unchecked = append(c.unchecked, "whether clients that are not connected now, or are behind the PROXY protocol, are in trustedNetworks")
	}
	var public, slaves []string
	for _, client := range clients {
		if cfg.Trust.Check(client.Addr.String(), ports[client.Port]) != nil {
			addNew(&c.untrusted, client.Addr.Addr().String())
		} else if client.IsPublic() {
			addNew(&public, client.Addr.Addr().String())
		}
		if client.Port == cfg.HAListenPort && cfg.MustAuthenticate(client.Addr) {
			addNew(&slaves, client.Addr.Addr().String())
		}
	}
	if len(slaves) > 0 {
		c.warnings = append(c.warnings, "slaves are connected ("+abbreviateAddrs(slaves)+") that must authenticate before they replicate: one "+
			"without credentials stops, and a Java slave pauses for up to 60 s after each start of this master; to avoid both, list them in innerLinkPlainAddresses")
	}
	if len(public) > 0 {
		c.warnings = append(c.warnings, "public clients are connected ("+abbreviateAddrs(public)+"); "+nameServersNeedTrust)
	}
}

func abbreviateAddrs(addrs []string) string {
	const shown = 20
	if len(addrs) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(addrs[:shown], ", "), len(addrs)-shown)
	}
	return strings.Join(addrs, ", ")
}
