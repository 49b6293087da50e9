// SPDX-License-Identifier: Apache-2.0

// Tests of ordered groups that lock keys, and of the groups that are created as ordered.

package proxy_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

func mustHandle(t *testing.T, srv *rmqtest.Server, req *protocol.Command) {
	t.Helper()
	resp, err := testparts.Of(srv).Broker.Handle(t.Context(), nil, req)
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
}

func makeFIFOTopic(t *testing.T, srv *rmqtest.Server, name string, queues int32) {
	t.Helper()
	srv.CreateTopic(name, int(queues))
	mustHandle(t, srv, topicRequest(name, queues, fifoType))
}

const fifoType = "+message.type=FIFO"

func topicRequest(name string, queues int32, attributes string) *protocol.Command {
	return protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
		Topic: name, DefaultTopic: message.DefaultTopic, ReadQueueNums: queues, WriteQueueNums: queues, Perm: protocol.PermRead | protocol.PermWrite,
		TopicFilterType: protocol.SingleTag, Attributes: attributes,
	})
}

// The client processes a response serially, and retries the poisoned message for hours.
func TestAPoisonedKeyBlocksNoOther(t *testing.T) {
	t.Parallel()
	const keys, perKey = 100, 3
	srv := startServers(t)
	makeFIFOTopic(t, srv, "orders", 2)
	cfg := proxy.DefaultConfig()
	cfg.MinPollMs, cfg.MaxPollMs = 100, 1000 // the client's shutdown waits for its last poll
	endpoint := serveWith(t, srv, localBroker(srv), cfg)
	r := dial(t, endpoint, "producer")
	next := map[string]*atomic.Int32{}
	for i := range keys * perKey {
		key := fmt.Sprint("key", i%keys)
		next[key] = new(atomic.Int32)
		r.sendOrdered("orders", key, fmt.Sprint(key, "-", i/keys))
	}
	var consumed, outOfOrder atomic.Int32
	release := make(chan struct{})
	config := &mq.Config{Endpoint: endpoint, ConsumerGroup: "billing", Credentials: &credentials.SessionCredentials{}}
	c, err := mq.NewPushConsumer(config, mq.WithPushAwaitDuration(5*time.Second),
		mq.WithPushSubscriptionExpressions(map[string]*mq.FilterExpression{"orders": mq.SUB_ALL}),
		mq.WithPushMessageListener(&mq.FuncMessageListener{Consume: func(m *mq.MessageView) mq.ConsumerResult {
			key := *m.GetMessageGroup()
			if string(m.GetBody()) != fmt.Sprint(key, "-", next[key].Load()) {
				outOfOrder.Add(1)
			}
			if key == "key0" {
				<-release
			}
			next[key].Add(1)
			consumed.Add(1)
			return mq.SUCCESS
		}}))
	require.NoError(t, err)
	require.NoError(t, c.Start())
	t.Cleanup(func() { _ = c.GracefulStop() })
	defer srv.WaitFor("the poisoned key", func() bool { return consumed.Load() == keys*perKey })
	defer close(release)
	srv.WaitFor("the other keys", func() bool { return consumed.Load() == (keys-1)*perKey })
	require.Zero(t, outOfOrder.Load())
}

func TestANewGroupOfAFIFOTopicIsOrdered(t *testing.T) {
	for name, serve := range map[string]func(*testing.T, *rmqtest.Server) string{"local": serveLocal, "cluster": serveCluster} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				srv := startServers(t)
				makeFIFOTopic(t, srv, "orders", 2)
				srv.CreateTopic("plain", 2)
				endpoint := serve(t, srv)
				for topic, ordered := range map[string]bool{"orders": true, "plain": false} {
					require.Equal(t, ordered, dial(t, endpoint, topic).subscribe(v2.ClientType_PUSH_CONSUMER, topic+"-settings", topic))
					dial(t, endpoint, topic+"-simple").take(topic, topic+"-receive")
					r := dial(t, endpoint, topic+"-push")
					resp, err := r.QueryAssignment(r.ctx(), &v2.QueryAssignmentRequest{Topic: resource(topic), Group: resource(topic + "-assignment")})
					require.NoError(t, err)
					require.Equal(t, ordered, len(resp.Assignments) == 2)
					r.receive(topic, topic+"-assignment")
					for _, firstCall := range []string{"-settings", "-receive", "-assignment"} {
						group, ok := testparts.Of(srv).Broker.Group(topic + firstCall)
						require.True(t, ok, topic+firstCall)
						require.Equal(t, ordered, group.ConsumeMessageOrderly, topic+firstCall)
					}
				}
				makeGroup(t, srv, "unordered", func(*protocol.GroupConfig) {})
				require.False(t, dial(t, endpoint, "unordered").subscribe(v2.ClientType_PUSH_CONSUMER, "unordered", "orders"), "an existing group keeps its setting")
			})
		})
	}
}

// A retry from before the group was ordered is delivered, counts its attempts, and becomes a dead letter.
func TestAnOrderedGroupFinishesItsRetries(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		makeFIFOTopic(t, srv, "orders", 2)
		makeGroup(t, srv, "billing", func(*protocol.GroupConfig) {})
		r := dial(t, serveLocal(t, srv), "consumer")
		r.sendOrdered("orders", "ga", "a1")
		fail := func(attempt int32) {
			got := r.take("orders", "billing")
			require.Len(t, got, 1)
			require.Equal(t, attempt, got[0].SystemProperties.GetDeliveryAttempt())
			resp, err := r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{Topic: resource("orders"), Group: resource("billing"),
				ReceiptHandle: got[0].SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(0)})
			require.NoError(t, err)
			require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		}
		fail(1)
		srv.WaitFor("the retry", func() bool {
			advance(srv, time.Second)
			return len(srv.Messages(message.PopRetryTopic("orders", "billing"))) == 1
		})
		makeGroup(t, srv, "billing", func(g *protocol.GroupConfig) { g.ConsumeMessageOrderly, g.RetryMaxTimes = true, 2 })
		fail(2)
		fail(3)
		require.Empty(t, r.take("orders", "billing"))
		require.Len(t, srv.Messages("%DLQ%billing"), 1)
		require.Empty(t, r.take("orders", "billing"))
	})
}

func TestAResetWithoutForceReplaysWhatOtherKeysHaveFinished(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		makeFIFOTopic(t, srv, "orders", 2)
		makeOrderedGroup(t, srv, "billing")
		r := dial(t, serveLocal(t, srv), "consumer")
		r.sendOrdered("orders", "stuck", "first")
		require.Len(t, r.take("orders", "billing"), 1)
		time.Sleep(time.Second)
		from := testparts.Of(srv).Clock.Now().UnixMilli()
		const keys = 8 // some share the queue of the stuck one
		for i := range keys {
			r.sendOrdered("orders", fmt.Sprint("key", i), "later")
		}
		consume := func() (later int) {
			for got := r.take("orders", "billing"); len(got) > 0; got = r.take("orders", "billing") {
				for _, m := range got {
					if string(m.Body) == "later" {
						r.acknowledge("orders", "billing", m)
						later++
					}
				}
			}
			return later
		}
		require.Equal(t, keys, consume())
		mustHandle(t, srv, protocol.NewRequest(protocol.InvokeBrokerToResetOffset, &protocol.ResetOffsetHeader{Topic: "orders", Group: "billing", TimestampMs: from}))
		require.Equal(t, keys, consume())
	})
}
