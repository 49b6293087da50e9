// SPDX-License-Identifier: Apache-2.0

package switchover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/remoting"
)

func TestASlowHandoverReleasesRequestsEarlyOnlyIfTheMasterCanServeThem(t *testing.T) {
	for writable, want := range map[bool]time.Duration{true: MaxHold / 4, false: MaxHold} {
		synctest.Test(t, func(t *testing.T) {
			g := New(Deps{
				Clock: clockwork.NewRealClock(), IsMaster: true,
				Writable: func() bool { return writable }, InProgress: func() int { return 0 }, WakePolls: func() {},
			})
			mux := remoting.NewMux(zerolog.Nop())
			hold := func(ctx context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
				return nil, g.hold(ctx, c)
			}
			remoting.Handle(mux, protocol.SendMessage, remoting.NewLane("send", 1, false), hold)

			arrival := time.Now().Add(MaxHold * 3 / 4)
			g.Pause(t.Context())
			time.Sleep(time.Until(arrival))
			_, err := mux.Handle(t.Context(), nil, protocol.NewRequest[protocol.Empty](protocol.SendMessage, nil))
			require.NoError(t, err)
			require.Equal(t, want, time.Since(arrival))
		})
	}
}
