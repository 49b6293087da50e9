// SPDX-License-Identifier: Apache-2.0

// address.go: parses and matches the address patterns of IP whitelists. Java: RemoteAddressStrategyFactory.

package plain

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// span is an inclusive range of IP addresses.
type span struct{ first, last netip.Addr }

func (s span) has(addr netip.Addr) bool {
	return s.first.Compare(addr) <= 0 && addr.Compare(s.last) <= 0
}

func (s span) matchesAll() bool { return s.first.IsUnspecified() && !s.last.Next().IsValid() }

type addresses []span

func (all addresses) has(addr netip.Addr) bool {
	return slices.ContainsFunc(all, func(s span) bool { return s.has(addr) })
}

// names is like has, but ignores the patterns that match every address.
func (all addresses) names(addr netip.Addr) bool {
	return slices.ContainsFunc(all, func(s span) bool { return !s.matchesAll() && s.has(addr) })
}

// splitList splits text at commas outside braces.
func splitList(text string) (items []string) {
	from, braced := 0, false
	for i, r := range text + "}," {
		switch {
		case r == '{' || r == '}':
			braced = r == '{'
		case r == ',' && !braced:
			if item := strings.TrimSpace(text[from:min(i, len(text))]); item != "" {
				items = append(items, item)
			}
			from = i + 1
		}
	}
	return items
}

func parseAddresses(text string) (all addresses, err error) {
	for _, pattern := range splitList(text) {
		for _, choice := range expandPattern(pattern) {
			s, ok := parseSpan(choice)
			if !ok {
				return nil, fmt.Errorf("%.80q is not an IP address or a pattern such as 10.0.0.*, 10.0.0.1-20, 10.0.0.{1,2} or 10.0.0.0/24", pattern)
			}
			all = append(all, s)
		}
	}
	return all, nil
}

// expandPattern expands "*" and brace lists such as 10.0.0.{1,2} into simple patterns.
func expandPattern(pattern string) (all []string) {
	if pattern == "*" || pattern == "*.*.*.*" || pattern == "*:*:*:*:*:*:*:*" {
		return []string{"0.0.0.0/0", "::/0"}
	}
	head, list, _ := strings.Cut(pattern, "{")
	list, closed := strings.CutSuffix(list, "}")
	if !closed {
		return []string{pattern}
	}
	for end := range strings.SplitSeq(list, ",") {
		all = append(all, head+strings.TrimSpace(end))
	}
	return all
}

func parseSpan(pattern string) (s span, ok bool) {
	if network, err := netip.ParsePrefix(pattern); err == nil {
		last := network.Addr().AsSlice()
		for bit := network.Bits(); bit < 8*len(last); bit++ {
			last[bit/8] |= 0x80 >> (bit % 8)
		}
		s.first = network.Masked().Addr()
		s.last, ok = netip.AddrFromSlice(last)
		return s, ok
	}
	low, high := bounds(pattern)
	first, _ := netip.ParseAddr(low) // an error leaves an invalid address, which is checked below
	last, _ := netip.ParseAddr(high)
	s = span{first.Unmap().WithZone(""), last.Unmap().WithZone("")}
	return s, s.first.IsValid() && s.first.BitLen() == s.last.BitLen() && !s.last.Less(s.first)
}

// bounds returns the first and the last address of a pattern. As in Java, all parts after a star or a range count as stars.
func bounds(pattern string) (first, last string) {
	sep, maxPart := ".", "255"
	if strings.Contains(pattern, ":") {
		sep, maxPart = ":", "ffff"
	}
	low := strings.Split(pattern, sep)
	open := slices.IndexFunc(low, func(part string) bool { return part == "*" || strings.Contains(part, "-") })
	if open <= 0 { // no range; a leading wildcard, as in *.168.0.1, is invalid rather than matching everything
		return pattern, pattern
	}
	for sep == ":" && !strings.Contains(pattern, "::") && len(low) < 8 {
		low = append(low, "*")
	}
	high := slices.Clone(low)
	for i := open; i < len(low); i++ {
		if from, to, isRange := strings.Cut(low[i], "-"); isRange && i == open {
			low[i], high[i] = from, to
		} else {
			low[i], high[i] = "0", maxPart
		}
	}
	return strings.Join(low, sep), strings.Join(high, sep)
}
