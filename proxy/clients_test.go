// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"io"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/proxy/internal/transport"
	"rocketd/remoting"
)

type noBrokers struct{ Brokers }

func (noBrokers) Homes(context.Context, []string) []string { return nil }
func (noBrokers) PeerClosed(remoting.Peer)                 {}

// shortStream is a Telemetry stream that the client closes immediately.
type shortStream struct {
	v2.MessagingService_TelemetryServer
	ctx  context.Context
	open func()
}

func (b shortStream) Context() context.Context { return b.ctx }

func (b shortStream) Recv() (*v2.TelemetryCommand, error) {
	b.open()
	return nil, io.EOF
}

func TestClientsWithoutStreamAreLimited(t *testing.T) {
	t.Parallel()
	s, err := New(DefaultConfig(), Deps{Brokers: noBrokers{}, Clock: clockwork.NewFakeClock()})
	require.NoError(t, err)
	defer s.stop()
	as := func(id string) context.Context {
		return context.WithValue(t.Context(), callerKey{}, &caller{id: id, conn: new(transport.Conn)})
	}
	for i := range maxClients - 1 {
		s.register(s.client(as(strconv.Itoa(i))))
	}
	s.producerClient(as("last"), "orders")
	s.producerClient(as("producer"), "orders")
	s.consumerClient(as("consumer"), s.client(as("consumer")), consumerData("billing", true, false), &protocol.SubscriptionData{Topic: "orders"})
	require.Equal(t, maxClients, len(s.clients.all()))

	s.producerClient(as("last"), "notes")
	require.Equal(t, []string{"orders", "notes"}, s.client(as("last")).topics, "a registered client is still updated")
	require.NoError(t, s.Telemetry(shortStream{ctx: as("listener"), open: func() { require.Equal(t, maxClients+1, len(s.clients.all())) }}))
	require.Equal(t, maxClients, len(s.clients.all()))
}

// callAfterCheck is a clock on which a client makes a call right after the Proxy has first found it idle.
type callAfterCheck struct {
	clockwork.Clock
	client *client
	called bool
}

// Since is called with client.mu locked.
func (c *callAfterCheck) Since(t time.Time) time.Duration {
	elapsed := c.Clock.Since(t)
	if elapsed >= clientIdleTimeout && !c.called {
		c.client.lastCall, c.called = c.Now(), true
	}
	return elapsed
}

// returnCounter counts the requests that change an invisible time, and fails them.
type returnCounter struct {
	noBrokers
	returns atomic.Int32
}

func (b *returnCounter) Handle(_ context.Context, _ string, _ remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	if req.Code == protocol.ChangeMessageInvisibleTime {
		b.returns.Add(1)
	}
	return nil, remoting.ErrClosed
}

func TestClientThatReturnsDuringItsExpiryKeepsItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, brokers := &callAfterCheck{Clock: clockwork.NewRealClock()}, new(returnCounter)
		s, err := New(DefaultConfig(), Deps{Brokers: brokers, Clock: clock})
		require.NoError(t, err)
		clock.client = s.register(s.client(t.Context()))
		popped := protocol.PopReceipt{PopTimeMs: clock.Now().UnixMilli(), InvisibleMs: time.Hour.Milliseconds()}
		clock.client.hold("handle", &heldMessage{topic: "orders", group: "billing", current: receipt{PopReceipt: popped}})
		go func() { _ = s.renewLoop(t.Context()) }()

		time.Sleep(clientIdleTimeout)
		synctest.Wait()
		require.True(t, clock.called)
		require.Zero(t, brokers.returns.Load(), "the message is not given back")
		require.Equal(t, 1, s.clients.count())

		time.Sleep(clientIdleTimeout)
		synctest.Wait()
		require.NotZero(t, brokers.returns.Load(), "without a further call, the client expires")
		require.Zero(t, s.clients.count())
	})
}

func TestClientVersionsAreComparedNumerically(t *testing.T) {
	for version, want := range map[string]bool{
		"5.0.8": true, "5.0.8-SNAPSHOT": true, "5.0.10": true, "5.1.0.0": true, "10.0.0": true,
		"5.0.7": false, "5.0.1-rc1": false, "unknown": false, "": false,
	} {
		who := &caller{version: version}
		require.Equal(t, want, who.versionAtLeast("5.0.8"), version)
	}
}
