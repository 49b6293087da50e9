// SPDX-License-Identifier: Apache-2.0

package transaction

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/clients"
	"rocketd/protocol"
	"rocketd/remoting"
)

// pausedProxy responds to no request until it is resumed.
type pausedProxy struct {
	remoting.Peer
	resumed bool
}

func (*pausedProxy) ID() uint64 { return 1 }

func (p *pausedProxy) Call(ctx context.Context, _ *protocol.Command) (*protocol.Command, error) {
	if p.resumed {
		return &protocol.Command{}, nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestAStalledProxyDelaysOnlyOneCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, proxy, start := NewCheckSender(CheckSenderDeps{Clock: clockwork.NewRealClock()}), &pausedProxy{}, time.Now()
		member := clients.Client{Peer: proxy, Proxied: true}
		for range 100 {
			require.False(t, s.deliver(t.Context(), member, &protocol.Command{}))
		}
		require.Equal(t, confirmTimeout, time.Since(start))
		proxy.resumed = true
		time.Sleep(stalledFor + time.Second) // virtual time
		require.True(t, s.deliver(t.Context(), member, &protocol.Command{}))
	})
}

func TestASlaveConfirmsTheChecksOfAWhitelistedProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, member := NewCheckSender(CheckSenderDeps{Clock: clockwork.NewRealClock()}), clients.Client{Peer: &pausedProxy{}, Relayed: true}
		require.False(t, s.deliver(t.Context(), member, &protocol.Command{}))
	})
}
