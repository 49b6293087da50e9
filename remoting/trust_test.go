// SPDX-License-Identifier: Apache-2.0

package remoting

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeHost has the interfaces and the DNS of a Trust.
type fakeHost struct {
	networks []string
	dns      map[string]string
}

func (h *fakeHost) trust(t *testing.T, list string, servers ...string) *Trust {
	trust, err := NewTrust(list, servers...)
	require.NoError(t, err)
	trust.interfaceAddrs = func() (addrs []net.Addr, _ error) {
		for _, text := range h.networks {
			ip, network, _ := net.ParseCIDR(text)
			addrs = append(addrs, &net.IPNet{IP: ip, Mask: network.Mask})
		}
		return addrs, nil
	}
	trust.lookup = func(_ context.Context, _, name string) ([]netip.Addr, error) {
		if ip, ok := h.dns[name]; ok {
			return []netip.Addr{netip.MustParseAddr(ip)}, nil
		}
		return nil, errors.New("no such host")
	}
	return trust
}

func trusts(trust *Trust, ip string) bool {
	return trust.Check(net.JoinHostPort(ip, "7"), false) == nil
}

func TestTrustedNetworks(t *testing.T) {
	host := &fakeHost{[]string{"192.0.2.1/24", "2001:db8:1::1/64", "10.0.0.1/8"}, map[string]string{"ns.example": "::ffff:198.51.100.3"}}
	always := []string{"127.0.0.2", "::1", "192.0.2.1", "::ffff:192.0.2.1", "2001:db8:1::1", "10.0.0.1", "198.51.100.1", "198.51.100.3", "2001:db8:2::2"}
	private := []string{"10.9.9.9", "172.31.0.1", "192.168.1.1", "::ffff:192.168.1.1", "100.127.0.1", "169.254.1.1", "fe80::9%eth0", "fd00::1", "2001:db8:1::9"}
	listed := []string{"203.0.113.7", "::ffff:203.0.113.7"}
	public := []string{"192.0.2.2", "::ffff:192.0.2.2", "198.51.100.2", "2001:db8:2::1", "203.0.113.200"}
	for list, want := range map[string][3]bool{
		"": {true, false, false}, "default": {true, false, false}, "203.0.113.0/25": {true, true, false},
		"Only, 203.0.113.0/25": {false, true, false}, "ALL": {true, true, true},
	} {
		trust := host.trust(t, list, "198.51.100.1", "ns.example:9876;gone.example:9876", "1@[2001:db8:2::2]:10913", "", "0.0.0.0/0")
		for i, ips := range [][]string{private, listed, public, always} {
			for _, ip := range ips {
				require.Equal(t, i == len(want) || want[i], trusts(trust, ip), "%s with trustedNetworks=%s", ip, list)
			}
		}
	}
}

func TestAuthenticationLiftsOnlyTheDefaultNetworks(t *testing.T) {
	host := new(fakeHost)
	require.NoError(t, host.trust(t, " ").Check("203.0.113.7:7", true))
	require.EqualError(t, host.trust(t, "default").Check("203.0.113.7:7", true),
		"the client address 203.0.113.7 is not in a trusted network: add it to trustedNetworks in the server's configuration")
	require.ErrorIs(t, (*Trust)(nil).Check("203.0.113.7:7", false), ErrUntrusted)
}

func TestInvalidTrustedNetworksStopTheStart(t *testing.T) {
	for _, list := range []string{"any", "*", "10.0.0.0/33", "mq.example.com", "only;all", "only;default"} {
		cfg := DefaultServerConfig()
		cfg.TrustedNetworks = list
		require.ErrorContains(t, cfg.Validate(), "trustedNetworks: ", list)
	}
}

func TestTrustFollowsTheHostsAddressesAndDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &fakeHost{[]string{"2001:db8:1::1/64"}, map[string]string{"ns.example": "198.51.100.1"}}
		trust := host.trust(t, "", "ns.example")
		require.True(t, trusts(trust, "2001:db8:1::9") && trusts(trust, "198.51.100.1"))

		host.networks, host.dns = []string{"2001:db8:2::1/64"}, nil
		time.Sleep(namesMaxAge)
		require.True(t, trusts(trust, "2001:db8:2::9"))
		require.False(t, trusts(trust, "2001:db8:1::9"))
		require.True(t, trusts(trust, "198.51.100.1"), "a failed lookup keeps the address")

		host.dns = map[string]string{"ns.example": "198.51.100.2"}
		time.Sleep(namesMaxAge)
		require.True(t, trusts(trust, "198.51.100.2"))
		require.False(t, trusts(trust, "198.51.100.1"))
	})
}
