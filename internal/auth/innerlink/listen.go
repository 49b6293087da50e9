// SPDX-License-Identifier: Apache-2.0

// listen.go: incoming connections. TLS is detected by a first byte that no slave report or Raft greeting starts with.

package innerlink

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"rocketd/internal/base/certs"
	"rocketd/internal/model/diagnostics"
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
		return &listener{Listener: port, links: l}, nil
	}
}

type listener struct {
	net.Listener
	links *Links

	mu              sync.Mutex
	unauthenticated []*certs.Either // connections not yet authenticated, oldest first; some may be closed
}

func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn := &certs.Either{Conn: nc, Server: l.links.server}
	accepted := &acceptedConn{Either: conn, rejections: l.links.rejections}
	conn.Check = func(secure *tls.Conn) error {
		if err := l.links.check(nc, secure); err != nil {
			accepted.rejectUnauthenticated(err)
			return fmt.Errorf("%w: %w", ErrPeerAuthentication, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unauthenticated = slices.DeleteFunc(l.unauthenticated, func(e *certs.Either) bool { return e == conn })
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unauthenticated) == maxUnauthenticated {
		_ = l.unauthenticated[0].Close()
		l.unauthenticated = slices.Delete(l.unauthenticated, 0, 1)
	}
	l.unauthenticated = append(l.unauthenticated, conn)
	return accepted, nil
}

// acceptedConn keeps its first bytes, which tell a slave or voter from a client at the wrong port.
type acceptedConn struct {
	*certs.Either
	rejections *diagnostics.Recorder
	first      []byte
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
	case errors.Is(err, errPlain), errors.Is(err, errCredentials):
		cause, reason, err = diagnostics.CausePeer, err.Error(), nil
	case diagnostics.IsProbe(err):
		return
	}
	e := diagnostics.Connection(c.LocalAddr(), c.RemoteAddr().String(), cause, "at the HA or Raft port: "+reason, err)
	e.Variant = variant
	c.rejections.Record(e)
}

func (l *Links) check(nc net.Conn, secure *tls.Conn) error {
	switch {
	case secure != nil:
		return l.authenticateIncoming(secure)
	case l.client == nil || l.isPlain(nc):
		return nil
	case l.enforcing:
		return errPlain
	}
	l.log.Warn().Err(errPlain).Stringer("peer", nc.RemoteAddr()).Msg(wouldReject)
	return nil
}
