// SPDX-License-Identifier: Apache-2.0

package ha

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
)

const (
	anonymousHandshake = "00000001 0000 0001 ffffffffffffffff"
	handshakeAt2       = "00000001 0000000c 0000000000000002 00000001  00000001 0000000000000000"
	handshakeAt6       = "00000001 0000000c 0000000000000006 00000001  00000001 0000000000000000"
)

// javaFollower is a slave with the commit log "aa" that is connected to a Java master, which the test plays over TCP.
type javaFollower struct {
	*Slave
	t        *testing.T
	log      *slaveLog
	clock    *clockwork.FakeClock
	listener net.Listener
	master   javaPeer
	stop     context.CancelFunc
	stopped  chan error
}

func followJava(t *testing.T, replaced bool) *javaFollower {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	f := &javaFollower{t: t, log: &slaveLog{memoryLog{bytes: []byte("aa")}}, clock: clockwork.NewFakeClock(), listener: listener, stopped: make(chan error, 1)}
	f.Slave = NewSlave(SlaveDeps{
		Log: f.log, Settings: func() *Settings { return new(DefaultSettings()) }, Clock: f.clock, Logger: zerolog.Nop(),
		Master: listener.Addr().String, Begin: func(context.Context) (int64, error) { return 0, nil },
		Dial: func(_ context.Context, network, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(t.Context(), network, addr) // the deadline of the caller's context is in fake time
		},
		AutoSwitch: &AutoSwitchSlave{
			BrokerID: 2, Accept: func(context.Context, []Epoch) error { return nil }, OnChunk: func(Epoch, int64) {},
			Replaced: func() bool { return replaced },
		},
	})
	ctx, stop := context.WithCancel(t.Context())
	f.stop = stop
	go func() { f.stopped <- f.Run(ctx) }()
	f.master = f.acceptConn()
	f.master.expect("00000001 0000 0000 0000000000000002")
	f.master.send(handshakeAt2)
	f.master.expect("00000002 0000000000000002")
	return f
}

func (f *javaFollower) acceptConn() javaPeer {
	conn, err := f.listener.Accept()
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = conn.Close() })
	return javaPeer{f.t, conn}
}

// expectLast requires that the slave sends these bytes and nothing more.
func (p javaPeer) expectLast(digits string) {
	p.t.Helper()
	got, err := io.ReadAll(p.conn)
	require.NoError(p.t, err)
	require.Equal(p.t, frame(p.t, digits), got)
}

func TestASlaveStaysInTheSyncStateSetOfAReplacedJavaMaster(t *testing.T) {
	for name, finish := range map[string]func(f *javaFollower){
		"the master closes": func(f *javaFollower) { require.NoError(f.t, f.master.conn.Close()) },
		"the master hangs":  func(f *javaFollower) { f.clock.Advance(replacedTimeout) },
	} {
		t.Run(name, func(t *testing.T) {
			f := followJava(t, true)
			f.stop()
			f.master.expectLast(anonymousHandshake)
			f.master.send("00000002 00000002 0000000000000002 00000001 0000000000000000 0000000000000002 6262")
			require.Empty(t, f.stopped, "the slave waits until the master has read the handshake")
			finish(f)
			require.NoError(t, <-f.stopped)
			require.Equal(t, "aa", string(f.log.bytes))
		})
	}
}

func TestAStoppingSlaveLeavesTheSyncStateSetOfAJavaMaster(t *testing.T) {
	f := followJava(t, false)
	f.stop()
	f.master.expectLast("")
	require.NoError(t, <-f.stopped)
}

func TestASilentJavaMasterHardlyDelaysAFailover(t *testing.T) {
	f := followJava(t, true)
	f.clock.Advance(9 * time.Second)
	f.stop()
	f.master.expectLast(anonymousHandshake)
	f.clock.Advance(silentTimeout)
	require.NoError(t, <-f.stopped)

	copied := make(chan error, 1)
	go func() { copied <- f.CopyTail(t.Context(), nil) }()
	f.acceptConn().expect(anonymousHandshake)
	f.clock.Advance(silentTimeout)
	require.ErrorIs(t, <-copied, ErrAway)
}

func TestAKilledJavaMasterDoesNotDelayAFailover(t *testing.T) {
	f := followJava(t, true)
	require.NoError(t, errors.Join(f.listener.Close(), f.master.conn.Close()))
	f.stop()
	require.NoError(t, <-f.stopped)
	require.ErrorIs(t, f.CopyTail(t.Context(), nil), ErrAway)
}

func TestCopyingTheTailOfAReplacedJavaMaster(t *testing.T) {
	const (
		report = "00000002 0000000000000002"
		first  = "00000002 00000002 0000000000000002 00000001 0000000000000000 0000000000000002 6262"
		second = "00000002 00000002 0000000000000004 00000001 0000000000000000 0000000000000002 6363"
	)
	diverged := errors.New("diverged")
	for name, c := range map[string]struct {
		script            func(f *javaFollower, master javaPeer)
		rejected, wantErr error
		wantLog           string
	}{
		"nothing is missing": {rejected: diverged, wantLog: "aa", script: func(_ *javaFollower, master javaPeer) {
			master.send(handshakeAt2)
			master.expectLast("")
		}},
		"two chunks": {wantLog: "aabbcc", script: func(_ *javaFollower, master javaPeer) {
			master.send(handshakeAt6)
			master.expect(report)
			master.send(first)
			master.send(second)
		}},
		"the demotion closes the connection": {wantLog: "aabbcc", script: func(f *javaFollower, master javaPeer) {
			require.NoError(f.t, master.conn.Close())
			require.NoError(f.t, f.clock.BlockUntilContext(f.t.Context(), 2)) // the backoff and the timeout
			f.clock.Advance(electedBackoff)
			master = f.acceptConn()
			master.expect(anonymousHandshake)
			master.send(handshakeAt6)
			master.expect(report)
			master.send(first + second)
		}},
		"another history": {rejected: diverged, wantErr: diverged, wantLog: "aa", script: func(_ *javaFollower, master javaPeer) {
			master.send(handshakeAt6)
			master.expectLast("")
		}},
		"the master hangs": {wantErr: ErrAway, wantLog: "aa", script: func(f *javaFollower, master javaPeer) {
			master.send(handshakeAt6)
			master.expect(report)
			f.clock.Advance(replacedTimeout)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := followJava(t, true)
			require.NoError(t, f.master.conn.Close())
			f.stop()
			require.NoError(t, <-f.stopped)
			f.clock = clockwork.NewFakeClockAt(f.clock.Now()) // without the timers that Run has left
			f.Clock = f.clock

			copied := make(chan error, 1)
			go func() { copied <- f.CopyTail(t.Context(), func(context.Context, []Epoch) error { return c.rejected }) }()
			master := f.acceptConn()
			master.expect(anonymousHandshake)
			c.script(f, master)
			require.ErrorIs(t, <-copied, c.wantErr)
			require.Equal(t, c.wantLog, string(f.log.bytes))
		})
	}
}
