// SPDX-License-Identifier: Apache-2.0

// client.go: TLS for outgoing connections to other servers. Java: NettyRemotingClient.

package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"

	"github.com/rs/zerolog"
)

// Client provides the TLS configuration for outgoing connections.
type Client struct{ source }

// newClient returns a Client that verifies server certificates only if verifyServer is set.
func newClient(base *tls.Config, files *Files, verifyServer bool, log zerolog.Logger) *Client {
	base.InsecureSkipVerify = true // the default check compares host names, but topic routes contain IP addresses
	base.DynamicRecordSizingDisabled = true
	return &Client{source{base: base, files: files, log: log, build: func(s *source, c contents) (config *tls.Config, err error) {
		config = s.base.Clone()
		if s.files == nil {
			return config, nil
		}
		if s.files.Key.Value != "" || s.files.Cert.Value != "" {
			pair, err := s.files.pair(c)
			if err != nil {
				return nil, err
			}
			config.Certificates = []tls.Certificate{pair}
		}
		if verifyServer {
			trusted, err := s.files.trusted(c)
			if err != nil {
				return nil, err
			}
			config.VerifyConnection = func(state tls.ConnectionState) error { return verify(state.PeerCertificates, trusted) }
		}
		return config, nil
	}}}
}

// verify checks a server's certificate chain against the trusted CAs, without checking the host name.
func verify(chain []*x509.Certificate, trusted *x509.CertPool) error {
	intermediates := x509.NewCertPool()
	for _, certificate := range chain[1:] {
		intermediates.AddCert(certificate)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: trusted, Intermediates: intermediates})
	return err
}

// Over wraps nc in a TLS client connection. It does not perform the handshake.
func (c *Client) Over(nc net.Conn) (*tls.Conn, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	return tls.Client(nc, config), nil
}

// Handshake wraps nc in TLS and performs the handshake. On failure it closes nc.
func (c *Client) Handshake(ctx context.Context, nc net.Conn) (net.Conn, error) {
	conn, err := c.Over(nc)
	if err == nil {
		if err = conn.HandshakeContext(ctx); err == nil {
			return conn, nil
		}
	}
	_ = nc.Close() // the handshake error is the one to report
	return nil, &HandshakeError{err}
}

// HandshakeError reports that the server was reached but the TLS handshake failed.
type HandshakeError struct{ Err error }

func (e *HandshakeError) Error() string { return "TLS: " + e.Err.Error() }
func (e *HandshakeError) Unwrap() error { return e.Err }
