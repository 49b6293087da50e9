// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rocketd/compat/fastjson"
	"rocketd/internal/auth"
	"rocketd/internal/model/rpc"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/rmqtest"
)

const (
	partialAdd    = v2.LiteSubscriptionAction_PARTIAL_ADD
	partialRemove = v2.LiteSubscriptionAction_PARTIAL_REMOVE
	completeAdd   = v2.LiteSubscriptionAction_COMPLETE_ADD
)

var lightQueues = []rmqtest.Option{rmqtest.Config("enableLmq", "true"), rmqtest.Config("enableMultiDispatch", "true")}

// callBroker sends a request to the Broker with its own permissions, and returns the body of the response.
func callBroker(t *testing.T, srv *rmqtest.Server, req *protocol.Command, body any) []byte {
	t.Helper()
	var err error
	if body != nil {
		req.Body, err = fastjson.Marshal(body)
		require.NoError(t, err)
	}
	resp, err := rpc.Check(testparts.Of(srv).Broker.Handle(auth.AsItself(t.Context()), nil, req))
	require.NoError(t, err)
	return resp.Body
}

// startChat starts a Broker with the parent topic "chat" and its consumer group "agents".
func startChat(t *testing.T, options ...rmqtest.Option) *rmqtest.Server {
	srv := startServers(t, options...)
	callBroker(t, srv, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
		Topic: "chat", DefaultTopic: "TBW102", ReadQueueNums: 2, WriteQueueNums: 2, Perm: protocol.PermRead | protocol.PermWrite,
		TopicFilterType: "SINGLE_TAG", Attributes: "+message.type=LITE",
	}), nil)
	group := protocol.NewGroupConfig("agents")
	group.ConsumeMessageOrderly, group.Attributes = true, map[string]string{"+lite.bind.topic": "chat", "+lite.sub.client.quota": "1"}
	callBroker(t, srv, protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil), group)
	return srv
}

func (r *rawClient) trySync(action v2.LiteSubscriptionAction, names ...string) *v2.Status {
	r.t.Helper()
	resp, err := r.SyncLiteSubscription(r.ctx(), &v2.SyncLiteSubscriptionRequest{Action: action, Topic: resource("chat"), Group: resource("agents"), LiteTopicSet: names})
	require.NoError(r.t, err)
	return resp.Status
}

func (r *rawClient) sync(action v2.LiteSubscriptionAction, names ...string) {
	r.t.Helper()
	s := r.trySync(action, names...)
	require.Equal(r.t, v2.Code_OK, s.Code, s.Message)
}

func (r *rawClient) sendLite(name, body string) *v2.Status {
	r.t.Helper()
	req := oneMessage("chat", body)
	req.Messages[0].SystemProperties.LiteTopic = &name
	resp, err := r.SendMessage(r.ctx(), req)
	require.NoError(r.t, err)
	return resp.Status
}

// subscribed returns the light queues that the Broker has for a client.
func subscribed(t *testing.T, srv *rmqtest.Server, client string) []string {
	var info protocol.LiteClientInfo
	req := protocol.NewRequest(protocol.GetLiteClientInfo, &protocol.LiteClientInfoHeader{ParentTopic: "chat", Group: "agents", ClientID: client})
	require.NoError(t, fastjson.Unmarshal(callBroker(t, srv, req, nil), &info))
	return info.Queues
}

// Otherwise the consumer would wait for messages that never arrive.
func TestLiteSubscriptionIsRejectedWithoutLightQueues(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := dial(t, serveLocal(t, startChat(t)), "c").trySync(partialAdd, "a")
		require.Equal(t, v2.Code_BAD_REQUEST, s.Code)
		require.Contains(t, s.Message, "enableLmq")
	})
}

func TestPeriodicSyncDoesNotUndoAConcurrentChange(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, append(lightQueues, rmqtest.StoppedClock())...)
		r := dial(t, serveLocal(t, srv), "c")
		r.sync(completeAdd, "old")
		r.sync(partialAdd, "new")
		r.sync(partialRemove, "old")
		r.sync(completeAdd, "old") // the client read its set before the two changes
		require.Equal(t, []string{"%LMQ%$chat$new"}, subscribed(t, srv, "c"))
		advance(srv, 5*time.Second)
		r.sync(completeAdd, "other")
		require.Equal(t, []string{"%LMQ%$chat$other"}, subscribed(t, srv, "c"))
	})
}

func TestTerminationRemovesTheLiteSubscription(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		r := dial(t, serveLocal(t, srv), "c")
		r.sync(partialAdd, "a")
		require.Len(t, subscribed(t, srv, "c"), 1)
		_, err := r.NotifyClientTermination(r.ctx(), &v2.NotifyClientTerminationRequest{Group: resource("agents")})
		require.NoError(t, err)
		require.Empty(t, subscribed(t, srv, "c"))
	})
}

func TestLiteQuotas(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, append(lightQueues, rmqtest.Config("maxLiteSubscriptionCount", "302"),
			rmqtest.Config("enableLmqQuota", "true"), rmqtest.Config("maxLmqConsumeQueueNum", "1"))...)
		endpoint := serveLocal(t, srv)
		r := dial(t, endpoint, "c")
		var names []string
		for i := range 301 {
			names = append(names, fmt.Sprint(i))
		}
		r.sync(partialAdd, names...)
		r.sync(partialAdd, "0")
		require.Equal(t, v2.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED, r.trySync(partialAdd, "more").Code, "the client's quota")
		require.Equal(t, v2.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED, dial(t, endpoint, "d").trySync(partialAdd, "a", "b").Code, "the Broker's quota")
		require.Equal(t, v2.Code_OK, r.sendLite("a", "m").Code)
		require.Equal(t, v2.Code_LITE_TOPIC_QUOTA_EXCEEDED, r.sendLite("b", "m").Code)

		cfg := proxy.DefaultConfig()
		cfg.MaxSyncLiteSubscriptionRate = 1
		limited := dial(t, serveWith(t, srv, localBroker(srv), cfg), "c")
		require.Eventually(t, func() bool { return limited.trySync(partialAdd, "0").Code == v2.Code_TOO_MANY_REQUESTS }, time.Minute, time.Millisecond)
		limited.sync(completeAdd, "0")
	})
}

func TestLiteConsumerNeedsSubOnGroupAndParent(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, append(lightQueues, rmqtest.Config("authenticationEnabled", "true"), rmqtest.Config("authorizationEnabled", "true"),
			rmqtest.Config("initAuthenticationUser", `{"username":"root","password":"pw"}`))...)
		srv.CreateUser("writer", "pw", "Pub Topic:chat", "Sub Group:agents")
		srv.CreateUser("outsider", "pw", "Sub Topic:chat")
		srv.CreateUser("reader", "pw", "Sub Topic:chat", "Sub Group:agents")
		endpoint := serveLocal(t, srv)
		for _, user := range []string{"writer", "outsider"} {
			require.Equal(t, v2.Code_UNAUTHORIZED, dialAs(t, endpoint, user).trySync(partialAdd, "a").Code, user)
		}
		reader := dialAs(t, endpoint, "reader")
		reader.sync(partialAdd, "a")
		require.Equal(t, v2.Code_UNAUTHORIZED, reader.sendLite("a", "m").Code)
		require.Equal(t, v2.Code_OK, dialAs(t, endpoint, "writer").sendLite("a", "m").Code)
		got := reader.receive("chat", "agents")
		require.Len(t, got, 1)
		resp, err := reader.ForwardMessageToDeadLetterQueue(reader.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
			Topic: resource("chat"), Group: resource("agents"), ReceiptHandle: got[0].SystemProperties.GetReceiptHandle(),
		})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		require.Len(t, srv.Messages("%DLQ%agents"), 1)
	})
}

func (r *rawClient) subscribeFromStart(name string) v2.Code {
	resp, err := r.SyncLiteSubscription(r.ctx(), &v2.SyncLiteSubscriptionRequest{
		Action: partialAdd, Topic: resource("chat"), Group: resource("agents"), LiteTopicSet: []string{name},
		OffsetOption: &v2.OffsetOption{OffsetType: &v2.OffsetOption_Policy_{Policy: v2.OffsetOption_MIN}},
	})
	require.NoError(r.t, err)
	return resp.Status.Code
}

// The Java client sends each subscription to all Proxies.
func TestOffsetOptionThroughTwoProxiesSeeksOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, append(lightQueues, rmqtest.StoppedClock())...)
		r, other := dial(t, serve(t, srv, localBroker(srv)), "c"), dial(t, serveCluster(t, srv), "c")
		srv.WaitFor("the route", func() bool { return other.findsRoute("chat") })
		r.sendLite("a", "1")
		require.Equal(t, v2.Code_OK, r.subscribeFromStart("a"))
		r.acknowledge("chat", "agents", r.receiveLite("1", 1))
		require.Equal(t, v2.Code_OK, other.subscribeFromStart("a"))
		r.sendLite("a", "2")
		r.receiveLite("2", 1)
		require.Equal(t, v2.Code_OK, r.subscribeFromStart("a"))
		require.Len(t, r.receive("chat", "agents"), 2, "a new call seeks again")
	})
}

// withSecondBroker adds a Broker that accepts every request to the topic route.
type withSecondBroker struct{ impatientBrokers }

func (b *withSecondBroker) Handle(ctx context.Context, broker string, who remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	if broker == "second" {
		return &protocol.Command{}, nil
	}
	return b.Brokers.Handle(ctx, broker, who, req)
}

func TestLiteSubscriptionSucceedsWhileOneBrokerIsDown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		first := &unregisteredBroker{Brokers: localBroker(srv)}
		r := dial(t, serve(t, srv, &withSecondBroker{impatientBrokers{Brokers: first}}), "c")
		r.sync(completeAdd)
		r.sendLite("a", "m")
		first.down.Store(true)
		r.sync(partialAdd, "a")
		require.NotEqual(t, v2.Code_OK, r.subscribeFromStart("b"), "the offset option would be lost")
		first.down.Store(false)
		require.Len(t, r.receiveAsGo(), 1)
	})
}

// The Python client only logs an error, and resends only the subscriptions that have succeeded.
func TestPythonKeepsALiteSubscriptionThatNoBrokerHasReceived(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		brokers := &unregisteredBroker{Brokers: localBroker(srv)}
		r := dial(t, serve(t, srv, brokers), "c")
		brokers.down.Store(true)
		require.NotEqual(t, v2.Code_OK, r.trySync(partialAdd, "a").Code)
		r.language = "PYTHON"
		r.sync(partialAdd, "a")
		require.Equal(t, v2.Code_ILLEGAL_LITE_TOPIC, r.trySync(partialAdd, "a b").Code)
	})
}

// After an error the Python client keeps the lite topic, and it never sends an empty set.
func TestPythonUnsubscribesWhileItsBrokerIsDown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		brokers := &unregisteredBroker{Brokers: localBroker(srv)}
		r := dial(t, serve(t, srv, brokers), "c")
		r.language = "PYTHON"
		r.sync(completeAdd)
		r.fillLiteTopics(1, "a", "b")
		brokers.down.Store(true)
		r.sync(v2.LiteSubscriptionAction_PARTIAL_REMOVE, "a")
		brokers.down.Store(false)
		require.Equal(t, map[string]int{"b": 1}, countByLiteTopic(r.take("chat", "agents")))
	})
}

// stalledFirstBroker lets the requests to the first Broker time out while stalled is set.
type stalledFirstBroker struct {
	withSecondBroker
	stalled atomic.Bool
	waiting atomic.Int32
}

func (b *stalledFirstBroker) Handle(ctx context.Context, broker string, who remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	if broker != "second" && req.Code != protocol.HeartBeat && b.stalled.Load() {
		b.waiting.Add(1)
		defer b.waiting.Add(-1)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return b.withSecondBroker.Handle(ctx, broker, who, req)
}

func TestLiteSubscriptionSucceedsWhileOneBrokerIsStalled(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, brokers := startChat(t, lightQueues...), new(stalledFirstBroker)
		brokers.Brokers = localBroker(srv)
		r := dial(t, serve(t, srv, brokers), "c")
		r.sync(completeAdd)
		subscribe := func(name string) {
			// The stalled Broker uses three quarters of the timeout, and a busy machine can use the rest.
			for attempt := 1; ; attempt++ {
				ctx, cancel := context.WithTimeout(r.ctx(), 3*time.Second) // the clients' default
				resp, err := r.SyncLiteSubscription(ctx, &v2.SyncLiteSubscriptionRequest{Action: partialAdd, Topic: resource("chat"), Group: resource("agents"), LiteTopicSet: []string{name}})
				cancel()
				if status.Code(err) == codes.DeadlineExceeded && attempt < 3 {
					continue
				}
				require.NoError(t, err, name)
				require.Equal(t, v2.Code_OK, resp.Status.Code, name)
				return
			}
		}
		brokers.stalled.Store(true)
		defer brokers.stalled.Store(false)
		subscribe("a")
		r.poll(r.ctx(), "chat", "agents")
		srv.WaitFor("the receive call to reach the stalled Broker", func() bool { return brokers.waiting.Load() > 0 })
		subscribe("b")
	})
}
