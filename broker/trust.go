// SPDX-License-Identifier: Apache-2.0

// trust.go: the Broker's facts for trustedNetworks: its addresses, its peers, and whether it authenticates clients.

package broker

import (
	"strings"

	"rocketd/broker/internal/registrar"
	"rocketd/remoting"
)

// ApplyTrust sets Trust and Authenticated. Call it after WithDLedger, which lists the DLedger peers as voters.
func (c *Config) ApplyTrust() {
	servers := append(c.AdvertisedAddrs(), c.BrokerIP2, c.NamesrvAddr, c.ElectionVoters, c.ControllerAddr, c.HAMasterAddress)
	c.Trust, _ = remoting.NewTrust(c.TrustedNetworks, servers...)                       // Validate reports the error
	signsAll := c.usesPlainACL() || strings.Trim(c.AuthenticationWhitelist, ", ") == "" // ACL 1.0 has no request whitelist
	c.Authenticated = c.AdmitsOnlyCertificates() || (c.enforcesACL() && signsAll)
}

// AdvertisedAddrs returns the default address, and those that brokerAddr names for single networks.
func (c *Config) AdvertisedAddrs() []string {
	addrs := []string{c.AdvertisedAddr()}
	_, byNetwork, _ := registrar.ParseBrokerAddr(c.BrokerAddr, c.ListenPort) // Validate reports the error
	for _, entry := range byNetwork {
		addrs = append(addrs, entry.Addr)
	}
	return addrs
}
