// SPDX-License-Identifier: Apache-2.0

package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
)

type issuer struct{ *testkit.CA }

func newIssuer(t *testing.T, name string) *issuer { return &issuer{testkit.NewCA(t, name)} }

// config returns a mutual TLS configuration whose server and client certificates come from the issuer.
func (i *issuer) config() TLSConfig {
	c := DefaultTLSConfig()
	c.TLSTestModeEnable = false
	c.TLSServerKeyPath, c.TLSServerCertPath, c.TLSServerTrustCertPath = i.Path("server.key"), i.Path("server.pem"), i.Path("authority.pem")
	c.TLSServerAuthClient, c.TLSServerNeedClientAuth = true, "require"
	c.TLSEnable = "true"
	c.TLSClientKeyPath, c.TLSClientCertPath, c.TLSClientTrustCertPath = i.Path("client.key"), i.Path("client.pem"), i.Path("authority.pem")
	c.TLSClientAuthServer = true
	return c
}

func newPair(t *testing.T) *issuer {
	i := newIssuer(t, "authority")
	i.Write("server", nil)
	i.Write("client", nil)
	return i
}

// connect performs a handshake and returns the server's certificate and the errors of both sides.
func connect(t *testing.T, server *Server, client *Client) (presented *x509.Certificate, atServer, atClient error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	served := make(chan error, 1)
	go func() {
		nc, err := l.Accept()
		if err != nil {
			served <- err
			return
		}
		defer nc.Close()
		config, err := server.Config()
		if err != nil {
			served <- err
			return
		}
		over := tls.Server(nc, config)
		if err = over.Handshake(); err == nil {
			_, err = over.Write([]byte("x"))
		}
		served <- err
	}()
	nc, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	over, atClient := client.Handshake(context.Background(), nc)
	if atClient == nil {
		defer over.Close()
		presented = over.(*tls.Conn).ConnectionState().PeerCertificates[0]
		_, atClient = over.Read(make([]byte, 1)) // with TLS 1.3, a client learns of a rejection only at its first read
	}
	return presented, <-served, atClient
}

func TestCertificateVerification(t *testing.T) {
	known, otherCA := newPair(t), newPair(t)
	for name, c := range map[string]struct {
		change             func(*TLSConfig)
		atServer, atClient string
	}{
		"both are checked": {func(*TLSConfig) {}, "", ""},
		"a client without a certificate": {func(c *TLSConfig) { c.TLSClientKeyPath, c.TLSClientCertPath = "", "" },
			"client didn't provide a certificate", "certificate required"},
		"one is optional": {func(c *TLSConfig) {
			c.TLSClientKeyPath, c.TLSClientCertPath, c.TLSServerNeedClientAuth = "", "", "optional"
		}, "", ""},
		"a client of another CA": {func(c *TLSConfig) {
			c.TLSClientKeyPath, c.TLSClientCertPath = otherCA.Path("client.key"), otherCA.Path("client.pem")
		},
			"unknown authority", "unknown certificate authority"},
		"any client with a certificate": {func(c *TLSConfig) {
			c.TLSClientKeyPath, c.TLSClientCertPath, c.TLSServerAuthClient = otherCA.Path("client.key"), otherCA.Path("client.pem"), false
		}, "", ""},
		"a server of another CA": {func(c *TLSConfig) { c.TLSClientTrustCertPath = otherCA.Path("authority.pem") },
			"bad certificate", "unknown authority"},
		"any server": {func(c *TLSConfig) {
			c.TLSClientTrustCertPath, c.TLSClientAuthServer = otherCA.Path("authority.pem"), false
		}, "", ""},
	} {
		cfg := known.config()
		c.change(&cfg)
		require.NoError(t, cfg.Validate(), name)
		_, atServer, atClient := connect(t, cfg.TLSServer(zerolog.Nop()), cfg.TLSClient(zerolog.Nop()))
		for want, err := range map[string]error{c.atServer: atServer, c.atClient: atClient} {
			if want == "" {
				require.NoError(t, err, name)
			} else {
				require.ErrorContains(t, err, want, name)
			}
		}
	}
}

func TestRenewedFilesAreUsed(t *testing.T) {
	i := newPair(t)
	cfg := i.config()
	var log bytes.Buffer
	server, client := cfg.TLSServer(zerolog.New(&log)), cfg.TLSClient(zerolog.Nop())
	shows := func(want *x509.Certificate, what string) {
		t.Helper()
		presented, atServer, atClient := connect(t, server, client)
		require.NoError(t, atServer, what)
		require.NoError(t, atClient, what)
		require.Equal(t, want.SerialNumber, presented.SerialNumber, what)
	}
	first, key := i.Write("server", nil)
	shows(first, "at first")
	second, _ := i.Write("server", key)
	shows(second, "the certificate alone is new")
	require.Contains(t, log.String(), "reloaded the changed TLS files")
	log.Reset()

	_, other := i.Write("other", nil)
	kept, err := os.ReadFile(i.Path("server.key"))
	require.NoError(t, err)
	third, _ := i.Write("server", other)
	match, err := os.ReadFile(i.Path("server.key"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(i.Path("server.key"), kept, 0o600))
	for range 3 {
		shows(second, "a key of another certificate")
	}
	require.Equal(t, 1, strings.Count(log.String(), "failed to reload the changed TLS files"), log.String())
	require.Contains(t, log.String(), i.Path("server.key"))
	require.NoError(t, os.Remove(i.Path("server.key")))
	shows(second, "a file is gone")
	require.NoError(t, os.WriteFile(i.Path("server.key"), match, 0o600))
	shows(third, "they match again")

	fourth, _ := i.Write("server", nil)
	before, err := server.Config()
	require.NoError(t, err)
	for range 100 {
		now, err := server.Config()
		require.NoError(t, err)
		require.Same(t, before, now, "connections share their settings")
	}
	shows(fourth, "both are new")

	otherCA := newPair(t)
	ca, err := os.ReadFile(otherCA.Path("authority.pem"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(i.Path("authority.pem"), ca, 0o600))
	_, atServer, _ := connect(t, server, otherCA.trusting("").TLSClient(zerolog.Nop()))
	require.NoError(t, atServer, "the new CA is trusted")
	_, atServer, _ = connect(t, server, i.trusting("").TLSClient(zerolog.Nop()))
	require.ErrorContains(t, atServer, "unknown authority")
}

// trusting returns config with the given CA file for the client. If ca is empty, the client does not verify the server.
func (i *issuer) trusting(ca string) *TLSConfig {
	cfg := i.config()
	cfg.TLSClientAuthServer, cfg.TLSClientTrustCertPath = ca != "", ca
	return &cfg
}

func TestInvalidValuesAreRejected(t *testing.T) {
	i := newPair(t)
	i.Write("other", nil)
	none := i.Path("none.pem")
	for want, change := range map[string]func(*TLSConfig){
		"tls.server.mode=on: must be disabled, permissive, enforcing":                                           func(c *TLSConfig) { c.TLSServerMode = "on" },
		"tls.server.need.client.auth=yes: must be none, optional, require":                                      func(c *TLSConfig) { c.TLSServerNeedClientAuth = "yes" },
		"tls.enable=1: must be true, false":                                                                     func(c *TLSConfig) { c.TLSEnable = "1" },
		"tls.protocols=SSLv3: must be TLSv1.2, TLSv1.3 or both":                                                 func(c *TLSConfig) { c.TLSProtocols = "SSLv3" },
		"tls.ciphers=NULL: none of them is supported":                                                           func(c *TLSConfig) { c.TLSCiphers = "NULL" },
		"tls.server.keyPath is empty: it must name the file of the private key":                                 func(c *TLSConfig) { c.TLSServerKeyPath = "" },
		"tls.client.certPath is empty: it must name the file of the certificate":                                func(c *TLSConfig) { c.TLSClientCertPath = "" },
		"tls.server.certPath=" + none + ": open " + none + ": no such file or directory":                        func(c *TLSConfig) { c.TLSServerCertPath = none },
		"tls.server.keyPath=" + i.Path("server.pem") + ": the file contains no private key in PEM format":       func(c *TLSConfig) { c.TLSServerKeyPath = i.Path("server.pem") },
		"tls.client.trustCertPath=" + i.Path("server.key") + ": the file contains no certificate in PEM format": func(c *TLSConfig) { c.TLSClientTrustCertPath = i.Path("server.key") },
		i.Path("server.pem") + ", tls.server.keyPath=" + i.Path("other.key") + ": tls: private key does":        func(c *TLSConfig) { c.TLSServerKeyPath = i.Path("other.key") },
	} {
		cfg := i.config()
		change(&cfg)
		require.ErrorContains(t, cfg.Validate(), want)
	}
	cfg := DefaultTLSConfig()
	cfg.TLSServerCertPath = none
	require.NoError(t, cfg.Validate(), "test mode ignores the files")
	require.Equal(t, []string{"tls.server.certPath=" + none + ": it has no effect with tls.test.mode.enable=true"}, cfg.Warnings())
}

// In test mode, the self-signed certificate is generated for the first client and then reused.
func TestSelfSignedCertificate(t *testing.T) {
	cfg := DefaultTLSConfig()
	require.Nil(t, cfg.TLSClient(zerolog.Nop()))
	cfg.TLSServerMode = "Enforcing"
	server := cfg.TLSServer(zerolog.Nop())
	require.Nil(t, server.last)
	first, atServer, atClient := connect(t, server, cfg.TLSClient(zerolog.Nop()))
	require.NoError(t, atServer)
	require.NoError(t, atClient)
	second, _, _ := connect(t, server, cfg.TLSClient(zerolog.Nop()))
	require.Equal(t, first.Raw, second.Raw)
	cfg.TLSEnable = "false"
	require.Nil(t, cfg.TLSClient(zerolog.Nop()))
	cfg.UseTLS = true
	require.NotNil(t, cfg.TLSClient(zerolog.Nop()))
	cfg.TLSServerMode = Disabled
	require.Nil(t, cfg.TLSServer(zerolog.Nop()))
}

// The files loaded at startup stay in use, even if the first connection comes after a failed renewal.
func TestCachedFilesSurviveFailedRenewal(t *testing.T) {
	i := newPair(t)
	cfg := i.config()
	cfg.KeepTLS(zerolog.Nop())
	require.NoError(t, os.Remove(i.Path("server.key")))
	require.NoError(t, os.Remove(i.Path("client.pem")))
	next := cfg
	require.NoError(t, next.Validate())
	next.KeepTLS(zerolog.Nop())
	_, atServer, atClient := connect(t, next.TLSServer(zerolog.Nop()), next.TLSClient(zerolog.Nop()))
	require.NoError(t, atServer)
	require.NoError(t, atClient)
}

func TestWarningsForIneffectiveVerification(t *testing.T) {
	strict := newPair(t).config()
	strict.TLSServerMode = Enforcing
	require.Empty(t, strict.Warnings())
	for want, change := range map[string]func(*TLSConfig){
		"client certificates are not requested without tls.test": func(c *TLSConfig) { c.TLSTestModeEnable = true },
		"any certificate is accepted":                            func(c *TLSConfig) { c.TLSServerAuthClient = false },
		"can still connect without TLS":                          func(c *TLSConfig) { c.TLSServerMode = Permissive },
		"any client with":                                        func(c *TLSConfig) { c.TLSServerTrustCertPath = "" },
		"any server with":                                        func(c *TLSConfig) { c.TLSClientTrustCertPath = "" },
		"any server is trusted":                                  func(c *TLSConfig) { c.TLSClientAuthServer = false },
	} {
		cfg := strict
		change(&cfg)
		require.Contains(t, strings.Join(cfg.Warnings(), "\n"), want)
	}
}

// Java treats an unknown value as none, and the example for Apache RocketMQ's image uses such a value.
func TestUnknownClientAuthValueRequestsNoCertificate(t *testing.T) {
	cfg := newPair(t).config()
	cfg.TLSClientKeyPath, cfg.TLSClientCertPath = "", ""
	for _, word := range []string{"required", "true", "false"} {
		cfg.TLSServerNeedClientAuth, cfg.TLSServerAuthClient = word, true
		require.ErrorContains(t, cfg.Validate(), "must be none, optional, require", "the operator meant to require certificates")
		cfg.TLSServerAuthClient = false
		require.NoError(t, cfg.Validate())
		require.Equal(t, []string{"tls.server.need.client.auth=" + word + ": only optional and require request a client certificate"}, cfg.Warnings())
		_, atServer, atClient := connect(t, cfg.TLSServer(zerolog.Nop()), cfg.TLSClient(zerolog.Nop()))
		require.NoError(t, atServer)
		require.NoError(t, atClient)
	}
}
