// SPDX-License-Identifier: Apache-2.0

package innerlink

import (
	"context"
	"net"
	"net/netip"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
)

func hosts(list ...string) Hosts { return func(context.Context) []string { return list } }

func (e end) protected(t *testing.T, clock clockwork.Clock) *Links {
	l := e.links(t)
	l.Protect(MainPort{ACL: true, Clock: clock, LookupHost: func(context.Context, string) ([]string, error) { return []string{"127.0.0.1"}, nil }})
	return l
}

func TestRaftPortAdmitsVotersAndProofs(t *testing.T) {
	for _, c := range []struct {
		name           string
		server, client end
		voter          string
		proves, admits bool
	}{
		{"a stranger", end{"", "a", ""}, end{}, "192.0.2.1:1", false, false},
		{"a stranger, with tls", end{TLS, "a", ""}, end{}, "192.0.2.1:1", false, false},
		{"other credentials", end{"", "a", ""}, end{"", "b", ""}, "192.0.2.1:1", true, false},
		{"no credentials on either end", end{}, end{}, "192.0.2.1:1", true, false},
		{"a voter behind NAT", end{"", "a", ""}, end{"", "a", ""}, "192.0.2.1:1", true, true},
		{"a voter of 0.3.0", end{"", "a", ""}, end{Plain, "a", ""}, "127.0.0.1:1", false, true},
		{"a voter of 0.3.0 by name", end{"", "a", ""}, end{Plain, "a", ""}, "voter:1", false, true},
		{"a listed address", end{"", "a", "127.0.0.1"}, end{}, "192.0.2.1:1", false, true},
		{"plain is set", end{Plain, "a", ""}, end{}, "192.0.2.1:1", false, true},
		{"enforcing ignores the voters", enforcing, end{}, "127.0.0.1:1", false, false},
	} {
		addr := serve(t, c.server.protected(t, nil).ForVoters(hosts(c.voter)).Listen(net.Listen))
		client := c.client.links(t)
		if c.proves {
			client = c.client.protected(t, nil).ForVoters(hosts())
		}
		nc, err := client.Dial(new(net.Dialer).DialContext)(t.Context(), "tcp", addr)
		require.NoError(t, err, c.name)
		require.Equal(t, c.admits, echoes(nc), c.name)
		require.NoError(t, nc.Close())
	}
}

func TestHAPortWaitsForTheSlaveToAuthenticate(t *testing.T) {
	clock := clockwork.NewFakeClock()
	admissions := NewAdmissions(clock)
	master := end{"", "a", ""}.protected(t, clock).ForSlaves(admissions, func(netip.Addr) bool { return false })
	addr := serve(t, master.Listen(net.Listen))
	held := func() <-chan bool {
		nc, served := end{}.dial(t, addr), make(chan bool, 1)
		go func() { served <- echoes(nc) }()
		require.NoError(t, clock.BlockUntilContext(testkit.Context(t), 1))
		return served
	}

	served := held()
	admissions.Admit("127.0.0.1:4711")
	require.True(t, <-served)

	clock.Advance(admissionTTL + lookupInterval)
	admissions.Admit("192.0.2.1:4711")
	served = held()
	clock.Advance(slaveHold)
	require.False(t, <-served, "the admission has expired")
}

func TestSlaveOfAProtectedServerSendsNoTLS(t *testing.T) {
	java := serve(t, net.Listen)
	slave := end{"", "a", ""}.protected(t, nil)
	slave.ForVoters(hosts())
	nc, err := slave.Dial(new(net.Dialer).DialContext)(t.Context(), "tcp", java)
	require.NoError(t, err)
	defer nc.Close()
	require.True(t, echoes(nc))
}
