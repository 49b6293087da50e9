// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/remoting"
)

type publicConn struct{ net.Conn }

func (publicConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.ParseIP("198.51.100.7"), Port: 1}
}

func TestPublicClientGetsOnlyHealthChecksAndWhatAuthenticatesIt(t *testing.T) {
	const ok, login, rejected = http.StatusOK, http.StatusUnauthorized, http.StatusForbidden
	for _, c := range []struct {
		networks, credentials    string
		metrics, console, health int
	}{
		{"", "", rejected, ok, ok},
		{"", "name:password", login, ok, ok},
		{"default", "name:password", rejected, rejected, ok},
		{"198.51.100.0/24", "", ok, ok, ok},
	} {
		s, cfg := New(zerolog.Nop()), DefaultExporterConfig()
		trust, err := remoting.NewTrust(c.networks)
		require.NoError(t, err)
		s.UseTrust(trust)
		s.Mount(ConsolePath, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		cfg.MetricsCredentials = c.credentials
		require.NoError(t, s.Listen(cfg, "", anyPort))
		require.NoError(t, s.listener.Close())
		ctx, handler := s.withTrust(t.Context(), publicConn{}), s.rejectUntrusted(s.handler())
		for path, want := range map[string]int{"/metrics": c.metrics, ConsolePath + "topics": c.console, "/healthz": c.health, "/readyz": c.health} {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil))
			require.Equal(t, want, w.Code, "%s with %v", path, c)
			if want == rejected {
				require.Regexp(t, `198\.51\.100\.7 .* trustedNetworks`, w.Body.String())
				require.Equal(t, "close", w.Header().Get("Connection"))
			}
		}
	}
}
