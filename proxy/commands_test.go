// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"testing"
	"testing/synctest"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
)

// silentStream is the Telemetry stream of a client that never responds.
type silentStream struct {
	v2.MessagingService_TelemetryServer
	sent chan struct{}
}

func (m *silentStream) Send(*v2.TelemetryCommand) error {
	m.sent <- struct{}{}
	return nil
}

type unlimitedBacklog struct{}

func (unlimitedBacklog) CheckOverload() error { return nil }
func (unlimitedBacklog) Add(int64)            {}

func TestCommandWithoutResponseTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewFakeClock()
		stream := &silentStream{sent: make(chan struct{}, 1)}
		c := &client{server: &Server{Clock: clock}, out: newOutbox(stream, unlimitedBacklog{})}
		failed := make(chan error, 1)
		go func() {
			_, err := c.Call(context.Background(), protocol.NewRequest(protocol.GetConsumerRunningInfo, &protocol.ConsumerRunningInfoHeader{JstackEnable: true}))
			failed <- err
		}()
		<-stream.sent
		synctest.Wait()
		clock.Advance(commandTimeout)
		require.ErrorIs(t, <-failed, context.DeadlineExceeded)
		require.Empty(t, c.pending.byNonce)
	})
}
