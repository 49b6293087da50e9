// SPDX-License-Identifier: Apache-2.0

// source.go: reloads certificates. The files are read again for each new connection, which is cheap compared with the
// handshake and needs no timer. Java: TlsHelper, TlsCertificateManager.

package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"

	"github.com/rs/zerolog"

	"rocketd/internal/base/textfile"
)

// Setting is a configuration key and its value, so that errors can name the key.
type Setting struct{ Key, Value string }

func (s Setting) String() string { return s.Key + "=" + s.Value }

// Files names the private key, certificate and trusted CAs of one side. An empty Trust selects the system's CAs.
type Files struct {
	Key, Password, Cert, Trust Setting

	selfSigned bool // only Trust is used, and a server generates its certificate
}

// source builds a tls.Config from Files and rebuilds it when they change.
type source struct {
	base  *tls.Config
	files *Files // if nil, a server uses a self-signed certificate and a client uses none
	log   zerolog.Logger
	build func(*source, contents) (*tls.Config, error)

	mu      sync.Mutex
	last    *tls.Config       // the last configuration that loaded; guarded by mu
	lastSum [sha256.Size]byte // guarded by mu: checksum of the files at the last read
}

type contents struct{ key, cert, trust []byte }

// Config returns the TLS configuration for a new connection. It returns the previous configuration if no file has
// changed or if the changed files cannot be loaded.
func (s *source) Config() (*tls.Config, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, err := s.files.read() // under the lock, so a stale read cannot win and a slow disk blocks only one thread
	sum := now.sum(err)
	if s.last != nil && sum == s.lastSum {
		return s.last, nil
	}
	s.lastSum = sum
	var next *tls.Config
	if err == nil {
		next, err = s.build(s, now.normalized())
	}
	switch {
	case err == nil && s.last != nil:
		s.log.Info().Str("certificate", s.files.Cert.Value).Msg("reloaded the changed TLS files")
		s.logWarnings()
	case err != nil && s.last != nil:
		s.log.Warn().Err(err).Msg("failed to reload the changed TLS files; the previous ones stay in use")
		return s.last, nil
	case err != nil:
		return nil, err
	}
	s.last = next
	return next, nil
}

func (s *source) logWarnings() {
	for _, text := range s.files.warnings() {
		s.log.Warn().Msg(text)
	}
}

func (f *Files) read() (c contents, err error) {
	if f == nil {
		return c, nil
	}
	for _, file := range []struct {
		Setting
		into *[]byte
	}{{f.Key, &c.key}, {f.Cert, &c.cert}, {f.Trust, &c.trust}} {
		if file.Value == "" {
			continue
		}
		text, readErr := textfile.Read(file.Value)
		if readErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", file, readErr))
		}
		*file.into = text
	}
	return c, err
}

func (c *contents) normalized() contents {
	return contents{normalizePEM(c.key), normalizePEM(c.cert), normalizePEM(c.trust)}
}

// sum returns a checksum of the contents and the read error, to detect changes.
func (c *contents) sum(err error) [sha256.Size]byte {
	all := sha256.New()
	if err != nil {
		all.Write([]byte(err.Error()))
	}
	for _, text := range [...][]byte{c.key, c.cert, c.trust} {
		one := sha256.Sum256(text)
		all.Write(one[:])
	}
	return [sha256.Size]byte(all.Sum(nil))
}

func (f *Files) pair(c contents) (tls.Certificate, error) {
	switch {
	case f.Key.Value == "":
		return tls.Certificate{}, fmt.Errorf("%s is empty: it must name the file of the private key", f.Key.Key)
	case f.Cert.Value == "":
		return tls.Certificate{}, fmt.Errorf("%s is empty: it must name the file of the certificate", f.Cert.Key)
	}
	key, err := decodeKey(c.key, f.Password)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", f.Key, err)
	}
	pair, err := tls.X509KeyPair(c.cert, key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s, %s: %w", f.Cert, f.Key, err)
	}
	return pair, nil
}

// trusted returns the CAs in Trust, or nil to use the system's.
func (f *Files) trusted(c contents) (*x509.CertPool, error) {
	if f.Trust.Value == "" {
		return nil, nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(c.trust) {
		return nil, fmt.Errorf("%s: the file contains no certificate in PEM format", f.Trust)
	}
	return pool, nil
}
