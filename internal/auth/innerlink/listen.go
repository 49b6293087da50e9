// SPDX-License-Identifier: Apache-2.0

// listen.go: incoming connections. TLS is detected by a first byte that no slave report or Raft greeting starts with.

package innerlink

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"rocketd/internal/base/certs"
	"rocketd/internal/model/diagnostics"
	"rocketd/remoting"
)

// maxUnauthenticated limits the connections per port that have not passed the check yet. The oldest is closed first, so
// idle connections can neither exhaust file descriptors nor lock out a slave.
const maxUnauthenticated = 128

const wouldReject = "accepted an HA or Raft connection with an unauthenticated peer, which innerLinkMode=enforcing would reject"

var errPlain = errors.New("the peer does not use TLS: set innerLinkMode=tls on the peer, or add it to innerLinkPlainAddresses")

// Listen is a function that opens a listener, like net.Listen.
type Listen = func(network, addr string) (net.Listener, error)

// Listen wraps listen so that each connection is checked at its first read, for which the server must set a deadline.
func (l *Links) Listen(listen Listen) Listen {
	return func(network, addr string) (net.Listener, error) {
		port, err := listen(network, addr)
		if err != nil {
			return nil, err
		}
		open, stop := context.WithCancel(context.Background())
		return &listener{Listener: port, links: l, open: open, stop: stop}, nil
	}
}

type listener struct {
	net.Listener
	links *Links
	open  context.Context // ends when the listener is closed
	stop  context.CancelFunc

	mu              sync.Mutex
	unauthenticated []*acceptedConn // connections not yet authenticated, oldest first; some may be closed
}

func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	open, stop := context.WithCancel(l.open)
	conn := &acceptedConn{Either: &certs.Either{Conn: nc, Server: l.links.server}, rejections: l.links.rejections, stop: stop}
	conn.Check = func(secure *tls.Conn) error {
		defer stop()
		if err := l.links.check(open, nc, secure); err != nil {
			if l.open.Err() == nil {
				conn.rejectUnauthenticated(err)
			}
			return fmt.Errorf("%w: %w", ErrPeerAuthentication, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unauthenticated = slices.DeleteFunc(l.unauthenticated, func(c *acceptedConn) bool { return c == conn })
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unauthenticated) == maxUnauthenticated {
		_ = l.unauthenticated[0].Close()
		l.unauthenticated = slices.Delete(l.unauthenticated, 0, 1)
	}
	l.unauthenticated = append(l.unauthenticated, conn)
	return conn, nil
}

func (l *listener) Close() error {
	l.stop()
	return l.Listener.Close()
}

// acceptedConn keeps its first bytes, which tell a slave or voter from a client at the wrong port.
type acceptedConn struct {
	*certs.Either
	rejections *diagnostics.Recorder
	first      []byte
	stop       context.CancelFunc // interrupts a check that waits for the peer's admission
}

func (c *acceptedConn) Close() error {
	c.stop()
	return c.Either.Close()
}

func (c *acceptedConn) Read(b []byte) (int, error) {
	n, err := c.Either.Read(b)
	if missing := diagnostics.SniffBytes - len(c.first); missing > 0 {
		c.first = append(c.first, b[:min(n, missing)]...)
	}
	return n, err
}

// RejectPeer implements diagnostics.PeerConn. It must not run concurrently with Read.
func (c *acceptedConn) RejectPeer(reason string, logged bool) bool {
	cause, other := diagnostics.Sniff(c.first)
	// An offset starts with 0, a negated epoch with 0xff, and a Raft handshake with "rocketd".
	isPeer := cause == diagnostics.CauseMalformed && len(c.first) > 0 && (c.first[0] == 0 || c.first[0] == 0xff || bytes.HasPrefix(c.first, []byte("rocketd")))
	if isPeer {
		cause = diagnostics.CausePeer
	} else {
		reason = "at the HA or Raft port: " + other
	}
	e := diagnostics.Connection(c.LocalAddr(), c.RemoteAddr().String(), cause, reason, nil)
	e.Logged = logged && isPeer
	c.rejections.Record(e)
	return isPeer
}

func (c *acceptedConn) rejectUnauthenticated(err error) {
	cause, reason := diagnostics.TLSFailure(err)
	var variant string
	if errors.Is(err, errCredentials) {
		variant = "credentials"
	}
	switch {
	case errors.Is(err, remoting.ErrUntrusted):
		c.rejections.Record(diagnostics.Connection(c.LocalAddr(), c.RemoteAddr().String(), diagnostics.CauseUntrusted, remoting.UntrustedReason, nil))
		return
	case errors.Is(err, errPlain), errors.Is(err, errCredentials), errors.Is(err, errUnknownSlave), errors.Is(err, errUnknownVoter):
		cause, reason, err = diagnostics.CausePeer, err.Error(), nil
	case diagnostics.IsProbe(err):
		return
	}
	e := diagnostics.Connection(c.LocalAddr(), c.RemoteAddr().String(), cause, "at the HA or Raft port: "+reason, err)
	e.Variant = variant
	c.rejections.Record(e)
}

// check returns nil if the peer is admitted. secure is nil for plaintext.
func (l *Links) check(ctx context.Context, nc net.Conn, secure *tls.Conn) (err error) {
	listed, proven := l.isPlain(nc), false
	if secure != nil {
		proven, err = l.authenticateIncoming(secure)
	} else if l.Enforcing() && !listed {
		err = errPlain
	}
	if err != nil {
		return err
	}
	remote := nc.RemoteAddr().String()
	if listed || proven {
		return l.main.Trust.Check(remote, true)
	}
	addr := remoting.AddrPort(remote).Addr()
	// Trust knows only the voters of the configuration, not those that were added online.
	if err := l.main.Trust.Check(remote, l.Protected() && l.main.Authenticated); err != nil && !l.isVoter(ctx, addr) {
		return err
	}
	certified := secure != nil && l.mutualTLS && !l.main.ACL // the handshake has checked the certificate
	if l.Protected() && !certified {
		err = l.awaitAdmission(ctx, addr)
	}
	if err == nil && secure == nil && l.mode == TLS {
		l.log.Warn().Err(errPlain).Str("peer", remote).Msg(wouldReject)
	}
	return err
}
