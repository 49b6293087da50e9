// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"crypto/rand"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/rmqtest"
)

// receiveLite requires one poll to return exactly one message, with this body and delivery attempt.
func (r *rawClient) receiveLite(body string, attempt int32) *v2.Message {
	r.t.Helper()
	got := r.receive("chat", "agents")
	require.Len(r.t, got, 1)
	require.Equal(r.t, body, string(got[0].Body))
	require.Equal(r.t, attempt, got[0].SystemProperties.GetDeliveryAttempt())
	return got[0]
}

func TestLostLiteSubscriptionIsRestored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		r := dial(t, serveLocal(t, srv), "c")
		r.sync(partialAdd, "a", "b")
		r.sync(partialRemove, "b")
		callBroker(t, srv, protocol.NewRequest[protocol.Empty](protocol.LiteSubscriptionCtl, nil), &protocol.LiteSubscriptionBody{
			Subscriptions: []protocol.LiteSubscription{{Action: protocol.LiteCompleteRemove, ClientID: "c", Group: "agents", Topic: "chat"}},
		})
		require.Empty(t, subscribed(t, srv, "c"))
		r.sendLite("b", "unwanted")
		r.sendLite("a", "m")
		r.receiveLite("m", 1)
	})
}

func TestLiteMessageIsRenewed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, append(lightQueues, rmqtest.StoppedClock())...)
		r := dial(t, serveLocal(t, srv), "c")
		r.sync(partialAdd, "a", "b")
		r.sendLite("a", "slow")
		slow := r.receiveLite("slow", 1)
		r.sendLite("a", "next")
		for range 90 { // beyond the first invisible time
			advance(srv, time.Second)
			r.sync(completeAdd, "a", "b")
		}
		r.sendLite("b", "other")
		r.receiveLite("other", 1)
		r.acknowledge("chat", "agents", slow)
		r.receiveLite("next", 1)
	})
}

// The receipt handle names the lite topic. One from Java's Proxy does not, so the request must.
func TestLiteAckThroughAnotherProxy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		r, other := dial(t, serveLocal(t, srv), "c"), dial(t, serveLocal(t, srv), "c")
		r.sync(partialAdd, "a")
		r.sendLite("a", "1")
		other.acknowledge("chat", "agents", r.receiveLite("1", 1))
		r.sendLite("a", "2")
		handle, ok := strings.CutSuffix(r.receiveLite("2", 1).SystemProperties.GetReceiptHandle(), " a")
		require.True(t, ok)
		resp, err := other.AckMessage(other.ctx(), &v2.AckMessageRequest{Topic: resource("chat"), Group: resource("agents"),
			Entries: []*v2.AckMessageEntry{{ReceiptHandle: handle, LiteTopic: new("a")}}})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		r.sendLite("a", "3")
		r.receiveLite("3", 1)
	})
}

func TestTooManyUnacknowledgedLiteMessages(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv, cfg := startChat(t, lightQueues...), proxy.DefaultConfig()
		cfg.MaxLiteRenewNumPerChannel = 1
		r := dial(t, serveWith(t, srv, localBroker(srv), cfg), "c")
		r.sync(partialAdd, "a", "b", "c")
		var held []*v2.AckMessageEntry
		for _, name := range []string{"a", "b"} {
			r.sendLite(name, name)
			held = append(held, &v2.AckMessageEntry{ReceiptHandle: r.receiveLite(name, 1).SystemProperties.GetReceiptHandle()})
		}
		r.sendLite("a", "more")
		resp, err := r.poll(r.ctx(), "chat", "agents").Recv()
		require.NoError(t, err)
		require.Equal(t, v2.Code_FORBIDDEN, resp.GetStatus().Code)
		acked, err := r.AckMessage(r.ctx(), &v2.AckMessageRequest{Topic: resource("chat"), Group: resource("agents"), Entries: held})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, acked.Status.Code)
		r.receiveLite("more", 1)
	})
}

// The Python and Rust clients send no subscription while their set is empty.
func TestWildcardConsumerNeedsNoSubscriptionCall(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		group := protocol.NewGroupConfig("agents")
		group.Attributes = map[string]string{"+lite.sub.wildcard": "true"}
		callBroker(t, srv, protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil), group)
		r := dial(t, serveLocal(t, srv), "c")
		r.sendLite("a", "m")
		require.Len(t, r.take("chat", "agents"), 1)
	})
}

func TestMessageInTwoLiteTopics(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		r := dial(t, serveLocal(t, srv), "c")
		r.sync(partialAdd, "b")
		callBroker(t, srv, remotingtest.Request(protocol.SendMessageV2, sendFields+"chat i=INNER_MULTI_DISPATCH\x01%LMQ%$chat$a,%LMQ%$chat$b\x02", "both"), nil)
		m := r.receiveLite("both", 1)
		require.Equal(t, "b", m.SystemProperties.GetLiteTopic())
		resp, err := r.ForwardMessageToDeadLetterQueue(r.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
			Topic: resource("chat"), Group: resource("agents"), ReceiptHandle: m.SystemProperties.GetReceiptHandle(),
		})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, resp.Status.Code, resp.Status.Message)
		r.sendLite("b", "next")
		r.receiveLite("next", 1)
	})
}

func TestOnlyAnOversizedLiteMessageUsesUpAttempts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, append(lightQueues, rmqtest.Config("maxTransferBytesOnMessageInMemory", "16777216"))...)
		r := dial(t, serveLocal(t, srv), "c")
		r.sync(partialAdd, "a")
		r.sendLite("a", strings.Repeat("a", 4<<20))
		r.sendLite("a", "small")
		require.Empty(t, r.receive("chat", "agents"))
		got := dial(t, serveLocal(t, srv), "c", grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(8<<20))).receive("chat", "agents")
		require.Len(t, got, 2)
		require.Equal(t, []int32{2, 1}, []int32{got[0].SystemProperties.GetDeliveryAttempt(), got[1].SystemProperties.GetDeliveryAttempt()})
	})
}

// impatientBrokers are two Brokers that end each lite pop at once, as they do if the Proxy's clock is behind theirs.
type impatientBrokers struct {
	proxy.Brokers
	pops atomic.Int32
}

func (b *impatientBrokers) Route(ctx context.Context, topic string, client netip.Addr) ([]proxy.Place, error) {
	route, err := b.Brokers.Route(ctx, topic, client)
	return append(route, proxy.Place{Broker: "second", TopicConfig: route[0].TopicConfig}), err
}

func (b *impatientBrokers) Handle(ctx context.Context, broker string, who remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	if req.Code == protocol.Notification {
		broker = "broker-a"
	}
	if req.Code != protocol.PopLiteMessage {
		return b.Brokers.Handle(ctx, broker, who, req)
	}
	b.pops.Add(1)
	return &protocol.Command{Code: protocol.PollingTimeout}, nil
}

func TestLitePollOfSeveralBrokersIsNoBusyLoop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		brokers, cfg := &impatientBrokers{Brokers: localBroker(srv)}, proxy.DefaultConfig()
		cfg.MinPollMs = 0
		r := dial(t, serveWith(t, srv, brokers, cfg), "c")
		stream, err := r.ReceiveMessage(r.ctx(), &v2.ReceiveMessageRequest{
			Group: resource("agents"), MessageQueue: &v2.MessageQueue{Topic: resource("chat")}, BatchSize: 1,
			FilterExpression: &v2.FilterExpression{Expression: "*"}, InvisibleDuration: durationpb.New(time.Minute), LongPollingTimeout: durationpb.New(500 * time.Millisecond),
		})
		require.NoError(t, err)
		require.Empty(t, r.all(stream))
		require.GreaterOrEqual(t, brokers.pops.Load(), int32(2))
		require.Less(t, brokers.pops.Load(), int32(10))
	})
}

// The Broker checks nothing, like a Java Broker, which sees only the Proxy's credentials.
func TestProxyChecksThePermissionForLightQueues(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		accounts, _ := securedShop(t)
		srv := startServers(t, lightQueues...)
		srv.CreateTopic("orders", 1)
		deps := proxy.Deps{Brokers: localBroker(srv), Guard: testparts.Of(accounts).Broker.Guard}
		remotingAddr, grpcAddr, _ := serveBothPorts(t, srv, deps, proxy.DefaultConfig())
		old, current := dialRemoting(t, remotingAddr, "shop", "pw"), dialAs(t, grpcAddr, "shop")
		for queue, allowed := range map[string]bool{"%LMQ%$orders$a": true, "%LMQ%$chat$a": false} {
			resp, err := old.try(protocol.SendMessageV2, sendFields+"orders i=INNER_MULTI_DISPATCH\x01"+queue+"\x02", "m")
			require.NoError(t, err)
			assert.Equal(t, allowed, resp.Code == protocol.Success, "%s: %s", queue, resp.Remark)
			req := oneMessage("orders", "m")
			req.Messages[0].UserProperties = map[string]string{"INNER_MULTI_DISPATCH": queue}
			sent, err := current.SendMessage(current.ctx(), req)
			require.NoError(t, err)
			assert.Equal(t, allowed, sent.Status.Code == v2.Code_OK, "%s: %s", queue, sent.Status.Message)
		}
		require.Len(t, srv.Messages("orders"), 2)
	})
}

// receiveAsGo makes the receive call of the Go client's lite push consumer, which requests no renewal.
func (r *rawClient) receiveAsGo() []*v2.Message {
	r.language = "GO"
	stream, err := r.ReceiveMessage(r.ctx(), &v2.ReceiveMessageRequest{
		Group: resource("agents"), MessageQueue: &v2.MessageQueue{Topic: resource("chat"), Id: protocol.PopAnyQueue}, BatchSize: 32,
		InvisibleDuration: durationpb.New(30 * time.Second), AttemptId: new(rand.Text()),
	})
	require.NoError(r.t, err)
	return r.all(stream)
}

func countByLiteTopic(messages []*v2.Message) map[string]int {
	counts := map[string]int{}
	for _, m := range messages {
		counts[m.SystemProperties.GetLiteTopic()]++
	}
	return counts
}

func (r *rawClient) fillLiteTopics(messages int, names ...string) {
	r.sync(partialAdd, names...)
	for _, name := range slices.Repeat(names, messages) {
		require.Equal(r.t, v2.Code_OK, r.sendLite(name, "m").Code)
	}
}

func TestOrderedPushConsumerGetsOneLiteTopicPerResponse(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := dial(t, serveLocal(t, startChat(t, lightQueues...)), "c")
		r.fillLiteTopics(2, "a", "b", "c")
		require.Equal(t, map[string]int{"a": 2}, countByLiteTopic(r.receive("chat", "agents")))
		require.Equal(t, map[string]int{"b": 2, "c": 2}, countByLiteTopic(r.take("chat", "agents")), "a simple consumer")
	})
}

// Clients have 20 consumer threads. The Go client processes a response sequentially even in an unordered group.
func TestOneLiteTopicDoesNotOccupyAnUnorderedConsumer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, lightQueues...)
		callBroker(t, srv, protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil), protocol.NewGroupConfig("agents"))
		r := dial(t, serveLocal(t, srv), "c")
		r.fillLiteTopics(20, "a", "b", "c")
		require.Equal(t, map[string]int{"a": 8}, countByLiteTopic(r.receiveAsGo()))
		r.language = "JAVA"
		require.Equal(t, map[string]int{"b": 8, "c": 8}, countByLiteTopic(r.receive("chat", "agents")))
	})
}

func TestBacklogOfFailingLiteTopicsDoesNotFillTheQuota(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := dial(t, serveLocal(t, startChat(t, lightQueues...)), "c")
		for _, name := range "abcdefghijklmn" {
			r.fillLiteTopics(8, string(name))
			require.Len(t, r.receive("chat", "agents"), 8)
		}
		r.fillLiteTopics(1, "healthy")
		r.receiveLite("m", 1)
	})
}

func TestGoLitePushConsumerIsRenewed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		srv := startChat(t, append(lightQueues, rmqtest.StoppedClock())...)
		brokers := &renewalCounter{Brokers: localBroker(srv)}
		r := dial(t, serve(t, srv, brokers), "c")
		r.fillLiteTopics(1, "slow")
		slow := r.receiveAsGo()
		brokers.renew(srv)
		advance(srv, 10*time.Second) // beyond the first invisible time
		r.fillLiteTopics(1, "other")
		require.Equal(t, map[string]int{"other": 1}, countByLiteTopic(r.receiveAsGo()))
		r.acknowledge("chat", "agents", slow[0])
	})
}
