// SPDX-License-Identifier: Apache-2.0

// port.go: serves requests and Raft on one port, as a DLedger controller does. A Raft connection starts with one byte
// that no remoting frame, TLS handshake or PROXY header starts with. Until that byte is read, a connection belongs to
// the remoting server and is subject to its limits and timeouts.

package controller

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/certs"
)

const (
	raftMarker = 0xFE
	// raftBacklog limits the Raft connections that Raft has not accepted yet. Further ones are closed.
	raftBacklog = 32
)

// markRaft wraps dial so that each connection starts with raftMarker.
func markRaft(dial innerlink.Dial) innerlink.Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if _, err := conn.Write([]byte{raftMarker}); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
}

// sharedPort is the remoting server's listener.
type sharedPort struct {
	net.Listener
	raftConns chan net.Conn
}

func (p *sharedPort) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sharedConn{Conn: conn, port: p}, nil
}

// listenRaft returns a listener for the port's Raft connections. Closing it leaves the port open.
func (p *sharedPort) listenRaft(_, _ string) (net.Listener, error) {
	closed := make(chan struct{})
	return &raftListener{p, closed, sync.OnceFunc(func() { close(closed) })}, nil
}

// closeBacklog closes the connections that Raft has not accepted. The server and Raft must have stopped.
func (p *sharedPort) closeBacklog() {
	for len(p.raftConns) > 0 {
		_ = (<-p.raftConns).Close()
	}
}

type raftListener struct {
	*sharedPort
	closed chan struct{}
	close  func()
}

func (l *raftListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.raftConns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *raftListener) Close() error {
	l.close()
	return nil
}

// sharedConn passes itself to Raft if its first byte is raftMarker. To the remoting server it then looks closed.
type sharedConn struct {
	net.Conn
	port    *sharedPort
	started bool // the first byte has been read
	isRaft  atomic.Bool
}

func (c *sharedConn) Read(b []byte) (int, error) {
	if c.isRaft.Load() {
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(b)
	if c.started || n == 0 {
		return n, err
	}
	if c.started = true; b[0] != raftMarker {
		return n, err
	}
	c.isRaft.Store(true)
	_ = c.SetDeadline(time.Time{}) // if this fails, so does Raft's first read
	select {
	case c.port.raftConns <- certs.Unread(c.Conn, b[1:n]):
	default:
		_ = c.Conn.Close()
	}
	return 0, net.ErrClosed
}

func (c *sharedConn) Close() error {
	if c.isRaft.Load() {
		return nil
	}
	return c.Conn.Close()
}

// CloseWrite lets the remoting server close the connection gracefully.
func (c *sharedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok && !c.isRaft.Load() {
		return half.CloseWrite()
	}
	return nil
}
