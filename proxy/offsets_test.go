// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"fmt"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/internal/testing/testparts"
)

// firstQueue returns the first queue in the route of orders.
func (r *rawClient) firstQueue(t *testing.T) *v2.MessageQueue {
	route, err := r.QueryRoute(r.ctx(), &v2.QueryRouteRequest{Topic: resource("orders")})
	requireOK(t, route, err)
	return route.MessageQueues[0]
}

// committed returns the result of GetOffset as "CODE offset".
func (r *rawClient) committed(queue *v2.MessageQueue, group string) string {
	resp, err := r.GetOffset(r.ctx(), &v2.GetOffsetRequest{MessageQueue: queue, Group: resource(group)})
	require.NoError(r.t, err)
	return fmt.Sprint(resp.Status.Code, " ", resp.Offset)
}

// offsetAt returns the result of QueryOffset as "CODE offset".
func (r *rawClient) offsetAt(queue *v2.MessageQueue, policy v2.QueryOffsetPolicy, at *timestamppb.Timestamp) string {
	resp, err := r.QueryOffset(r.ctx(), &v2.QueryOffsetRequest{MessageQueue: queue, QueryOffsetPolicy: policy, Timestamp: at})
	require.NoError(r.t, err)
	return fmt.Sprint(resp.Status.Code, " ", resp.Offset)
}

func TestOffsetQueriesStayInTheirNamespace(t *testing.T) {
	withNamespaces(t, func(t *testing.T, in teams) {
		srv := startServers(t)
		declare(t, srv, "prod", "test")
		prod, test := in(srv, "prod"), in(srv, "test")
		prod.send("orders", "early")
		advance(srv, 2*time.Second)
		between := timestamppb.New(testparts.Of(srv).Clock.Now().Add(-time.Second))
		prod.send("orders", "late")
		queue := prod.firstQueue(t)
		require.Equal(t, "OFFSET_NOT_FOUND 0", prod.committed(queue, "billing"))
		require.Equal(t, "OK 0", prod.offsetAt(queue, v2.QueryOffsetPolicy_BEGINNING, nil))
		require.Equal(t, "OK 2", prod.offsetAt(queue, v2.QueryOffsetPolicy_END, nil))
		require.Equal(t, "OK 1", prod.offsetAt(queue, v2.QueryOffsetPolicy_TIMESTAMP, between))
		require.Equal(t, "OK 2", prod.offsetAt(queue, v2.QueryOffsetPolicy_TIMESTAMP, timestamppb.New(between.AsTime().Add(time.Hour))))

		messages := prod.take("orders", "billing")
		require.Len(t, messages, 2, "the queries have not moved the group's start")
		for _, m := range messages {
			prod.acknowledge("orders", "billing", m)
		}
		require.Equal(t, "OK 2", prod.committed(queue, "billing"))
		require.Equal(t, "OFFSET_NOT_FOUND 0", test.committed(test.firstQueue(t), "billing"))
		require.Equal(t, "OK 0", test.offsetAt(test.firstQueue(t), v2.QueryOffsetPolicy_END, nil))
	})
}

func TestOffsetQueriesCheckPermissionsAndArguments(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		_, endpoint := securedShop(t)
		shop, till, root := dialAs(t, endpoint, "shop"), dialAs(t, endpoint, "till"), dialAs(t, endpoint, "root")
		shop.send("orders", "m")
		require.Len(t, till.take("orders", "billing"), 1)
		queue := till.firstQueue(t)
		require.Equal(t, "OK 1", till.committed(queue, "billing"))
		require.Equal(t, "OK 1", till.offsetAt(queue, v2.QueryOffsetPolicy_END, nil))
		require.Equal(t, "UNAUTHORIZED 0", till.committed(queue, "shipping"))
		require.Equal(t, "UNAUTHORIZED 0", shop.committed(queue, "billing"))
		require.Equal(t, "UNAUTHORIZED 0", shop.offsetAt(queue, v2.QueryOffsetPolicy_END, nil))

		require.Equal(t, "BAD_REQUEST 0", root.offsetAt(queue, v2.QueryOffsetPolicy_TIMESTAMP, nil))
		require.Equal(t, "BAD_REQUEST 0", root.offsetAt(queue, 7, nil))
		for _, bad := range []struct {
			queue *v2.MessageQueue
			want  string
		}{
			{nil, "ILLEGAL_TOPIC 0"},
			{&v2.MessageQueue{Topic: resource("missing"), Broker: queue.Broker}, "TOPIC_NOT_FOUND 0"},
			{&v2.MessageQueue{Topic: queue.Topic, Broker: queue.Broker, Id: 1}, "BAD_REQUEST 0"},
			{&v2.MessageQueue{Topic: queue.Topic, Broker: queue.Broker, Id: -1}, "BAD_REQUEST 0"},
			{&v2.MessageQueue{Topic: queue.Topic, Broker: &v2.Broker{Name: "other"}}, "BAD_REQUEST 0"},
		} {
			require.Equal(t, bad.want, root.offsetAt(bad.queue, v2.QueryOffsetPolicy_END, nil), bad.queue)
			require.Equal(t, bad.want, root.committed(bad.queue, "billing"), bad.queue)
		}
	})
}
