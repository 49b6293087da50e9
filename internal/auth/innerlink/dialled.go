// SPDX-License-Identifier: Apache-2.0

// dialled.go: outgoing TLS connections. A read returns all data that has arrived, as on a plain socket, whereas tls.Conn
// returns one record. A slave fsyncs after each read, so a message would otherwise wait for one fsync per earlier record.

package innerlink

import (
	"bufio"
	"crypto/tls"
	"errors"
	"net"
	"os"
)

// readBytes is as much as a master sends with one write.
const readBytes = 1 << 20

// bufferedConn is the socket below TLS.
type bufferedConn struct {
	net.Conn
	in     *bufio.Reader
	noWait bool // Read times out when the buffer is empty. TLS continues after a read timeout
}

func newBufferedConn(nc net.Conn) *bufferedConn {
	return &bufferedConn{Conn: nc, in: bufio.NewReaderSize(nc, readBytes)}
}

func (c *bufferedConn) Read(b []byte) (int, error) {
	if c.noWait && c.in.Buffered() == 0 {
		return 0, os.ErrDeadlineExceeded
	}
	return c.in.Read(b)
}

// dialledConn allows only one Read at a time.
type dialledConn struct {
	*tls.Conn
	socket *bufferedConn
}

func (d dialledConn) Read(b []byte) (int, error) {
	n, err := d.Conn.Read(b)
	if err != nil {
		return n, err
	}
	d.socket.noWait = true
	defer func() { d.socket.noWait = false }()
	for err == nil && n < len(b) {
		var more int
		more, err = d.Conn.Read(b[n:])
		n += more
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = nil
	}
	return n, err
}

// Close does not send close_notify, which could block if the peer is not reading.
func (d dialledConn) Close() error { return d.socket.Close() }
