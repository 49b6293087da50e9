// SPDX-License-Identifier: Apache-2.0

package remoting

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

func TestADrainEndsTheCallsToItsPeer(t *testing.T) {
	f := startServer(t)
	r := f.raw()
	r.WriteFrame(request(codeGate, 1, "", nil))
	<-f.entered
	c := f.oneConn()
	c.drain()
	_, err := c.Call(t.Context(), request(codeEcho, 2, "", nil))
	f.gate <- struct{}{}
	require.ErrorIs(t, err, ErrClosed)
}

type closingRetainer struct{ net.Listener }

func (closingRetainer) Retains() bool      { return true }
func (closingRetainer) Retain(nc net.Conn) { _ = nc.Close() }

func TestAPeerThatDoesNotReadDoesNotDelayTheNextServer(t *testing.T) {
	peers := make(chan *conn, 1)
	f := newFixture(t, func(_ *fixture, c *ServerConfig) { c.DrainTimeoutMs, c.WriteTimeoutSeconds = 3_600_000, 3600 }).start()
	f.server.hooks.OnOpen = func(p Peer) { peers <- p.(*conn) }
	l, err := f.network.Listen("tcp", "127.0.0.1:10909")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	served := make(chan error, 1)
	go func() { served <- f.server.Serve(ctx, closingRetainer{l}) }()
	nc, err := f.network.Dial(t.Context(), "tcp", "127.0.0.1:10909")
	require.NoError(t, err)
	defer func() { _ = nc.Close() }()
	frame, err := protocol.Append(nil, request(codeEcho, 1, "", make([]byte, 2<<20)))
	require.NoError(t, err)
	_, err = nc.Write(frame)
	require.NoError(t, err)
	c := <-peers
	testkit.Eventually(t, func() bool { return c.writeSince.Load() != 0 }, "the response is being written")
	stop()
	testkit.Eventually(t, func() bool { return len(served) > 0 }, "the drain ends")
	require.NoError(t, <-served)
}

type recordingRetainer struct {
	closingRetainer
	retained *atomic.Int32
}

func (r recordingRetainer) Retain(nc net.Conn) {
	r.retained.Add(1)
	r.closingRetainer.Retain(nc)
}

func TestAConnectionIsRetainedIfItsFirstRequestIsOnItsWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, nil)
		l, err := f.network.Listen("tcp", "127.0.0.1:10909")
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		served, retained := make(chan error, 1), new(atomic.Int32)
		go func() { served <- f.server.Serve(ctx, recordingRetainer{closingRetainer{l}, retained}) }()
		var nc net.Conn
		for range 2 { // the first connection stays silent
			nc, err = f.network.Dial(t.Context(), "tcp", "127.0.0.1:10909")
			require.NoError(t, err)
		}
		synctest.Wait()
		stop()
		stopped := time.Now()
		time.Sleep(handshakeGrace / 2)
		frame, err := protocol.Append(nil, request(codeEcho, 1, "", nil))
		require.NoError(t, err)
		_, err = nc.Write(frame)
		require.NoError(t, err)
		_, err = io.ReadAll(nc)
		require.NoError(t, err)
		require.NoError(t, <-served)
		require.EqualValues(t, 1, retained.Load())
		require.Equal(t, handshakeGrace, time.Since(stopped))
	})
}
