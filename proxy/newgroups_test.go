// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/rmqtest"
)

// subscribe sends a consumer's settings, and reports whether it must consume in order.
func (r *rawClient) subscribe(kind v2.ClientType, group string, topics ...string) (fifo bool) {
	r.t.Helper()
	sub := &v2.Subscription{Group: resource(group)}
	for _, topic := range topics {
		sub.Subscriptions = append(sub.Subscriptions, &v2.SubscriptionEntry{Topic: resource(topic), Expression: &v2.FilterExpression{Expression: "*"}})
	}
	stream, err := r.Telemetry(r.ctx())
	require.NoError(r.t, err)
	require.NoError(r.t, stream.Send(&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{
		ClientType: &kind, PubSub: &v2.Settings_Subscription{Subscription: sub},
	}}}))
	resp, err := stream.Recv()
	require.NoError(r.t, err)
	require.NotNil(r.t, resp.GetSettings(), resp.GetStatus())
	return resp.GetSettings().GetSubscription().GetFifo()
}

func requireOrdered(t *testing.T, srv *rmqtest.Server, name string, ordered bool) {
	t.Helper()
	group, ok := testparts.Of(srv).Broker.Group(name)
	require.True(t, ok, name)
	require.Equal(t, ordered, group.ConsumeMessageOrderly, name)
}

func TestANewGroupIsOrderedOnEachBrokerOfItsFIFOTopic(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, a, b *rmqtest.Server, r *rawClient) {
		makeFIFOTopic(t, a, "fifo", 2)
		mustHandle(t, b, topicRequest("fifo", 2, fifoType))
		time.Sleep(time.Second)
		require.True(t, r.subscribe(v2.ClientType_PUSH_CONSUMER, "billing", "orders", "fifo"))
		time.Sleep(time.Second)
		requireOrdered(t, a, "billing", true)
		requireOrdered(t, b, "billing", true)
	})
}

func TestAPushConsumerIsOrderedIfOnlyALaterBrokerHasItsFIFOTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, b := startTwoMasters(t)
		mustHandle(t, b, topicRequest("fifo", 2, fifoType))
		time.Sleep(time.Second)
		require.True(t, dial(t, serveCluster(t, a), "c").subscribe(v2.ClientType_PUSH_CONSUMER, "billing", "orders", "fifo"))
	})
}

// The settings of the Rust simple consumer never have a topic.
func TestTheFirstReceiveCallCreatesTheGroupOfAConsumerWithoutTopics(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, a, _ *rmqtest.Server, r *rawClient) {
		makeFIFOTopic(t, a, "fifo", 2)
		r.subscribe(v2.ClientType_SIMPLE_CONSUMER, "billing")
		resp, err := r.Heartbeat(r.ctx(), &v2.HeartbeatRequest{Group: resource("billing"), ClientType: v2.ClientType_SIMPLE_CONSUMER})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		r.take("fifo", "billing")
		requireOrdered(t, a, "billing", true)
	})
}

func TestAGroupKeepsItsOrderOnAnAddedReplicaGroup(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, b := startServers(t), startServers(t, secondName)
		joinCluster(t, a, b)
		makeFIFOTopic(t, a, "fifo", 2)
		a.CreateTopic("plain", 2)
		makeOrderedGroup(t, a, "ordered")
		makeGroup(t, a, "unordered", func(*protocol.GroupConfig) {})
		endpoint := serveCluster(t, a)
		for _, group := range []string{"ordered", "unordered"} {
			dial(t, endpoint, group).subscribe(v2.ClientType_PUSH_CONSUMER, group, "plain", "fifo")
		}
		mustHandle(t, b, topicRequest("plain", 2, ""))
		requireOrdered(t, b, "ordered", true)
		mustHandle(t, b, topicRequest("fifo", 2, fifoType))
		requireOrdered(t, b, "unordered", false)
	})
}
