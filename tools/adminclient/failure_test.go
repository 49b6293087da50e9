// SPDX-License-Identifier: Apache-2.0

package adminclient

import (
	"context"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/certs"
	"rocketd/protocol"
	"rocketd/remoting"
)

func TestConnectErrorIncludesTLSCause(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "client.key")
	for cause, tlsConfig := range map[string]certs.TLSConfig{
		"tls.client.keyPath=" + missing: {UseTLS: true, TLSClientKeyPath: missing},
		"closed pipe":                   {UseTLS: true, TLSTestModeEnable: true},
	} {
		cfg := remoting.DefaultClientConfig()
		cfg.TLS = tlsConfig.TLSClient(zerolog.Nop())
		client := remoting.NewClient(cfg, nil, zerolog.Nop(), func(context.Context, string, string) (net.Conn, error) {
			clientConn, serverConn := net.Pipe()
			return clientConn, serverConn.Close()
		})
		_, err := client.Call(t.Context(), "broker:10911", Request(protocol.GetBrokerConfig, protocol.Empty{}))
		require.NoError(t, client.Close())
		err = networkFailure("broker:10911", time.Second, err)
		require.ErrorContains(t, err, "connect to broker:10911 failed: TLS: ")
		require.ErrorContains(t, err, cause)
	}
}
