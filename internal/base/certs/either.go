// SPDX-License-Identifier: Apache-2.0

// either.go: detects TLS or plaintext on accepted connections, for servers that read before they write.

package certs

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
)

// Either is an accepted connection that detects TLS at its first read, so a slow client cannot block Accept and the
// server's deadlines cover the handshake. Close sends no close_notify, which could block if the peer is not reading.
type Either struct {
	net.Conn
	Server *Server
	// Check, if set, runs before the server gets any data and returns an error to reject the connection. Its argument
	// is nil for plaintext; for TLS, the handshake has not happened yet.
	Check func(secure *tls.Conn) error

	once   sync.Once
	stream net.Conn
	secure *tls.Conn
	err    error
}

func (e *Either) detect() {
	first := make([]byte, 1)
	if _, e.err = io.ReadFull(e.Conn, first); e.err != nil {
		return
	}
	if e.stream = Unread(e.Conn, first); IsHello(first) {
		if e.secure, e.err = e.Server.Over(e.stream); e.err != nil {
			return
		}
		e.stream = e.secure
	}
	if e.Check != nil {
		e.err = e.Check(e.secure)
	}
}

func (e *Either) Read(b []byte) (int, error) {
	if e.once.Do(e.detect); e.err != nil {
		return 0, e.err
	}
	return e.stream.Read(b)
}

func (e *Either) Write(b []byte) (int, error) {
	if e.once.Do(e.detect); e.err != nil {
		return 0, e.err
	}
	return e.stream.Write(b)
}

// State returns the TLS state, or nil for a plaintext connection. Call it after the first read.
func (e *Either) State() *tls.ConnectionState {
	if e.secure == nil {
		return nil
	}
	state := e.secure.ConnectionState()
	return &state
}

// CloseWrite half-closes the underlying connection, if it supports that.
func (e *Either) CloseWrite() error {
	if half, ok := e.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// NetConn returns the underlying connection.
func (e *Either) NetConn() net.Conn { return e.Conn }
