// SPDX-License-Identifier: Apache-2.0

// Tests of NameServers and Brokers that do not respond.

package proxy_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit/bubble"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

// findsRoute reports whether a route is returned within the 3 s that clients wait for one.
func (r *rawClient) findsRoute(topic string) bool {
	ctx, cancel := context.WithTimeout(r.ctx(), 3*time.Second)
	defer cancel()
	route, _ := r.QueryRoute(ctx, &v2.QueryRouteRequest{Topic: resource(topic)})
	return len(route.GetMessageQueues()) > 0
}

func TestCachedRoutesAreUsedWithoutNameServers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		var unreachable atomic.Bool
		var missed atomic.Int32
		addr := srv.NamesrvAddr()
		r := dial(t, serve(t, srv, newCluster(func() []string {
			if unreachable.Load() {
				missed.Add(1)
				return nil
			}
			return []string{addr}
		}, testparts.Of(srv).Log)), "producer")
		r.send("orders", "a book")
		unreachable.Store(true)
		srv.WaitFor("queries for the topic route and the cluster info", func() bool {
			queried := missed.Load() >= 2
			r.send("orders", "a pen")
			return queried
		})
	})
}

func TestStalledNameServerIsSkipped(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		hangs, err := bubble.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { _ = hangs.Close() })
		names := []string{hangs.Addr().String(), srv.NamesrvAddr()}
		r := dial(t, serve(t, srv, newCluster(func() []string { return names }, testparts.Of(srv).Log)), "producer")
		srv.WaitFor("the route", func() bool { return r.findsRoute("orders") })
	})
}

func TestLocalRoutesAreServedWhileNameServersStall(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.GetRouteInfoByTopic), Drop: true})
		r, topic := dial(t, serveLocal(t, srv), "producer"), "orders"
		srv.WaitFor("a route in response to the first query", func() bool {
			topic += "s"
			srv.CreateTopic(topic, 1)
			return r.findsRoute(topic)
		})
	})
}

// Falling back to the default group configuration would deliver an ordered group's messages out of order.
func TestFailedMetadataQueryDoesNotFallBackToDefaults(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	makeOrderedGroup(t, srv, "billing")
	srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.GetSubscriptionGroupConfig), Refuse: int(protocol.SystemBusy)})
	r := dial(t, serveCluster(t, srv), "consumer")
	r.send("orders", "a book")
	resp, err := r.poll(r.ctx(), "orders", "billing").Recv()
	require.NoError(t, err)
	require.Equal(t, v2.Code_TOO_MANY_REQUESTS, resp.GetStatus().GetCode())
	require.Zero(t, srv.InFlight("billing"))

	srv.CreateTopic("payments", 1) // without its attributes, clients would reject all message types but NORMAL
	srv.Inject(rmqtest.Fault{On: rmqtest.Request(protocol.GetTopicConfig), Refuse: int(protocol.SystemBusy)})
	require.False(t, r.findsRoute("payments"))
}

// firstHangs simulates two Brokers, of which the first does not respond until free is closed.
type firstHangs struct {
	twoBrokers
	free chan struct{}
}

func (b firstHangs) Homes(ctx context.Context, topics []string) []string {
	return append([]string{deadBroker}, b.Brokers.Homes(ctx, topics)...)
}

func (b firstHangs) Handle(ctx context.Context, broker string, who remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	if broker == deadBroker {
		<-b.free
	}
	return b.twoBrokers.Handle(ctx, broker, who, cmd)
}

func TestStalledBrokerDoesNotBlockHeartbeats(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		brokers := firstHangs{twoBrokers{localBroker(srv)}, make(chan struct{})}
		defer close(brokers.free)
		defer dial(t, serve(t, srv, brokers), "consumer").listen("orders", "billing")()
		require.Equal(t, 1, srv.Clients("billing"))
	})
}
