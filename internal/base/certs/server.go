// SPDX-License-Identifier: Apache-2.0

// server.go: TLS for incoming connections, detected by the first byte. Java: NettyRemotingServer.TlsModeHandler.

package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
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
	Only   bool // require TLS: plaintext connections are rejected
	Mutual bool // every client must present a certificate

	newKey func() (crypto.Signer, error) // generates the key of a self-signed certificate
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

// MutualServerOf is like ServerOf, but verifies client certificates as TLSServer does. If optional is set, a client may
// present none.
func (c *TLSConfig) MutualServerOf(own *Files, optional bool, log zerolog.Logger, protocols ...string) *Server {
	files := Files{selfSigned: true}
	if own != nil {
		files = *own
	}
	files.Trust = c.serverFiles().Trust
	server := c.ServerOf(&files, log, protocols...)
	verifying := *c
	if optional {
		verifying.TLSServerNeedClientAuth = "optional"
	}
	server.base.ClientAuth = verifying.clientAuth()
	return server
}

// PeerServer returns the TLS settings of a port to which only rocketd servers connect. tls.server.mode does not apply to
// it. A self-signed certificate has an Ed25519 key, so that all handshakes have the same size, as the simulator needs.
func (c *TLSConfig) PeerServer(log zerolog.Logger) *Server {
	if server := c.TLSServer(log); server != nil && !c.TLSTestModeEnable {
		return server
	}
	server := c.ServerOf(nil, log)
	server.newKey = func() (crypto.Signer, error) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	}
	return server
}

func newServer(base *tls.Config, files *Files, log zerolog.Logger) *Server {
	base.DynamicRecordSizingDisabled = true // always use full-size TLS records, because each one costs a write
	server := &Server{base: base, files: files, log: log}
	server.newKey = func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }
	server.build = func(s *source, c contents) (config *tls.Config, err error) {
		config = s.base.Clone()
		var pair tls.Certificate
		if s.files == nil || s.files.selfSigned {
			pair, err = server.selfSignedCertificate()
		} else {
			pair, err = s.files.pair(c)
		}
		if err == nil && s.files != nil {
			config.ClientCAs, err = s.files.trusted(c)
		}
		config.Certificates = []tls.Certificate{pair}
		return config, err
	}
	return server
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
func (s *Server) selfSignedCertificate() (tls.Certificate, error) {
	key, err := s.newKey()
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

// HasPeerCertificate reports whether nc is, or wraps, a TLS connection whose peer has presented a certificate.
func HasPeerCertificate(nc net.Conn) bool {
	switch c := nc.(type) {
	case *tls.Conn:
		return len(c.ConnectionState().PeerCertificates) > 0
	case interface{ NetConn() net.Conn }:
		return HasPeerCertificate(c.NetConn())
	}
	return false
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
