// SPDX-License-Identifier: Apache-2.0

package remoting

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

func TestUntrustedClientGetsAnErrorForEachRequest(t *testing.T) {
	p := newLimiterFixture(t, func(*ServerConfig) {})
	secure, err := withTLS().Handshake(t.Context(), p.connect("198.51.100.7", "").Conn())
	require.NoError(t, err)
	for _, raw := range []*remotingtest.Raw{p.connect("198.51.100.7", ""), p.connect("10.0.0.1", lineFor("198.51.100.7")), remotingtest.NewRaw(t, secure)} {
		for opaque, body := range [][]byte{nil, make([]byte, 100<<10), nil} {
			raw.WriteFrame(request(codeWho, int32(opaque), "", body))
			resp := raw.ReadFrame()
			require.Equal(t, protocol.NoPermission, resp.Code)
			require.EqualValues(t, opaque, resp.Opaque)
			require.Regexp(t, `198\.51\.100\.7 .* trustedNetworks`, resp.Remark)
		}
	}
}

func TestAuthenticatingPortServesEveryAddress(t *testing.T) {
	p := newLimiterFixture(t, func(c *ServerConfig) { c.TrustedNetworks, c.Authenticated = "", true })
	require.Equal(t, "198.51.100.7:7 false", who(p.connect("198.51.100.7", "")))
}

func TestUntrustedClientsHoldFewConnectionsAndDisplaceNobody(t *testing.T) {
	p := newLimiterFixture(t, func(c *ServerConfig) { c.MaxConnections = 2 })
	limiter := p.server.cfg.ConnLimiter
	for i := range int32(maxUntrustedConns) {
		p.connect("198.51.100.7", "")
		testkit.Eventually(t, func() bool {
			limiter.mu.Lock()
			defer limiter.mu.Unlock()
			return limiter.untrusted > i
		}, "the client is identified")
	}
	p.connect("198.51.100.7", "").ExpectClosed()
	require.Equal(t, "10.1.2.3:7 false", who(p.connect("10.1.2.3", "")))
}
