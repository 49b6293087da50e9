// SPDX-License-Identifier: Apache-2.0

package ha

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/store"
)

type emptyLog struct{ Copy }

func (emptyLog) DropHalf() error    { return nil }
func (emptyLog) Marks() store.Marks { return store.Marks{} }

// A master that needs its slave cannot acknowledge sends, so the slave must reconnect soon after a partition heals.
func TestASlaveTriesEachSecond(t *testing.T) {
	for name, greeting := range map[string]*Greeting{"any master": nil, "an elected one": {Epoch: 1, Broker: 2, Log: 3}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				defer stop()
				last, longest := time.Now(), time.Duration(0)
				s := NewSlave(SlaveDeps{
					Log: emptyLog{}, Settings: func() *Settings { return new(DefaultSettings()) }, Clock: clockwork.NewRealClock(), Logger: zerolog.Nop(),
					Master: func() string { return "master:10912" }, Begin: func(context.Context) (int64, error) { return 0, nil }, Greeting: greeting,
					Dial: func(context.Context, string, string) (net.Conn, error) {
						longest, last = max(longest, time.Since(last)), time.Now()
						return nil, errors.New("network partition")
					},
				})
				require.NoError(t, s.Run(ctx))
				require.Equal(t, time.Second, longest)
				require.GreaterOrEqual(t, last.Sub(time.Now().Add(-time.Minute)), 59*time.Second)
			})
		})
	}
}

// A firewall that drops packets to the HA port is reported within seconds, and the slave keeps retrying.
func TestAConnectTimeoutIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var logs strings.Builder
		last, longest := time.Now(), time.Duration(0)
		s := NewSlave(SlaveDeps{
			Log: emptyLog{}, Settings: func() *Settings { return new(DefaultSettings()) }, Clock: clockwork.NewRealClock(), Logger: zerolog.New(&logs),
			Master: func() string { return "master:10912" }, Begin: func(context.Context) (int64, error) { return 0, nil },
			Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
				longest, last = max(longest, time.Since(last)), time.Now()
				<-ctx.Done()
				return nil, ctx.Err()
			},
		})
		require.NoError(t, s.Run(ctx))
		require.Equal(t, dialTimeout+maxBackoff, longest)
		require.Equal(t, 1, strings.Count(logs.String(), "connecting to master:10912 timed out after 3s, perhaps because of a firewall"), logs.String())
		require.Contains(t, s.LastError(), "connecting to master:10912 timed out")
		s.logFailure("master:10912", errors.New(strings.Repeat("x", 2*maxErrorBytes)))
		require.Len(t, s.LastError(), maxErrorBytes)
	})
}

// After a partition TCP retransmits with a long backoff, which an elected master cannot wait for.
func TestAnIdleConnectionIsClosed(t *testing.T) {
	for idleTimeout, greeting := range map[time.Duration]*Greeting{20 * time.Second: nil, 6 * time.Second: {Epoch: 1, Broker: 2, Log: 3}} {
		t.Run(idleTimeout.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithCancel(t.Context())
				var dials []time.Time
				s := NewSlave(SlaveDeps{
					Log: emptyLog{}, Settings: func() *Settings { return new(DefaultSettings()) }, Clock: clockwork.NewRealClock(), Logger: zerolog.Nop(),
					Master: func() string { return "master:10912" }, Begin: func(context.Context) (int64, error) { return 0, nil }, Greeting: greeting,
					Dial: func(context.Context, string, string) (net.Conn, error) {
						if dials = append(dials, time.Now()); len(dials) == 2 {
							stop()
							return nil, errors.New("the test ends")
						}
						here, there := net.Pipe()
						go func() {
							_, _ = there.Write(make([]byte, headBytes)) // a heartbeat
							_, _ = io.Copy(io.Discard, there)
						}()
						return here, nil
					},
				})
				require.NoError(t, s.Run(ctx))
				require.InDelta(t, idleTimeout.Seconds(), dials[1].Sub(dials[0]).Seconds(), 1.1)
			})
		})
	}
}
