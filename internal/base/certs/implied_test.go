// SPDX-License-Identifier: Apache-2.0

package certs

import (
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
)

func TestImpliedDefaultsYieldToKeysInAnyOrder(t *testing.T) {
	const required = "tls.server.need.client.auth=require"
	for _, c := range []struct {
		keys     string
		testMode bool
		mode     string
	}{
		{"tls.enable=true", true, Permissive},
		{"tls.server.certPath=a", false, Permissive},
		{"tls.client.trustCertPath=a", false, Permissive},
		{"tls.server.certPath=a tls.test.mode.enable=true", true, Permissive},
		{required, false, Enforcing},
		{required + " tls.server.mode=", false, Enforcing},
		{required + " tls.server.mode=permissive", false, Permissive},
		{required + " tls.test.mode.enable=true", true, Permissive},
	} {
		pairs := strings.Fields(c.keys)
		for range 2 {
			server := struct{ TLSConfig }{DefaultTLSConfig()}
			for _, pair := range pairs {
				key, value, _ := strings.Cut(pair, "=")
				require.NoError(t, settings.Set(&server, key, value))
			}
			require.Equal(t, c.testMode, server.TLSTestModeEnable, pairs)
			require.Equal(t, c.mode, server.TLSServerMode, pairs)
			slices.Reverse(pairs)
		}
	}
}

func TestServerWithOnlyACAVerifiesClients(t *testing.T) {
	i := newPair(t)
	cfg := DefaultTLSConfig()
	for key, value := range map[string]string{"need.client.auth": "require", "authClient": "true", "trustCertPath": i.Path("authority.pem")} {
		require.NoError(t, settings.Set(&cfg, "tls.server."+key, value))
	}
	require.NoError(t, cfg.Validate())
	known := i.config()
	known.TLSClientAuthServer = false
	_, atServer, _ := connect(t, cfg.TLSServer(zerolog.Nop()), known.TLSClient(zerolog.Nop()))
	require.NoError(t, atServer)
	_, atServer, _ = connect(t, cfg.TLSServer(zerolog.Nop()), cfg.TLSClient(zerolog.Nop()))
	require.ErrorContains(t, atServer, "certificate")
}
