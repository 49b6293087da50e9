// SPDX-License-Identifier: Apache-2.0

// handshake.go: protocol detection on an accepted connection. The first bytes decide between plaintext and TLS, after an
// optional PROXY header. Java: NettyRemotingServer.HandshakeHandler and TlsModeHandler.

package remoting

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"rocketd/internal/base/certs"
	"rocketd/internal/base/rawconn"
	"rocketd/internal/model/diagnostics"
)

const (
	http2Preface = "PRI * HTTP/2.0"
	sniffTimeout = 100 * time.Millisecond // how long a rejected client has to send the bytes that identify its protocol
)

// handshake waits for the first bytes of a connection and returns the conn to serve. It closes the socket and returns
// nil if the address or the protocol is not allowed, or the client times out or disconnects.
func (s *Server) handshake(nc net.Conn, slot *ConnSlot, w *monitor) *conn {
	first := getBlock(minBlock)
	_ = nc.SetDeadline(time.Now().Add(s.limits.idle)) // if this fails, so does the read
	unhook := context.AfterFunc(w.open, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })
	consumed, err := slot.Identify(nc)
	if errors.Is(err, ErrUntrusted) {
		unhook()
		s.reject(nc, slot.Remote, diagnostics.CauseUntrusted, UntrustedReason, nil)
		_ = nc.Close() // without lingering, which would hold the connection
		return nil
	}
	if slot.Untrusted() != nil {
		_ = nc.SetDeadline(time.Now().Add(UntrustedLifetime)) // if this fails, so does the read
		if w.open.Err() != nil {                              // keep the deadline of a shutdown
			_ = nc.SetDeadline(time.Unix(1, 0))
		}
	}
	n := copy(first.b, consumed)
	if n == 0 && err == nil {
		n, err = nc.Read(first.b)
	}
	over, hello := nc, certs.IsHello(first.b[:n])
	var cause, reason string
	var detail error
	switch {
	case errors.Is(err, ErrTooManyConnections):
		cause, reason = diagnostics.CauseConnLimit, err.Error()
	case errors.Is(err, ErrProxyHeader):
		cause, reason, detail = diagnostics.CauseProxyProtocol, ErrProxyHeader.Error(), err
	case hello && s.cfg.TLS != nil:
		isGRPC := diagnostics.OffersOnlyHTTP2(first.b[:n])
		if over, n, err = s.handshakeTLS(nc, first.b, n); n == 0 && isGRPC { // it gives up, because the server does not offer h2
			cause, reason = diagnostics.Sniff([]byte(http2Preface))
		} else if over == nc && !diagnostics.IsProbe(err) {
			cause, reason = diagnostics.TLSFailure(err)
			detail = err
		}
	case n > 0 && otherProtocol(first.b[:n]) == "" && s.cfg.TLS != nil && s.cfg.TLS.Only:
		_ = nc.SetReadDeadline(time.Now().Add(sniffTimeout))                 // if this fails, so does the read
		more, _ := io.ReadAtLeast(nc, first.b[n:], diagnostics.SniffBytes-n) // the Go client writes the length alone
		if cause, reason = diagnostics.Sniff(first.b[:n+more]); cause == diagnostics.CauseRemoting {
			cause, reason = diagnostics.CauseTLSRequired, "a plaintext request, but tls.server.mode=enforcing requires TLS"
		}
	}
	inTime := unhook()
	if cause == "" {
		switch cause = otherProtocol(first.b[:n]); {
		case cause == diagnostics.CauseProxyProtocol:
			cause, reason = diagnostics.Sniff(first.b[:n])
		case cause != "" && diagnostics.OffersOnlyHTTP2(first.b[:n]):
			cause, reason = diagnostics.Sniff([]byte(http2Preface))
		default:
			reason = "a TLS handshake, but tls.server.mode=disabled"
		}
	}
	switch {
	case cause != "":
		s.reject(nc, slot.Remote, cause, reason, detail)
		CloseGracefully(nc) // so that the client can read a TLS alert
		return nil
	case slot.Untrusted() != nil:
		if n > 0 && inTime { // a TCP health check sends nothing, and is not recorded
			s.rejectUntrusted(over, first.b[:n], slot, w)
			return nil
		}
	case n > 0 && inTime && nc.SetDeadline(time.Time{}) == nil:
		if c := newConn(s.shared, over, slot, w); c != nil {
			c.in.block, c.handshakeBytes = first, n
			return c
		}
	case os.IsTimeout(err) && inTime:
		s.expire(nc, slot.Remote, "idle")
	}
	_ = nc.Close() // nothing has been written yet
	return nil
}

// handshakeTLS completes the TLS handshake that begins with b[:n]. It returns the TLS connection and the number of
// bytes of the first request that it has read into b.
func (s *Server) handshakeTLS(nc net.Conn, b []byte, n int) (net.Conn, int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.limits.frameTimeout)
	defer cancel()
	under := &corked{Conn: nc, socket: rawconn.Wrap(nc)}
	over, err := s.cfg.TLS.Over(certs.Unread(under, b[:n]))
	if err == nil {
		err = over.HandshakeContext(ctx)
	}
	if err == nil {
		n, err = over.Read(b)
		return bufferedTLSConn{over, under}, n, err
	}
	return nc, 0, err
}

// otherProtocol returns the cause of the rejection if a connection's first bytes are those of TLS or PROXY, or else "".
func otherProtocol(first []byte) string {
	switch {
	case certs.IsHello(first):
		return diagnostics.CauseTLSDisabled
	case startsLike(first, proxyLine), startsLike(first, proxyBlock):
		return diagnostics.CauseProxyProtocol
	}
	return ""
}

// startsLike reports whether one of first and text is a prefix of the other.
func startsLike(first []byte, text string) bool {
	n := min(len(first), len(text))
	return n > 0 && string(first[:n]) == text[:n]
}
