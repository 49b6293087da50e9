// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/model/attribute"
	"rocketd/internal/testing/testparts"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

func serveFirstUse(t *testing.T, srv *rmqtest.Server, standalone bool) *rawClient {
	b := testparts.Of(srv).Broker
	deps := proxy.Deps{Brokers: localBroker(srv), Guard: b.Guard, Topics: broker.FirstUse{Broker: b, Creates: standalone}}
	endpoint, _ := runProxy(t, srv, deps, proxy.DefaultConfig())
	return dial(t, endpoint, "client")
}

func (r *rawClient) routeOf(topic string) *v2.QueryRouteResponse {
	resp, err := r.QueryRoute(r.ctx(), &v2.QueryRouteRequest{Topic: resource(topic)})
	require.NoError(r.t, err)
	return resp
}

func TestStandaloneCreatesATopicOnFirstUse(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		r := serveFirstUse(t, srv, true)
		queues := r.routeOf("orders").MessageQueues
		require.Len(t, queues, 4)
		require.Len(t, queues[0].AcceptMessageTypes, 4)
		isFIFO := func() bool {
			topic, _ := testparts.Of(srv).Broker.Topic("orders")
			return attribute.IsFIFO(topic.Attributes)
		}
		r.send("orders", "a book")
		require.False(t, isFIFO())
		ordered := oneMessage("orders", "a pen")
		ordered.Messages[0].SystemProperties = &v2.SystemProperties{MessageId: "01B", MessageType: v2.MessageType_FIFO, MessageGroup: new("alice")}
		resp, err := r.SendMessage(r.ctx(), ordered)
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		require.True(t, isFIFO())
		r.send("orders", "ink")
		require.Len(t, srv.Messages("orders"), 3)
		for _, reserved := range []string{"%DLQ%billing", "%LMQ%alice"} {
			require.Equal(t, v2.Code_TOPIC_NOT_FOUND, r.routeOf(reserved).Status.Code, reserved)
		}
	})
}

func TestOtherServersCreateNoTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		require.Equal(t, v2.Code_TOPIC_NOT_FOUND, serveFirstUse(t, startServers(t), false).routeOf("orders").Status.Code)
		disabled := startServers(t, rmqtest.Config("autoCreateTopicEnable", "false"))
		require.Equal(t, v2.Code_TOPIC_NOT_FOUND, serveFirstUse(t, disabled, true).routeOf("orders").Status.Code)
	})
}

func TestOnlyAUserWhoMaySendCreatesATopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := withACL(t)
		r := namespaced{"prod", true}.dial(t, serveFirstUse(t, srv, true).conn.Target(), "client")
		routeFor := func(user string) v2.Code {
			resp, err := r.QueryRoute(signedBy(r.ctx(), user, "pw"), &v2.QueryRouteRequest{Topic: resource("invoices")})
			require.NoError(t, err)
			return resp.Status.Code
		}
		require.Equal(t, v2.Code_TOPIC_NOT_FOUND, routeFor("reader"))
		require.Equal(t, v2.Code_OK, routeFor("shop"))
		_, exists := testparts.Of(srv).Broker.Topic("prod%invoices")
		require.True(t, exists)
	})
}
