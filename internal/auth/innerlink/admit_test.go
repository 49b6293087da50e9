// SPDX-License-Identifier: Apache-2.0

package innerlink

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
	"rocketd/internal/testing/testkit"
	"rocketd/remoting"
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
		admits         bool
	}{
		{"an unknown host", end{"", "a", ""}, end{}, "192.0.2.1:1", false},
		{"an unknown host, with tls", end{TLS, "a", ""}, end{}, "192.0.2.1:1", false},
		{"other credentials", end{"", "a", ""}, end{TLS, "b", ""}, "192.0.2.1:1", false},
		{"no credentials on either end", end{}, end{TLS, "", ""}, "192.0.2.1:1", false},
		{"a voter behind NAT, with tls", end{"", "a", ""}, end{TLS, "a", ""}, "192.0.2.1:1", true},
		{"a voter", end{"", "a", ""}, end{"", "a", ""}, "127.0.0.1:1", true},
		{"a voter by name", end{"", "a", ""}, end{"", "a", ""}, "voter:1", true},
		{"a listed address", end{"", "a", "127.0.0.1"}, end{}, "192.0.2.1:1", true},
		{"plain is set", end{Plain, "a", ""}, end{}, "192.0.2.1:1", true},
		{"enforcing ignores the voters", enforcing, end{}, "127.0.0.1:1", false},
	} {
		addr := serve(t, c.server.protected(t, nil).ForVoters(hosts(c.voter)).Listen(net.Listen))
		nc, err := c.client.protected(t, nil).ForVoters(hosts()).Dial(new(net.Dialer).DialContext)(t.Context(), "tcp", addr)
		require.NoError(t, err, c.name)
		require.Equal(t, c.admits, echoes(nc), c.name)
		require.NoError(t, nc.Close())
	}
}

// withCertificates returns Links whose main port requires a client certificate of any CA. more has keys as KEY=VALUE.
func withCertificates(t *testing.T, mode string, more ...string) *Links {
	secure := certs.DefaultTLSConfig()
	for _, pair := range append(more, "tls.server.need.client.auth=require") {
		key, value, _ := strings.Cut(pair, "=")
		require.NoError(t, settings.Set(&secure, key, value))
	}
	l, err := New(InnerConfig{InnerLinkMode: mode}, secure, remoting.Credentials{}, zerolog.Nop())
	require.NoError(t, err)
	return l
}

func TestVotersWithACLNeedNoCertificateWhilePlaintextIsPermitted(t *testing.T) {
	voter := withCertificates(t, "", "tls.server.mode=permissive")
	voter.Protect(MainPort{ACL: true})
	voter = voter.ForVoters(hosts("127.0.0.1:1"))
	nc, err := voter.Dial(new(net.Dialer).DialContext)(t.Context(), "tcp", serve(t, voter.Listen(net.Listen)))
	require.NoError(t, err)
	defer nc.Close()
	require.True(t, echoes(nc))
}

// publicListener reports 203.0.113.9 as the address of its loopback clients.
type publicListener struct{ net.Listener }

type publicConn struct{ net.Conn }

func (publicConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(203, 0, 113, 9), Port: 1} }

func (l publicListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return publicConn{nc}, err
}

func listenPublic(network, addr string) (net.Listener, error) {
	l, err := net.Listen(network, addr)
	return publicListener{l}, err
}

func TestPublicPeerIsAdmittedOnlyAsAVoterOrIfTheMainPortServesIt(t *testing.T) {
	ca := testkit.NewCA(t, "ca")
	ca.Write("host", nil)
	certified := withCertificates(t, TLS, "tls.client.keyPath="+ca.Path("host.key"), "tls.client.certPath="+ca.Path("host.pem"))
	for _, c := range []struct {
		name, voter           string
		server                *Links
		authenticated, admits bool
	}{
		{"any certificate passes the main port", "192.0.2.1:1", withCertificates(t, ""), false, false},
		{"the main port authenticates", "192.0.2.1:1", withCertificates(t, ""), true, true},
		{"no protection", "192.0.2.1:1", end{}.links(t), false, false},
		{"a voter that was added online", "203.0.113.9:1", end{}.links(t), false, true},
	} {
		c.server.Protect(MainPort{Authenticated: c.authenticated})
		addr := serve(t, c.server.ForVoters(hosts(c.voter)).Listen(listenPublic))
		nc, err := certified.Dial(new(net.Dialer).DialContext)(t.Context(), "tcp", addr)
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
