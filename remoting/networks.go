// SPDX-License-Identifier: Apache-2.0

// networks.go: lists of IP addresses and CIDR networks in configuration keys.

package remoting

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"
	"unicode"
)

// Networks is a list of IP prefixes; a single address is a full-length prefix.
type Networks []netip.Prefix

// ParseNetworks parses a list such as 10.0.0.7;192.168.0.0/16. Commas and spaces also separate. key is used in errors.
func ParseNetworks(key, list string) (all Networks, err error) {
	for text := range splitList(list) {
		network, err := ParseNetwork(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		all = append(all, network)
	}
	return all, nil
}

func splitList(list string) iter.Seq[string] {
	return strings.FieldsFuncSeq(list, func(r rune) bool { return r == ';' || r == ',' || unicode.IsSpace(r) })
}

// ParseNetwork parses an IP address or a CIDR prefix.
func ParseNetwork(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(BareHost(text)); err == nil {
		return addr.Unmap().Prefix(addr.Unmap().BitLen())
	}
	network, err := netip.ParsePrefix(text)
	if err != nil || network.Addr().Is4In6() { // an IPv4-mapped prefix would match no address
		return network, fmt.Errorf("%.64q is neither an address nor a network such as 10.0.0.0/8", text)
	}
	return network.Masked(), nil
}

// Has reports whether addr, normalized as by AddrPort, is in one of the networks.
func (n Networks) Has(addr netip.Addr) bool {
	return slices.ContainsFunc(n, func(network netip.Prefix) bool { return network.Contains(addr) })
}
