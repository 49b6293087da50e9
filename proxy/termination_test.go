// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// watched counts the POP requests in progress, and those that were canceled while in progress.
type watched struct {
	proxy.Brokers
	pops, canceled atomic.Int32
}

func (b *watched) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if cmd.Code == protocol.PopMessage {
		b.pops.Add(1)
		defer b.pops.Add(-1)
		defer context.AfterFunc(ctx, func() { b.canceled.Add(1) })()
	}
	return b.Brokers.Handle(ctx, broker, who, cmd)
}

func clusterOf(srv *rmqtest.Server) proxy.Brokers {
	names := []string{srv.NamesrvAddr()}
	return newCluster(func() []string { return names }, testparts.Of(srv).Log)
}

// bothModes runs a test against a Proxy in local mode and in cluster mode.
func bothModes(t *testing.T, test func(t *testing.T, srv *rmqtest.Server, brokers *watched)) {
	t.Parallel()
	for name, brokers := range map[string]func(*rmqtest.Server) proxy.Brokers{"broker": localBroker, "mqproxy": clusterOf} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				srv := startServers(t, rmqtest.StoppedClock())
				srv.CreateTopic("orders", 1)
				test(t, srv, &watched{Brokers: brokers(srv)})
			})
		})
	}
}

func (r *rawClient) terminate() {
	r.t.Helper()
	response, err := r.NotifyClientTermination(r.ctx(), &v2.NotifyClientTerminationRequest{})
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, response.Status.Code, response.Status.Message)
}

func (r *rawClient) heartbeat() {
	r.t.Helper()
	response, err := r.Heartbeat(r.ctx(), &v2.HeartbeatRequest{ClientType: v2.ClientType_PUSH_CONSUMER})
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, response.Status.Code, response.Status.Message)
}

// Java's client 5.0.7 terminates with open receive calls, and ignores what they return.
func TestATerminatedConsumerGetsNoMessages(t *testing.T) {
	bothModes(t, func(t *testing.T, srv *rmqtest.Server, brokers *watched) {
		endpoint := serve(t, srv, brokers)
		stopped, next := dial(t, endpoint, "stopped"), dial(t, endpoint, "next")
		defer stopped.listen("orders", "billing")()
		open := stopped.poll(stopped.ctx(), "orders", "billing")
		srv.WaitFor("the open receive call", func() bool { return brokers.pops.Load() == 1 })
		stopped.terminate()
		srv.WaitFor("the end of its pop", func() bool { return brokers.pops.Load() == 0 })
		require.Empty(t, stopped.all(open))
		require.Empty(t, stopped.receive("orders", "billing"), "a call that arrives after the termination")

		next.send("orders", "a book")
		got := next.receive("orders", "billing")
		require.Len(t, got, 1)
		require.EqualValues(t, 1, got[0].SystemProperties.GetDeliveryAttempt())

		defer stopped.listen("orders", "billing")()
		next.send("orders", "a pen")
		require.Len(t, stopped.receive("orders", "billing"), 1, "new settings restart the client")
	})
}

// The Go client 5.1.3 stops its heartbeats, sends no termination, and leaves its stream open.
func TestRenewalNeedsHeartbeats(t *testing.T) {
	bothModes(t, func(t *testing.T, srv *rmqtest.Server, brokers *watched) {
		endpoint := serve(t, srv, brokers)
		stopped, busy := dial(t, endpoint, "stopped"), dial(t, endpoint, "busy")
		busy.send("orders", "a book")
		defer stopped.listen("orders", "billing")()
		defer busy.listen("orders", "shipping")()
		require.Len(t, stopped.receive("orders", "billing"), 1)
		require.Len(t, busy.receive("orders", "shipping"), 1)
		for _, records := range []int{4, 4, 1} { // both are renewed twice, then one is returned
			before := len(srv.Messages("rmq_sys_wheel_timer"))
			busy.heartbeat()
			advance(srv, 55*time.Second)
			srv.WaitFor("new invisible times", func() bool { return len(srv.Messages("rmq_sys_wheel_timer")) >= before+records })
		}
		advance(srv, 5*time.Second)
		require.Len(t, srv.Messages("%RETRY%billing_orders"), 1)
		require.Empty(t, srv.Messages("%RETRY%shipping_orders"))
	})
}
