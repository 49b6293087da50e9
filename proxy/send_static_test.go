// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/model/queuemap"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
	"rocketd/rmqtest"
)

// makeStatic turns the only queue of the topic orders into logical queue 5 of 8.
func makeStatic(t *testing.T, srv *rmqtest.Server) (broker string) {
	broker = testparts.Of(srv).Broker.Name()
	req := remotingtest.Request(protocol.UpdateAndCreateStaticTopic, "topic=orders readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG", "")
	callBroker(t, srv, req, queuemap.Mapping{Topic: "orders", BrokerName: broker, TotalQueues: 8, HostedQueues: map[int32][]queuemap.Item{5: queuemap.Whole(broker, 0)}})
	return broker
}

// gRPC clients know only physical queues, and the Broker has no logical queue 0.
func TestGRPCClientsUseAStaticTopic(t *testing.T) {
	bothModes(t, func(t *testing.T, srv *rmqtest.Server, brokers *watched) {
		makeStatic(t, srv)
		c := dial(t, serve(t, srv, brokers), "client")
		defer c.listen("orders", "billing")()
		c.send("orders", "hello")
		messages := c.receive("orders", "billing")
		require.Len(t, messages, 1)
		require.Equal(t, "hello", string(messages[0].Body))
	})
}

func TestGRPCSendsReachEveryQueueOfAStaticTopic(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	req := remotingtest.Request(protocol.UpdateAndCreateStaticTopic, "topic=orders readQueueNums=2 writeQueueNums=2 perm=6 topicFilterType=SINGLE_TAG", "")
	callBroker(t, srv, req, queuemap.Mapping{Topic: "orders", BrokerName: "broker-a", TotalQueues: 4,
		HostedQueues: map[int32][]queuemap.Item{1: queuemap.Whole("broker-a", 0), 3: queuemap.Whole("broker-a", 1)}})
	c := dial(t, serve(t, srv, localBroker(srv)), "client")
	c.send("orders", "first")
	c.send("orders", "second")
	for _, queue := range []string{"1", "3"} {
		end, _ := dialRemoting(t, srv.BrokerAddr(), "", "").expect(protocol.Success, protocol.GetMaxOffset, "topic=orders queueId="+queue, "").Field("offset")
		require.Equal(t, "1", end, "logical queue %s", queue)
	}
}
