// SPDX-License-Identifier: Apache-2.0

package remoting

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/certs"
	"rocketd/internal/testing/testkit"
	"rocketd/remoting/remotingtest"
)

// distant is a socket with a fake remote address.
type distant struct {
	net.Conn
	from string
}

func (d distant) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(d.from))
}

const codeWho = 30

// limiterFixture is a server to which a test can connect from any address.
type limiterFixture struct {
	*fixture
	monitor *monitor
}

func newLimiterFixture(t *testing.T, change func(*ServerConfig)) *limiterFixture {
	p := &limiterFixture{newFixture(t, func(_ *fixture, c *ServerConfig) {
		c.ProxyProtocolTrustedAddresses = "10.0.0.0/24;127.0.0.1"
		c.TrustedNetworks = "203.0.113.0/24;2001:db8::/64"
		c.TLS = (&certs.TLSConfig{TLSTestModeEnable: true}).TLSServer(zerolog.Nop())
		change(c)
	}), newMonitor()}
	Handle(p.mux, codeWho, p.inline, func(_ context.Context, c *Call, _ *echoHeader) (*echoHeader, error) {
		return &echoHeader{Text: fmt.Sprint(c.RemoteAddr(), " ", c.FromLocalhost())}, nil
	})
	t.Cleanup(func() {
		p.awaitOpen(0)
		require.Zero(t, p.server.cfg.ConnLimiter.total)
		require.Zero(t, p.server.cfg.ConnLimiter.untrusted)
		require.Empty(t, p.server.cfg.ConnLimiter.byAddress)
	})
	return p
}

func (p *limiterFixture) awaitOpen(n int) {
	testkit.Eventually(p.t, func() bool { return p.server.Connections() == n }, "connections have ended")
}

func (p *limiterFixture) connect(from, header string) *remotingtest.Raw {
	client, server := remotingtest.Pipe()
	raw := remotingtest.NewRaw(p.t, client)
	raw.WriteRaw([]byte(header))
	p.server.admit(distant{server, from + ":7"}, p.monitor)
	return raw
}

// who returns the client's address as the server sees it, and the result of FromLocalhost.
func who(raw *remotingtest.Raw) string {
	raw.WriteFrame(request(codeWho, 1, "", nil))
	return text(raw.ReadFrame())
}

func lineFor(client string) string { return "PROXY TCP4 " + client + " 10.9.9.9 7 10911\r\n" }

var forwardings = []struct{ from, header, want string }{
	{"127.0.0.1", "", "127.0.0.1:7 true"},
	{"[::ffff:127.0.0.2]", "", "127.0.0.2:7 true"},
	{"203.0.113.9", "", "203.0.113.9:7 false"},
	{"10.0.0.1", lineFor("10.1.2.3"), "10.1.2.3:7 false"},
	{"10.0.0.1", "PROXY TCP6 2001:db8::7 2001:db8::1 4444 10911\r\n", "[2001:db8::7]:4444 false"},
	{"10.0.0.1", proxyBlock + "\x21\x11\x00\x10\x0a\x01\x02\x04\x0a\x09\x09\x09\x00\x09\x2a\x9f" + "\xea\x00\x01x", "10.1.2.4:9 false"},
	{"10.0.0.1", proxyBlock + "\x21\x21\x00\x24" + strings.Repeat("\x20\x01\x0d\xb8"+strings.Repeat("\x00", 11)+"\x07", 2) + "\x00\x09\x2a\x9f", "[2001:db8::7]:9 false"},
	{"10.0.0.1", lineFor("127.0.0.1"), "10.0.0.1:7 false"},
	{"127.0.0.1", lineFor("127.0.0.1"), "127.0.0.1:7 false"},
	{"127.0.0.1", "PROXY UNKNOWN\r\n", "127.0.0.1:7 false"},
	{"127.0.0.1", proxyBlock + "\x20\x00\x00\x00", "127.0.0.1:7 false"},
}

func TestProxyProtocolSetsTheClientAddressAndIsNeverLocalhost(t *testing.T) {
	p := newLimiterFixture(t, func(*ServerConfig) {})
	for _, f := range forwardings {
		require.Equal(t, f.want, who(p.connect(f.from, f.header)), "%q", f.header)
		secure, err := withTLS().Handshake(t.Context(), p.connect(f.from, f.header).Conn())
		require.NoError(t, err)
		require.Equal(t, f.want, who(remotingtest.NewRaw(t, secure)), "%q with TLS", f.header)
	}
	require.False(t, (&Call{peer: foreignPeer{}}).FromLocalhost())
	require.False(t, new(Call).FromLocalhost())
}

func TestHeadersThatCloseTheConnection(t *testing.T) {
	p := newLimiterFixture(t, func(*ServerConfig) {})
	p.connect("10.0.1.1", lineFor("10.1.2.3")).ExpectClosed()
	bad := []string{
		lineFor("10.0.0.2") + lineFor("10.1.2.3"), lineFor("mq.example.com"), "PROXY TCP4\r\n", "PROXY " + strings.Repeat("x", 200),
		proxyBlock + "\x21\x11\xff\xff", proxyBlock + "\x21\x11\x00\x01x", proxyBlock + "\x31\x00\x00\x00",
	}
	for _, header := range bad {
		p.connect("10.0.0.1", header).ExpectClosed()
	}
	require.EqualValues(t, 1+len(bad), p.server.counts.badFrames.Load())
}

// The result does not depend on how a header is split into reads, and no byte after the header is consumed.
func FuzzForwarded(f *testing.F) {
	for _, seed := range forwardings {
		f.Add([]byte(seed.header))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		reader := bytes.NewReader(input)
		client, _, err := readForwarded(reader)
		if err != nil {
			return
		}
		more := strings.NewReader(string(input) + "more")
		again, _, err := readForwarded(iotest.OneByteReader(more))
		require.NoError(t, err)
		require.Equal(t, client, again)
		require.Equal(t, reader.Len()+len("more"), more.Len())
	})
}

func TestConnectionLimitsInTotalAndPerAddress(t *testing.T) {
	p := newLimiterFixture(t, func(c *ServerConfig) {
		c.MaxConnections, c.MaxConnectionsPerAddress, c.UnlimitedAddresses = 3, 1, "10.7.0.0/16"
	})
	first := p.connect("10.1.0.1", "")
	p.connect("10.1.0.1", "").ExpectClosed()
	p.connect("10.0.0.1", lineFor("10.1.0.1")).ExpectClosed()
	p.awaitOpen(1)
	require.NotEmpty(t, who(p.connect("10.0.0.1", lineFor("10.1.0.2"))))
	require.NotEmpty(t, who(p.connect("10.0.0.1", lineFor("10.1.0.3"))), "the balancer's own address does not count")
	p.connect("10.1.0.4", "").ExpectClosed()
	require.EqualValues(t, 3, p.server.cfg.ConnLimiter.rejected.Load())

	first.Close()
	p.awaitOpen(2)
	require.NotEmpty(t, who(p.connect("10.1.0.1", "")))
	for range 2 {
		require.NotEmpty(t, who(p.connect("10.7.0.1", "")), "a slave can connect while clients hold all slots")
	}
}

func TestStalledHandshakesTimeOut(t *testing.T) {
	p := newLimiterFixture(t, func(*ServerConfig) {})
	p.server.limits.frameTimeout = 10 * time.Millisecond
	p.connect("10.1.0.1", "\x16\x03\x01").ExpectClosed()
	p.awaitOpen(0)
	p.server.limits.idle = 10 * time.Millisecond
	p.connect("10.0.0.1", "PROXY TCP4 10.").ExpectClosed()
	require.EqualValues(t, 2, p.server.counts.expired.Load())
}
