// SPDX-License-Identifier: Apache-2.0

package innerlink

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// chunkedConn makes each read return exactly size bytes, unless that is 0.
type chunkedConn struct {
	net.Conn
	size int
}

func (c *chunkedConn) Read(b []byte) (int, error) {
	if c.size == 0 {
		return c.Conn.Read(b)
	}
	return io.ReadFull(c.Conn, b[:min(c.size, len(b))])
}

func TestOneReadReturnsAllTLSRecordsThatHaveArrived(t *testing.T) {
	socket := &chunkedConn{Conn: end{}.dial(t, serve(t, enforcing.links(t).Listen(net.Listen)))}
	nc, err := enforcing.links(t).Dial(func(context.Context, string, string) (net.Conn, error) { return socket, nil })(t.Context(), "tcp", "")
	require.NoError(t, err)
	sent := bytes.Repeat([]byte("message"), 6000)
	_, err = nc.Write(sent)
	require.NoError(t, err)

	socket.size = len(sent) // with the records' headers, this ends within the last record
	received := make([]byte, len(sent))
	n, err := nc.Read(received)
	require.NoError(t, err)
	require.Greater(t, n, 16<<10, "the largest record")
	require.Less(t, n, len(sent))

	socket.size = 0
	_, err = io.ReadFull(nc, received[n:])
	require.NoError(t, err)
	require.Equal(t, sent, received)
}
