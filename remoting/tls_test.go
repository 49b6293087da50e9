// SPDX-License-Identifier: Apache-2.0

package remoting

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/certs"
	"rocketd/internal/testing/testkit"
	"rocketd/remoting/remotingtest"
)

// records counts the writes of its connections.
type records struct {
	net.Listener
	n atomic.Int64
}

func (r *records) Accept() (net.Conn, error) {
	nc, err := r.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &countedConn{nc.(*net.TCPConn), &r.n}, nil
}

type countedConn struct {
	*net.TCPConn
	n *atomic.Int64
}

func (c *countedConn) Write(b []byte) (int, error) {
	c.n.Add(1)
	return c.TCPConn.Write(b)
}

// secure serves f on a TCP port with the given tls.server.mode.
func (f *fixture) secure(mode string) (addr string, written *atomic.Int64) {
	cfg := certs.DefaultTLSConfig()
	cfg.TLSServerMode = mode
	f.server.cfg.TLS = cfg.TLSServer(zerolog.Nop())
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(f.t, err)
	counted := &records{Listener: l}
	ctx, cancel := context.WithCancel(context.Background())
	f.stop = cancel
	go func() { f.stopped <- f.server.Serve(ctx, counted) }()
	f.t.Cleanup(f.shutdown)
	return l.Addr().String(), &counted.n
}

// withTLS trusts any server.
func withTLS() *certs.Client {
	return (&certs.TLSConfig{TLSEnable: "true", TLSTestModeEnable: true}).TLSClient(zerolog.Nop())
}

func newTLSClient(t *testing.T) *Client {
	cfg := DefaultClientConfig()
	cfg.TLS = withTLS()
	c := NewClient(cfg, nil, zerolog.Nop(), nil)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestOnePortWithAndWithoutTLS(t *testing.T) {
	for mode, serves := range map[string]struct{ plain, secure bool }{
		certs.Permissive: {true, true}, certs.Enforcing: {false, true}, certs.Disabled: {true, false},
	} {
		f := newFixture(t, nil)
		addr, _ := f.secure(mode)
		plain := NewClient(DefaultClientConfig(), nil, zerolog.Nop(), nil)
		for c, served := range map[*Client]bool{plain: serves.plain, newTLSClient(t): serves.secure} {
			resp, err := c.Call(testkit.Context(t), addr, request(codeEcho, 0, "hello", nil))
			if !served {
				require.Error(t, err, mode)
				continue
			}
			require.NoError(t, err, mode)
			require.Equal(t, "hello", text(resp), mode)
		}
		require.NoError(t, plain.Close())
		if serves.plain != serves.secure {
			require.Equal(t, uint64(1), f.server.counts.badFrames.Load(), mode)
		}
	}
}

// A shutdown does not wait for a client that has stalled in the TLS handshake.
func TestShutdownDuringAHandshake(t *testing.T) {
	f := newFixture(t, nil)
	addr, written := f.secure(certs.Permissive)
	silent, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	defer silent.Close()
	config, err := withTLS().Config()
	require.NoError(t, err)
	hello := &helloOnly{Conn: silent}
	require.Error(t, tls.Client(hello, config).Handshake())
	testkit.Eventually(t, func() bool { return written.Load() > 0 }, "the server has responded")
	before := time.Now()
	f.shutdown()
	require.Less(t, time.Since(before), 5*time.Second)
}

// helloOnly is a connection whose reads return EOF.
type helloOnly struct{ net.Conn }

func (helloOnly) Read([]byte) (int, error) { return 0, io.EOF }

func TestClientAndServerOverTLS(t *testing.T) {
	f := newFixture(t, nil)
	addr, written := f.secure(certs.Permissive)
	c := newTLSClient(t)
	echo, err := c.Call(testkit.Context(t), addr, request(codeEcho, 0, "sealed", make([]byte, 1<<20)))
	require.NoError(t, err)
	require.Equal(t, "sealed", text(echo))
	require.Len(t, echo.Body, 1<<20)

	before := written.Load()
	many := request(codeAttach, 0, "head", nil)
	many.SetField("number", strconv.Itoa(20)) // 39 KB in small pieces
	resp, err := c.Call(testkit.Context(t), addr, many)
	require.NoError(t, err)
	require.Len(t, resp.Body, len("head")+20*1000+100*20*19/2)
	require.EqualValues(t, 1, written.Load()-before, "the TLS records share one write")
	f.requireIdle()
}

// heapPieces is an attachment that is not mapped from a file.
type heapPieces struct{ pieces }

func (p *heapPieces) HeapBytes() int { return len(p.parts[0]) }

// Parked calls reserve no memory, so copies of their responses would use up the budget of all other clients.
func TestAPeerThatDoesNotReadHoldsNoCopiesOverTLS(t *testing.T) {
	const calls = 32
	f := newFixture(t, nil)
	addr, _ := f.secure(certs.Permissive)
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	nc, err = withTLS().Handshake(t.Context(), nc)
	require.NoError(t, err)
	r := remotingtest.NewRaw(t, nc)
	body := bytes.Repeat([]byte("0123456789a"), 100_000)
	var parked []*Call // all before the first reply: the server stops reading from a peer that does not read
	for i := range int32(calls + 1) {
		r.WriteFrame(request(codePark, i, "", nil))
		parked = append(parked, <-f.parked)
	}
	for _, call := range parked[:calls] {
		call.Attach(&pieces{[][]byte{body[:7], body[7:]}, &f.released})
		call.Reply(&echoHeader{}, nil)
	}
	require.Zero(t, f.server.memory.used.Load())
	call := parked[calls]
	call.Attach(&heapPieces{pieces{[][]byte{body}, &f.released}})
	call.Reply(&echoHeader{}, nil)
	require.GreaterOrEqual(t, f.server.memory.used.Load(), int64(len(body)), "a body on the heap is counted")
	for range calls + 1 {
		require.True(t, bytes.Equal(body, r.ReadFrame().Body))
	}
	testkit.Eventually(t, func() bool { return f.released.Load() == calls+1 }, "the attachments are released")
}

// A client that does not read is disconnected, although a TLS close_notify would block behind the unread output.
func TestAPeerThatDoesNotReadTimesOutOverTLS(t *testing.T) {
	f := newFixture(t, nil)
	f.server.limits.sweep = 2 * time.Millisecond
	f.server.limits.writeTimeout = 100 * time.Millisecond
	f.server.limits.linger = 10 * time.Millisecond
	addr, _ := f.secure(certs.Permissive)
	for range 2 {
		nc, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		nc, err = withTLS().Handshake(t.Context(), nc)
		require.NoError(t, err)
		remotingtest.NewRaw(t, nc).WriteFrame(request(codeEcho, 1, "", make([]byte, 15<<20)))
	}
	testkit.Eventually(t, func() bool { return f.closings.Load() == 2 }, "both are disconnected")
}
