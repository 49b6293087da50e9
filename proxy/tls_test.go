// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/settings"
)

func TestOnlyTheKeyWithEnforcedACLMakesTheCertificateOptional(t *testing.T) {
	whitelist, err := auth.ParseWhitelist("", "apache.rocketmq.v2.QueryRouteRequest")
	require.NoError(t, err)
	const invalid = tls.NoClientCert
	for name, c := range map[string]struct {
		guard            *auth.Guard
		optional, dryRun bool
		want             tls.ClientAuthType
	}{
		"ACL":                   {new(auth.Guard), false, false, tls.RequireAnyClientCert},
		"ACL and the key":       {new(auth.Guard), true, false, tls.RequestClientCert},
		"the key alone":         {nil, true, false, invalid},
		"the key in a dry run":  {new(auth.Guard), true, true, invalid},
		"the key and whitelist": {&auth.Guard{Unsigned: whitelist}, true, false, invalid},
	} {
		cfg := DefaultConfig()
		cfg.TLS, cfg.GrpcClientCertificateOptional, cfg.AuthenticationDryRun = certs.DefaultTLSConfig(), c.optional, c.dryRun
		require.NoError(t, settings.Set(&cfg.TLS, "tls.server.need.client.auth", "require"))
		server, err := cfg.tlsServer(&Deps{Guard: func() *auth.Guard { return c.guard }})
		if c.want == invalid {
			require.ErrorContains(t, err, "grpcClientCertificateOptional=true needs ACL", name)
			continue
		}
		require.NoError(t, err, name)
		config, err := server.Config()
		require.NoError(t, err, name)
		require.Equal(t, c.want, config.ClientAuth, name)
	}
}
