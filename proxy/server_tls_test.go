// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"rocketd/proxy"
)

const host = "mq.example.com"

// certify writes a new certificate and key for host, and returns a dial option that trusts only that certificate.
func certify(t *testing.T, cfg *proxy.Config) grpc.DialOption {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{host}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	for path, block := range map[string]*pem.Block{cfg.TLSCertPath: {Type: "CERTIFICATE", Bytes: der}, cfg.TLSKeyPath: {Type: "PRIVATE KEY", Bytes: private}} {
		require.NoError(t, os.WriteFile(path+".new", pem.EncodeToMemory(block), 0o600))
		require.NoError(t, os.Rename(path+".new", path))
	}
	trusted, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(trusted)
	return grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: pool, ServerName: host}))
}

// Clients can verify the configured certificate, which is reloaded when it changes. Plaintext clients use the same
// port.
func TestConfiguredCertificateIsServedAndReloaded(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	cfg := proxy.DefaultConfig()
	cfg.TLSTestModeEnable, cfg.TLSCertPath, cfg.TLSKeyPath = false, filepath.Join(t.TempDir(), "mq.crt"), filepath.Join(t.TempDir(), "mq.key")
	trust := certify(t, &cfg)
	endpoint := serveWith(t, srv, localBroker(srv), cfg)
	dial(t, endpoint, "plain").send("orders", "a book")
	dial(t, endpoint, "secure", trust).send("orders", "a pen")

	renewed := certify(t, &cfg)
	dial(t, endpoint, "renewed", renewed).send("orders", "a desk")
	late := dial(t, endpoint, "late", trust)
	_, err := late.QueryRoute(late.ctx(), &v2.QueryRouteRequest{Topic: resource("orders")})
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.ErrorContains(t, err, "certificate")
	require.Len(t, srv.Messages("orders"), 3)
}
