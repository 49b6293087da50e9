// SPDX-License-Identifier: Apache-2.0

package switchover

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

const (
	testAddr = "10.0.0.1:10911"
	echo     = 1 // responds with the server's name and the body
	deferred = 2 // the first server leaves it to the next
)

type portFixture struct {
	t       *testing.T
	network remotingtest.Network
	ports   *Ports
	config  remoting.ServerConfig
	replay  []protocol.Command // of every connection
}

func newPortFixture(t *testing.T) *portFixture {
	f := &portFixture{t: t, config: remoting.DefaultServerConfig()}
	f.config.MaxConnections = 1
	f.config.ApplyConnLimits()
	f.ports = NewPorts(f.network.Listen, clockwork.NewRealClock(), zerolog.Nop())
	t.Cleanup(f.ports.Close)
	return f
}

// serve starts a server. stop says whether another one follows.
func (f *portFixture) serve(name string) (stop func(restarts bool)) {
	draining := make(chan struct{})
	mux, lane := remoting.NewMux(zerolog.Nop()), remoting.NewLane("test", 0, false)
	respond := func(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
		if c.Request().Code == deferred && name == "first" {
			<-draining
			return nil, requeue(c)
		}
		c.SetBody(append([]byte(name+" "), c.Request().Body...))
		return nil, nil
	}
	remoting.Handle(mux, echo, lane, respond)
	remoting.Handle(mux, deferred, lane, respond)
	var follows bool
	l, err := f.ports.Listen(testAddr, func() bool { return follows })
	require.NoError(f.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		hooks := remoting.Hooks{OnDrain: func() { close(draining) }, OnRetain: func(remoting.Peer) []protocol.Command { return f.replay }}
		ended <- remoting.NewServer(f.config, mux, zerolog.Nop(), hooks).Serve(ctx, l)
	}()
	return func(restarts bool) {
		follows = restarts
		cancel()
		require.NoError(f.t, <-ended)
	}
}

func (f *portFixture) dial() net.Conn {
	nc, err := f.network.Dial(f.t.Context(), "tcp", testAddr)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = nc.Close() })
	return nc
}

func (f *portFixture) frame(code int32, body string) []byte {
	b, err := protocol.Append(nil, &protocol.Command{Code: code, Body: []byte(body)})
	require.NoError(f.t, err)
	return b
}

func (f *portFixture) write(nc net.Conn, b ...[]byte) {
	_, err := nc.Write(slices.Concat(b...))
	require.NoError(f.t, err)
	synctest.Wait()
}

// read returns the body of the next response, or "" at the end of the connection.
func (f *portFixture) read(nc net.Conn) string {
	var size uint32
	if binary.Read(nc, binary.BigEndian, &size) != nil {
		return ""
	}
	frame, resp := make([]byte, size), new(protocol.Command)
	_, err := io.ReadFull(nc, frame)
	require.NoError(f.t, err)
	require.NoError(f.t, protocol.Decode(frame, resp))
	return string(resp.Body)
}

func TestEachRequestIsServedOnceAcrossARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPortFixture(t)
		stop := f.serve("first")
		nc, split := f.dial(), f.frame(echo, "split")
		f.write(nc, f.frame(echo, "early"), f.frame(deferred, "deferred"), split[:7])
		require.Equal(t, "first early", f.read(nc))
		stop(true)
		f.write(nc, split[7:9])
		stop = f.serve("second")
		require.Equal(t, "second deferred", f.read(nc))
		stop(true)
		f.write(nc, split[9:])
		stop = f.serve("third")
		require.Equal(t, "third split", f.read(nc))
		require.Empty(t, f.read(f.dial()), "the connection still counts towards serverMaxConnections")
		stop(false)
		require.Empty(t, f.read(nc))
	})
}

func TestASlowRestartClosesThePort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPortFixture(t)
		f.replay = []protocol.Command{{Code: protocol.HeartBeat, Body: []byte(`{"producerDataSet":[{"groupName":"g"}],"consumerDataSet":[]}`)}}
		stop := f.serve("first")
		nc := f.dial()
		f.write(nc, f.frame(deferred, "dropped"))
		stop(true)
		began := time.Now()
		require.Empty(t, f.read(nc))
		require.Equal(t, maxRestart, time.Since(began))
		_, err := f.network.Dial(t.Context(), "tcp", testAddr)
		require.ErrorContains(t, err, "refused")

		defer f.serve("second")(false)
		nc = f.dial()
		f.write(nc, f.frame(echo, "again"))
		require.Equal(t, "second again", f.read(nc), "the closed connection has released its slot")
		require.NoError(t, nc.Close())
	})
}

func TestAConsumerStaysConnectedDuringASlowRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPortFixture(t)
		f.replay = []protocol.Command{{Code: protocol.HeartBeat, Body: []byte(`{"consumerDataSet":[{"groupName":"g"}]}`)}}
		stop := f.serve("first")
		nc := f.dial()
		f.write(nc, f.frame(deferred, "pull"))
		stop(true)
		time.Sleep(maxConsumerWait - time.Second)
		_, err := f.network.Dial(t.Context(), "tcp", testAddr)
		require.ErrorContains(t, err, "refused")
		stop = f.serve("second")
		require.Equal(t, "second pull", f.read(nc))

		stop(true)
		began := time.Now()
		require.Empty(t, f.read(nc))
		require.Equal(t, maxConsumerWait, time.Since(began))
	})
}
