// SPDX-License-Identifier: Apache-2.0

// listener.go: limits the number of open connections. Excess connections are closed immediately, so that idle clients
// cannot exhaust the process's file descriptors. Public addresses have a limit of their own, so that they cannot
// displace probes and Prometheus.

package web

import (
	"net"
	"sync"
	"sync/atomic"

	"rocketd/remoting"
)

type limitListener struct {
	net.Listener
	limit int64

	private, public atomic.Int64 // open connections
}

func newLimitListener(l net.Listener, limit int64) *limitListener {
	return &limitListener{Listener: l, limit: limit}
}

func (t *limitListener) Accept() (net.Conn, error) {
	for {
		c, err := t.Listener.Accept()
		if err != nil {
			return nil, err
		}
		open := &t.private
		if remoting.IsPublic(remoting.AddrPort(c.RemoteAddr().String()).Addr()) {
			open = &t.public
		}
		if open.Add(1) <= t.limit {
			return &limitConn{Conn: c, release: sync.OnceFunc(func() { open.Add(-1) })}, nil
		}
		open.Add(-1)
		_ = c.Close() // over the connection limit; a Close error does not matter
	}
}

type limitConn struct {
	net.Conn
	release func()
}

// CloseWrite lets http.Server close a connection without a TCP reset, which could discard the response.
func (v *limitConn) CloseWrite() error {
	if c, ok := v.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}

func (v *limitConn) Close() error {
	v.release()
	return v.Conn.Close()
}
