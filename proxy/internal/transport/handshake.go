// SPDX-License-Identifier: Apache-2.0

// handshake.go: accepts TLS and plaintext clients on one port, directly or through a load balancer that uses the PROXY
// protocol. Java: ProxyAndTlsProtocolNegotiator.

package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"

	"rocketd/internal/base/certs"
	"rocketd/internal/base/memlimit"
	"rocketd/internal/model/diagnostics"
	"rocketd/remoting"
)

// ErrRemotingClient is the reason to close the connection of a remoting client on a port that serves only gRPC.
var ErrRemotingClient = errors.New("a client of the remoting protocol has connected, but this port serves only gRPC: " +
	"give that client the Proxy's remotingListenPort, usually 8080, or the address of a NameServer")

var (
	errTLSDisabled = errors.New("tls.server.mode=disabled: TLS connections are rejected")
	errTLSRequired = errors.New("tls.server.mode=enforcing: connections without TLS are rejected")
	errNotHTTP2    = errors.New("the client does not use HTTP/2")
)

// prefaceStart is enough of the HTTP/2 preface to tell it from POST, PUT and PROXY.
const prefaceStart = "PRI"

// sniffTimeout is how long a rejected client has to send the bytes that identify its protocol.
const sniffTimeout = 100 * time.Millisecond

// isRemotingFrame reports whether a connection that starts with these bytes uses the remoting protocol. A remoting
// frame starts with its length, HTTP/2 with a letter.
func isRemotingFrame(first []byte) bool { return len(first) > 0 && first[0] <= 1 }

// handshaker implements credentials.TransportCredentials for servers.
type handshaker struct{ *Transport }

// ServerHandshake admits a connection and returns the stream that carries HTTP/2. gRPC has already set a deadline.
func (h *handshaker) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	slot, err := h.cfg.Limiter.Acquire(nc)
	if err != nil {
		return nil, nil, h.reject(nc, nil, nc.RemoteAddr().String(), err)
	}
	if tcp, ok := nc.(*net.TCPConn); ok && memlimit.SocketBufferBytes() > 0 {
		_ = tcp.SetReadBuffer(int(memlimit.SocketBufferBytes())) // best effort: the default size works too
		_ = tcp.SetWriteBuffer(int(memlimit.SocketBufferBytes()))
	}
	stream, security, err := h.negotiate(nc, slot)
	if errors.Is(err, ErrRemotingClient) && h.cfg.OnRemoting != nil {
		if err = h.cfg.OnRemoting(stream, slot, security != nil); err == nil {
			return nil, nil, credentials.ErrConnDispatched
		}
	}
	if err != nil {
		slot.Release()
		return nil, nil, h.reject(nc, stream, slot.Remote, err)
	}
	conn := &Conn{AuthInfo: security, Remote: slot.Remote, Local: nc.LocalAddr().String(), Backlog: &Backlog{budget: &h.budget}, nc: nc, slot: slot}
	conn.untrusted = slot.Untrusted()
	h.tracker.add(conn)
	return stream, conn, nil
}

// reject records and returns err. stream, if not nil, has the client's plaintext, which tells a client from a port
// scanner. Clients that just disconnect or time out, as TCP probes do, are not recorded.
func (h *handshaker) reject(nc, stream net.Conn, peer string, err error) error {
	cause, reason, detail := diagnostics.CauseTLSDisabled, err.Error(), error(nil)
	switch {
	case diagnostics.IsProbe(err):
		return err
	case errors.Is(err, remoting.ErrTooManyConnections):
		cause = diagnostics.CauseConnLimit
	case errors.Is(err, remoting.ErrUntrusted):
		cause, reason = diagnostics.CauseUntrusted, remoting.UntrustedReason
	case errors.Is(err, remoting.ErrProxyHeader):
		cause, reason, detail = diagnostics.CauseProxyProtocol, remoting.ErrProxyHeader.Error(), err
	case stream != nil:
		first := make([]byte, diagnostics.SniffBytes)
		_ = nc.SetReadDeadline(h.cfg.Clock.Now().Add(sniffTimeout)) // if this fails, so does the read
		n, _ := io.ReadFull(stream, first)
		var other string
		if cause, other = diagnostics.Sniff(first[:n]); cause != diagnostics.CauseGRPC && cause != diagnostics.CauseRemoting {
			reason, detail = other, err
		} else if errors.Is(err, errTLSRequired) {
			cause = diagnostics.CauseTLSRequired
		}
	case !errors.Is(err, errTLSDisabled):
		cause, reason = diagnostics.TLSFailure(err)
		detail = err
	}
	h.cfg.Rejections.Record(diagnostics.Connection(nc.LocalAddr(), peer, cause, reason, detail))
	return err
}

// negotiate returns ErrRemotingClient together with the stream, whose AuthInfo is then nil unless it uses TLS.
func (h *handshaker) negotiate(nc net.Conn, slot *remoting.ConnSlot) (net.Conn, credentials.AuthInfo, error) {
	first, err := slot.Identify(nc)
	if socket := nc; slot.Untrusted() != nil {
		h.cfg.Clock.AfterFunc(remoting.UntrustedLifetime, func() { _ = socket.Close() }) // it may be closed already
	}
	if len(first) > 0 {
		nc = certs.Unread(nc, first)
	} else if err == nil {
		nc, first, err = peek(nc)
	}
	switch isTLS := certs.IsHello(first); {
	case err != nil:
		return nil, nil, err
	case isTLS && h.cfg.TLS != nil:
		return h.startTLS(nc)
	case isTLS:
		return nil, nil, errTLSDisabled
	case h.cfg.TLS != nil && h.cfg.TLS.Only:
		return nc, nil, errTLSRequired
	case isRemotingFrame(first):
		return nc, nil, ErrRemotingClient
	case !strings.HasPrefix(prefaceStart, string(first[:min(len(first), len(prefaceStart))])):
		return nc, nil, errNotHTTP2
	}
	return nc, plaintext{}, nil
}

func (h *handshaker) startTLS(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secure, err := h.cfg.TLS.Over(nc)
	if err != nil {
		return nil, nil, err
	}
	if err := secure.Handshake(); err != nil {
		return nil, nil, err
	}
	nc = secure
	if secure.ConnectionState().NegotiatedProtocol == "" { // gRPC clients offer h2 through ALPN, but not all load balancers do
		first := make([]byte, 1)
		if _, err := io.ReadFull(secure, first); err != nil {
			return nil, nil, err
		}
		if nc = certs.Unread(secure, first); isRemotingFrame(first) {
			err = ErrRemotingClient
		}
	}
	return nc, credentials.TLSInfo{
		State: secure.ConnectionState(), SecurityLevel: credentials.PrivacyAndIntegrity,
	}, err
}

func (h *handshaker) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.ErrUnsupported
}

func (h *handshaker) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}
func (h *handshaker) Clone() credentials.TransportCredentials { return h }
func (h *handshaker) OverrideServerName(string) error         { return nil }

type plaintext struct{}

func (plaintext) AuthType() string { return "insecure" }

// peekByReading returns the first bytes that a client sends, and a connection that replays them.
func peekByReading(nc net.Conn) (net.Conn, []byte, error) {
	first := make([]byte, len(prefaceStart))
	n, err := io.ReadAtLeast(nc, first, 1)
	return certs.Unread(nc, first[:n]), first[:n], err
}
