// SPDX-License-Identifier: Apache-2.0

// server.go: TLS for incoming connections, detected by the first byte. Java: NettyRemotingServer.TlsModeHandler.

package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"slices"
	"time"

	"github.com/rs/zerolog"
)

// Server provides the TLS configuration for incoming connections.
type Server struct {
	source
	Only bool // require TLS: plaintext connections are rejected
}

// ServerOf returns a Server for a port that has its own key and certificate files and requests no client certificate.
// If files is nil, a self-signed certificate is generated for the first client. protocols are offered through ALPN.
func (c *TLSConfig) ServerOf(files *Files, log zerolog.Logger, protocols ...string) *Server {
	base, _ := c.baseConfig() // Validate reports the error
	base.NextProtos = protocols
	server := newServer(base, files, log)
	server.logWarnings()
	return server
}

func newServer(base *tls.Config, files *Files, log zerolog.Logger) *Server {
	base.DynamicRecordSizingDisabled = true // always use full-size TLS records, because each one costs a write
	return &Server{base: base, files: files, log: log, build: func(s *source, c contents) (config *tls.Config, err error) {
		config = s.base.Clone()
		var pair tls.Certificate
		if s.files == nil {
			pair, err = selfSignedCertificate()
		} else if pair, err = s.files.pair(c); err == nil {
			config.ClientCAs, err = s.files.trusted(c)
		}
		config.Certificates = []tls.Certificate{pair}
		return config, err
	}}
}

// Over wraps nc in a TLS server connection. It does not perform the handshake.
func (s *Server) Over(nc net.Conn) (*tls.Conn, error) {
	config, err := s.Config()
	if err != nil {
		return nil, err
	}
	return tls.Server(nc, config), nil
}

// selfSignedCertificate generates a certificate for localhost, for clients that do not verify it.
func selfSignedCertificate() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{ // the serial number is random: browsers reject a known serial with a new key
		Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost"},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// IsHello reports whether a connection that starts with these bytes is a TLS handshake.
func IsHello(first []byte) bool { return len(first) > 0 && first[0] == 0x16 }

// Unread returns a connection that yields the bytes of first and then reads from nc.
func Unread(nc net.Conn, first []byte) net.Conn { return &prefixedConn{nc, slices.Clone(first)} }

type prefixedConn struct {
	net.Conn
	first []byte // bytes still to replay; used only by the reading goroutine
}

func (u *prefixedConn) Read(b []byte) (int, error) {
	if len(u.first) == 0 {
		return u.Conn.Read(b)
	}
	n := copy(b, u.first)
	if u.first = u.first[n:]; len(u.first) == 0 {
		u.first = nil // release the buffer
	}
	return n, nil
}

// NetConn returns the underlying connection.
func (u *prefixedConn) NetConn() net.Conn { return u.Conn }
