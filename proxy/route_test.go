// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
)

// route returns the queues of a topic for a client that is configured with these hosts.
func (r *rawClient) route(topic string, hosts ...string) []*v2.MessageQueue {
	r.t.Helper()
	requested := &v2.Endpoints{Scheme: v2.AddressScheme_IPv4}
	for _, host := range hosts {
		requested.Addresses = append(requested.Addresses, &v2.Address{Host: host, Port: 8081})
	}
	response, err := r.QueryRoute(r.ctx(), &v2.QueryRouteRequest{Topic: resource(topic), Endpoints: requested})
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, response.Status.Code, response.Status.Message)
	return response.MessageQueues
}

// withSlaves simulates a master with two slaves on other hosts.
type withSlaves struct{ proxy.Brokers }

func (b withSlaves) Route(ctx context.Context, topic string, client netip.Addr) ([]proxy.Place, error) {
	route, err := b.Brokers.Route(ctx, topic, client)
	route[0].Hosts = []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
	return route, err
}

func TestARouteListsOnlySlavesThatTheClientHasNamed(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	r := dial(t, serve(t, srv, withSlaves{localBroker(srv)}), "producer")
	hosts := func(requested ...string) (all []string) {
		for _, a := range r.route("orders", requested...)[0].Broker.Endpoints.Addresses {
			all = append(all, a.Host)
		}
		return all
	}
	require.Equal(t, []string{"127.0.0.1"}, hosts("127.0.0.1"))
	require.Equal(t, []string{"127.0.0.1"}, hosts("127.0.0.2"))
	require.Equal(t, []string{"127.0.0.1", "127.0.0.3"}, hosts("127.0.0.3", "127.0.0.1"))
}

func TestTheRouteOfAClosedTopicHasQueues(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	r := dial(t, serveLocal(t, srv), "client")
	permit := func(perm int32) (all []v2.Permission) {
		response, err := testparts.Of(srv).Broker.Handle(t.Context(), nil, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
			Topic: "orders", DefaultTopic: "TBW102", ReadQueueNums: 2, WriteQueueNums: 3, Perm: perm, TopicFilterType: protocol.SingleTag,
		}))
		require.NoError(t, err)
		require.Equal(t, protocol.Success, response.Code, response.Remark)
		for _, q := range r.route("orders") {
			all = append(all, q.Permission)
		}
		return all
	}
	require.Equal(t, slices.Repeat([]v2.Permission{v2.Permission_NONE}, 3), permit(0))
	response, err := r.SendMessage(r.ctx(), oneMessage("orders", "a book"))
	require.NoError(t, err)
	require.Equal(t, v2.Code_FORBIDDEN, response.Status.Code)

	open := []v2.Permission{v2.Permission_READ_WRITE, v2.Permission_READ_WRITE, v2.Permission_WRITE}
	srv.WaitFor("the open topic", func() bool { return slices.Equal(open, permit(protocol.PermRead|protocol.PermWrite)) })
	r.send("orders", "a book")
}

// The Node.js producer uses only the queues with the ID 0.
func TestQueueZeroStaysWritableWithFewerWriteQueues(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		mustHandle(t, srv, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
			Topic: "orders", DefaultTopic: "TBW102", ReadQueueNums: 3, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite,
			TopicFilterType: protocol.SingleTag,
		}))
		byID := map[int32]v2.Permission{}
		for _, q := range dial(t, serveLocal(t, srv), "producer").route("orders") {
			byID[q.Id] = q.Permission
		}
		require.Equal(t, map[int32]v2.Permission{0: v2.Permission_READ_WRITE, 1: v2.Permission_READ, 2: v2.Permission_READ}, byID)
	})
}

func TestAProducerOfTwoTopicsUsesAllQueues(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	topics := []string{"orders", "payments"}
	for _, topic := range topics {
		srv.CreateTopic(topic, 4)
	}
	r := dial(t, serveLocal(t, srv), "producer")
	for i := range 8 {
		r.send(topics[i%2], "a book")
	}
	for _, topic := range topics {
		var queues []int
		for _, m := range srv.Messages(topic) {
			queues = append(queues, m.Queue)
		}
		require.ElementsMatch(t, []int{0, 1, 2, 3}, queues, topic)
	}
}

func TestAShortAwaitDurationIsRejectedWithTheLimit(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	r := dial(t, serveLocal(t, srv), "consumer")
	ctx, cancel := context.WithTimeout(r.ctx(), 4*time.Second)
	defer cancel()
	response, err := r.poll(ctx, "orders", "billing").Recv()
	require.NoError(t, err)
	require.Equal(t, v2.Code_ILLEGAL_POLLING_TIME, response.GetStatus().GetCode())
	require.Contains(t, response.GetStatus().GetMessage(), "at least 5s (grpcClientConsumerMinLongPollingTimeoutMillis)")
}
