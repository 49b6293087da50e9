// SPDX-License-Identifier: Apache-2.0

// Tests of ordered (FIFO) consumption.

package proxy_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/compat/fastjson"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/rmqtest"
)

// makeOrderedGroup creates an ordered consumer group.
func makeOrderedGroup(t testing.TB, srv *rmqtest.Server, group string) {
	t.Helper()
	makeGroup(t, srv, group, func(g *protocol.GroupConfig) { g.ConsumeMessageOrderly = true })
}

func makeGroup(t testing.TB, srv *rmqtest.Server, group string, change func(g *protocol.GroupConfig)) {
	t.Helper()
	config := protocol.NewGroupConfig(group)
	change(config)
	req := protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil)
	var err error
	req.Body, err = fastjson.Marshal(config)
	require.NoError(t, err)
	resp, err := testparts.Of(srv).Broker.Handle(t.Context(), nil, req)
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
}

// inOrder builds one send request with messages of one message group.
func inOrder(topic, messageGroup string, bodies ...string) *v2.SendMessageRequest {
	req := new(v2.SendMessageRequest)
	for _, body := range bodies {
		req.Messages = append(req.Messages, &v2.Message{Topic: resource(topic), Body: []byte(body),
			SystemProperties: &v2.SystemProperties{MessageId: body, MessageType: v2.MessageType_FIFO, MessageGroup: &messageGroup}})
	}
	return req
}

func (r *rawClient) sendOrdered(topic, messageGroup string, bodies ...string) {
	r.t.Helper()
	resp, err := r.SendMessage(r.ctx(), inOrder(topic, messageGroup, bodies...))
	require.NoError(r.t, err)
	require.Equal(r.t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
	require.Len(r.t, resp.Entries, len(bodies))
}

// A slow message blocks only its own queue.
func TestQueuesDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	const messages = 5
	srv := startServers(t)
	srv.CreateTopic("orders", 4)
	makeOrderedGroup(t, srv, "billing")
	cfg := proxy.DefaultConfig()
	cfg.MinPollMs, cfg.MaxPollMs = 100, 1000 // the client's shutdown waits for its last poll
	cfg.EnableTopicMessageTypeCheck = false
	endpoint := serveWith(t, srv, localBroker(srv), cfg)
	r := dial(t, endpoint, "producer")
	for i := range messages { // "ga" and "gb" map to different queues
		r.sendOrdered("orders", "ga", fmt.Sprint("slow ", i))
		r.sendOrdered("orders", "gb", fmt.Sprint("fast ", i))
	}
	fast, release := make(chan string, messages), make(chan struct{})
	config := &mq.Config{Endpoint: endpoint, ConsumerGroup: "billing", Credentials: &credentials.SessionCredentials{}}
	c, err := mq.NewPushConsumer(config, mq.WithPushAwaitDuration(5*time.Second),
		mq.WithPushSubscriptionExpressions(map[string]*mq.FilterExpression{"orders": mq.SUB_ALL}),
		mq.WithPushMessageListener(&mq.FuncMessageListener{Consume: func(m *mq.MessageView) mq.ConsumerResult {
			if *m.GetMessageGroup() == "ga" {
				<-release
			} else {
				fast <- string(m.GetBody())
			}
			return mq.SUCCESS
		}}))
	require.NoError(t, err)
	require.NoError(t, c.Start())
	t.Cleanup(func() { _ = c.GracefulStop() })
	defer close(release)
	for i := range messages {
		select {
		case body := <-fast:
			require.Equal(t, fmt.Sprint("fast ", i), body)
		case <-time.After(30 * time.Second):
			t.Fatal("the fast messages wait for the slow ones")
		}
	}
}

// receiveAt makes a push consumer's receive call for one of its assigned queues and returns the bodies.
func (r *rawClient) receiveAt(queue int32, attemptID string) (bodies []string) {
	r.t.Helper()
	stream, err := r.ReceiveMessage(r.ctx(), &v2.ReceiveMessageRequest{
		Group: resource("billing"), MessageQueue: &v2.MessageQueue{Topic: resource("orders"), Id: queue}, BatchSize: 32, AutoRenew: true,
		FilterExpression: &v2.FilterExpression{Expression: "*"}, LongPollingTimeout: durationpb.New(5 * time.Second), AttemptId: &attemptID,
	})
	require.NoError(r.t, err)
	for _, m := range r.all(stream) {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// Python's client 5.1.1 has open calls for only a few of its queues.
func TestAnOrderedReceiveIsServedFromAnyOneQueue(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 4)
	makeOrderedGroup(t, srv, "billing")
	r := dial(t, serveLocal(t, srv), "consumer")
	r.sendOrdered("orders", "ga", "a1", "a2") // queue 2
	r.sendOrdered("orders", "gb", "b1", "b2") // queue 1
	first := r.receiveAt(0, "first")
	require.Len(t, first, 2)
	for range 16 {
		require.Equal(t, first, r.receiveAt(0, "first"), "a call is repeated if its response was lost")
	}
	require.ElementsMatch(t, [][]string{{"a1", "a2"}, {"b1", "b2"}}, [][]string{first, r.receiveAt(0, "second")})
}

// killWithOpenReceives leaves POP requests of a dead client parked at the Broker, which happens only in cluster mode.
func killWithOpenReceives(srv *rmqtest.Server, r *rawClient, brokers *watched, count int32) {
	ctx, kill := context.WithCancel(r.ctx())
	for range count {
		r.poll(ctx, "orders", "billing")
	}
	srv.WaitFor("the open receive calls", func() bool { return brokers.pops.Load() == count })
	kill()
	srv.WaitFor("the Proxy to notice", func() bool { return brokers.canceled.Load() == count })
}

func TestPopsOfDeadClientDoNotCountAsAttempts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeGroup(t, srv, "billing", func(g *protocol.GroupConfig) { g.ConsumeMessageOrderly, g.RetryMaxTimes = true, 1 })
		brokers := &watched{Brokers: clusterOf(srv)}
		endpoint := serve(t, srv, brokers)
		killWithOpenReceives(srv, dial(t, endpoint, "killed"), brokers, 3)
		next := dial(t, endpoint, "next")
		next.send("orders", "a book")
		srv.WaitFor("each pop to take the message", func() bool { return brokers.pops.Load() == 0 })
		got := next.receive("orders", "billing")
		require.Len(t, got, 1)
		require.EqualValues(t, 1, got[0].SystemProperties.GetDeliveryAttempt())
	})
}

// A message that is out of attempts must not block its queue because the pop that finds it belongs to a dead client.
func TestThePopOfADeadClientMovesADeadLetter(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startServers(t)
		srv.CreateTopic("orders", 1)
		makeGroup(t, srv, "billing", func(g *protocol.GroupConfig) { g.ConsumeMessageOrderly, g.RetryMaxTimes = true, 0 })
		brokers := &watched{Brokers: clusterOf(srv)}
		endpoint := serve(t, srv, brokers)
		r := dial(t, endpoint, "fails")
		r.send("orders", "a book")
		got := r.take("orders", "billing")
		require.Len(t, got, 1)
		killWithOpenReceives(srv, dial(t, endpoint, "killed"), brokers, 1)
		response, err := r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{Topic: resource("orders"), Group: resource("billing"),
			ReceiptHandle: got[0].SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(0)})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, response.Status.Code, response.Status.Message)
		srv.WaitFor("the dead letter", func() bool { return len(srv.Messages("%DLQ%billing")) == 1 && srv.InFlight("billing") == 0 })
	})
}

// The Rust client sends several messages per request. A single consumer gets them in order even if its group is not
// ordered.
func TestMessagesOfOneRequestKeepTheirOrder(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 4)
	makeOrderedGroup(t, srv, "billing")
	endpoint := serveLocal(t, srv)
	var sent []string
	for i := range 20 {
		sent = append(sent, fmt.Sprint(i))
	}
	dial(t, endpoint, "producer").sendOrdered("orders", "ga", sent...)
	for _, group := range []string{"billing", "shipping"} {
		var got []string
		r := dial(t, endpoint, group)
		for len(got) < len(sent) {
			for _, m := range r.take("orders", group) {
				got = append(got, string(m.Body))
				r.acknowledge("orders", group, m)
			}
		}
		require.Equal(t, sent, got, group)
	}
}

func TestNoMessageOvertakesRejectedMessage(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	srv.Inject(rmqtest.Fault{On: rmqtest.Sends, Times: 1, Refuse: int(protocol.SystemBusy)})
	r := dial(t, serveLocal(t, srv), "producer")
	resp, err := r.SendMessage(r.ctx(), inOrder("orders", "ga", "first", "second"))
	require.NoError(t, err)
	require.Empty(t, srv.Messages("orders"))
	require.Equal(t, v2.Code_TOO_MANY_REQUESTS, resp.Status.Code)
}
