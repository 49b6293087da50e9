// SPDX-License-Identifier: Apache-2.0

package certs

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
)

func (i *issuer) text(t *testing.T, file string) string {
	text, err := os.ReadFile(i.Path(file))
	require.NoError(t, err)
	return string(text)
}

func (i *issuer) replace(t *testing.T, file, text string) {
	require.NoError(t, os.WriteFile(i.Path(file), []byte(text), 0o600))
}

func TestPEMFilesWithByteOrderMarkOrCRLF(t *testing.T) {
	const mark = "\ufeff"
	i, other := newPair(t), newPair(t)
	ca := i.text(t, "authority.pem")
	i.replace(t, "authority.pem", mark+ca+mark+other.text(t, "authority.pem"))
	i.replace(t, "server.pem", strings.TrimSpace(i.text(t, "server.pem"))+ca)
	i.replace(t, "server.key", mark+i.text(t, "server.key"))
	i.replace(t, "client.pem", mark+strings.ReplaceAll(i.text(t, "client.pem"), "\n", "\r\n"))
	cfg := i.config()
	cfg.TLSServerMode = Enforcing
	require.NoError(t, cfg.Validate())
	require.Empty(t, cfg.Warnings())
	for _, client := range []*TLSConfig{&cfg, other.trusting("")} {
		_, atServer, atClient := connect(t, cfg.TLSServer(zerolog.Nop()), client.TLSClient(zerolog.Nop()))
		require.NoError(t, atServer)
		require.NoError(t, atClient)
	}

	i.replace(t, "authority.pem", ca+strings.Replace(other.text(t, "authority.pem"), "MI", "AA", 1))
	require.Contains(t, cfg.Warnings(), "tls.server.trustCertPath="+i.Path("authority.pem")+": 1 of its 2 certificates cannot be read, and are not trusted")
}

func TestWarningsForCertificatesThatPeersReject(t *testing.T) {
	past, future := time.Date(2020, 1, 2, 0, 0, 0, 0, time.UTC), time.Date(2999, 1, 2, 0, 0, 0, 0, time.UTC)
	for want, template := range map[string]x509.Certificate{
		"expired at 2020-01-02T00:00:00Z":          {NotAfter: past},
		"is not valid before 2999-01-02T00:00:00Z": {NotBefore: future, NotAfter: future},
		"is signed with SHA-1":                     {NotAfter: future, SignatureAlgorithm: x509.ECDSAWithSHA1},
	} {
		i := newPair(t)
		cfg := i.config()
		var renewalLog, proxyLog bytes.Buffer
		running := cfg.TLSServer(zerolog.New(&renewalLog))
		_, err := running.Config()
		require.NoError(t, err)

		_, key := i.Write("server", nil)
		template.Subject = pkix.Name{CommonName: "server"}
		der, err := x509.CreateCertificate(rand.Reader, &template, &x509.Certificate{Subject: pkix.Name{CommonName: "authority"}}, key.Public(), key)
		require.NoError(t, err)
		i.replace(t, "server.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
		require.NoError(t, cfg.Validate())
		require.Contains(t, strings.Join(cfg.Warnings(), "\n"), i.Path("server.pem")+`: the certificate of "server" `+want)
		_, err = running.Config()
		require.NoError(t, err)
		require.Contains(t, renewalLog.String(), want)
		cfg.ServerOf(cfg.serverFiles(), zerolog.New(&proxyLog))
		require.Contains(t, proxyLog.String(), want)
	}
}

func TestProtocolsAndCiphersOfJava(t *testing.T) {
	cfg := newPair(t).config()
	cfg.TLSServerMode, cfg.TLSProtocols = Enforcing, "TLSv1.1,TLSv1.2"
	cfg.TLSCiphers = "ECDHE-ECDSA-AES256-GCM-SHA384,ECDHE-RSA-CHACHA20-POLY1305,ECDHE-RSA-AES128-SHA,RC4-MD5"
	require.NoError(t, cfg.Validate())
	require.Equal(t, []string{"tls.protocols: TLSv1.1 is insecure and is ignored", "tls.ciphers: ignoring insecure or unknown cipher suites: RC4-MD5"}, cfg.Warnings())
	config, err := cfg.TLSServer(zerolog.Nop()).Config()
	require.NoError(t, err)
	require.Equal(t, []uint16{tls.VersionTLS12, tls.VersionTLS12}, []uint16{config.MinVersion, config.MaxVersion})
	require.Equal(t, []uint16{
		tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,
	}, config.CipherSuites)
	_, atServer, atClient := connect(t, cfg.TLSServer(zerolog.Nop()), cfg.TLSClient(zerolog.Nop()))
	require.NoError(t, atServer)
	require.NoError(t, atClient)

	cfg.TLSProtocols, cfg.TLSCiphers = "", "TLS_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
	require.Len(t, cfg.Warnings(), 1)
	require.Contains(t, cfg.Warnings()[0], "tls.ciphers does not restrict TLS 1.3")
}
