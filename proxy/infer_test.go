// SPDX-License-Identifier: Apache-2.0

// Tests of clients that have sent no settings, as the Go client does for minutes after a server restart.

package proxy_test

import (
	"slices"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/rmqtest"
)

func adminQuery[T any](t *testing.T, srv *rmqtest.Server, req *protocol.Command) *T {
	t.Helper()
	resp, err := testparts.Of(srv).Broker.Handle(t.Context(), nil, req)
	require.NoError(t, err)
	result := new(T)
	if resp.Code == protocol.Success {
		require.NoError(t, fastjson.Unmarshal(resp.Body, result))
	}
	return result
}

func TestToolsSeeClientsWithoutSettings(t *testing.T) {
	t.Parallel()
	for name, serve := range map[string]func(t *testing.T, srv *rmqtest.Server) (endpoint string){
		"Broker": serveLocal, "mqproxy": serveCluster,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := startServers(t)
			srv.CreateTopic("orders", 1)
			seeClientsWithoutSettings(t, srv, serve(t, srv))
		})
	}
}

func seeClientsWithoutSettings(t *testing.T, srv *rmqtest.Server, endpoint string) {
	consumer, producer := dial(t, endpoint, "consumer"), dial(t, endpoint, "producer")
	resp, err := producer.Heartbeat(producer.ctx(), &v2.HeartbeatRequest{ClientType: v2.ClientType_PRODUCER})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, resp.Status.Code, "the Go client avoids a server that rejects this")
	producer.send("orders", "a book")
	require.Len(t, consumer.receive("orders", "billing"), 1)

	srv.WaitFor("the consumer", func() bool {
		group := adminQuery[protocol.ConsumerConnection](t, srv, protocol.NewRequest(protocol.GetConsumerConnectionList, &protocol.ConsumerConnectionHeader{ConsumerGroup: "billing"}))
		return len(group.ConnectionSet) == 1 && group.ConnectionSet[0].ClientID == "consumer" && group.SubscriptionTable["orders"].SubString == "*"
	})
	srv.WaitFor("the producer", func() bool {
		group := adminQuery[protocol.ProducerConnection](t, srv, protocol.NewRequest(protocol.GetProducerConnectionList, &protocol.ProducerConnectionHeader{ProducerGroup: "orders"}))
		return slices.ContainsFunc(group.ConnectionSet, func(c protocol.Connection) bool { return c.ClientID == "producer" })
	})
	heartbeat, err := consumer.Heartbeat(consumer.ctx(), &v2.HeartbeatRequest{Group: resource("billing"), ClientType: v2.ClientType_SIMPLE_CONSUMER})
	require.NoError(t, err)
	require.Equal(t, v2.Code_OK, heartbeat.Status.Code, heartbeat.Status.Message)
}

// The Python client reopens a broken stream, but sends its settings on it only five minutes later.
func TestProducerWithoutSettingsGetsTransactionChecks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t, rmqtest.Config("transactionCheckInterval", "100"), rmqtest.Config("transactionTimeOut", "100"))
		srv.CreateTopic("orders", 1)
		r := dial(t, serveLocal(t, srv), "producer")
		sent, err := r.SendMessage(r.ctx(), &v2.SendMessageRequest{Messages: []*v2.Message{{
			Topic: resource("orders"), Body: []byte("a book"), SystemProperties: &v2.SystemProperties{MessageId: "01A", MessageType: v2.MessageType_TRANSACTION},
		}}})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, sent.Status.Code, sent.Status.Message)
		stream, err := r.Telemetry(r.ctx())
		require.NoError(t, err)
		check, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, "a book", string(check.GetRecoverOrphanedTransactionCommand().GetMessage().GetBody()))
	})
}
