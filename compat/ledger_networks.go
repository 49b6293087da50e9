// SPDX-License-Identifier: Apache-2.0

// ledger_networks.go: differences in which networks a server serves.

package compat

var networksLedger = []Entry{
	{"trusted-networks", "access", Deliberate, "A port that does not authenticate its clients serves only the host's own and advertised " +
		"addresses, the servers in its configuration, its IPv6 prefixes, and the private, link-local and carrier-grade NAT ranges. " +
		"Others get NO_PERMISSION, PERMISSION_DENIED or HTTP 403, unless trustedNetworks lists them. Apache RocketMQ serves every address.",
		"Any host on the internet could otherwise read and delete messages, and change the configuration.", nil},
}
