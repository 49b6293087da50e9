// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/internal/model/rpc"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/rmqtest"
)

const maxReceiveDelay = 100 * time.Millisecond

var secondName = rmqtest.Config("brokerName", "broker-b")

// joinCluster registers the Broker of b with the NameServer of a.
func joinCluster(t *testing.T, a, b *rmqtest.Server) {
	dialRemoting(t, b.BrokerAddr(), "root", "pw").expect(protocol.Success, protocol.UpdateBrokerConfig, "", "namesrvAddr="+a.NamesrvAddr())
	time.Sleep(time.Second)
}

// startTwoMasters starts broker-a and broker-b with the topic "orders".
func startTwoMasters(t *testing.T) (a, b *rmqtest.Server) {
	a, b = startServers(t), startServers(t, secondName)
	a.CreateTopic("orders", 1)
	b.CreateTopic("orders", 1)
	joinCluster(t, a, b)
	return a, b
}

// withTwoMasters runs a test with a client of broker-a's own Proxy, and with one of mqproxy.
func withTwoMasters(t *testing.T, test func(t *testing.T, a, b *rmqtest.Server, r *rawClient)) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, *rmqtest.Server) string{"broker": serveLocal, "mqproxy": serveCluster} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				a, b := startTwoMasters(t)
				test(t, a, b, dial(t, start(t, a), "c"))
			})
		})
	}
}

// storeOrder stores a message whose body is also its tag.
func storeOrder(t *testing.T, srv *rmqtest.Server, body string) {
	callBroker(t, srv, remotingtest.Request(protocol.SendMessageV2, sendFields+"orders i=TAGS\x01"+body+"\x02", body), nil)
}

// simpleCall is a receive call of a simple consumer.
type simpleCall struct {
	v2.MessagingService_ReceiveMessageClient
	r *rawClient
}

// await starts a call for one message that names broker-a, and lets it wait for a moment.
func (r *rawClient) await(changes ...func(*v2.ReceiveMessageRequest)) simpleCall {
	req := &v2.ReceiveMessageRequest{
		Group: resource("billing"), MessageQueue: &v2.MessageQueue{Topic: resource("orders"), Broker: &v2.Broker{Name: "broker-a"}},
		BatchSize: 1, FilterExpression: &v2.FilterExpression{Expression: "*"}, InvisibleDuration: durationpb.New(time.Hour),
	}
	for _, change := range changes {
		change(req)
	}
	stream, err := r.ReceiveMessage(r.ctx(), req)
	require.NoError(r.t, err)
	time.Sleep(30 * time.Millisecond)
	return simpleCall{stream, r}
}

func withTag(tag string) func(*v2.ReceiveMessageRequest) {
	return func(req *v2.ReceiveMessageRequest) { req.FilterExpression.Expression = tag }
}

func namingSecond(req *v2.ReceiveMessageRequest) { req.MessageQueue.Broker.Name = "broker-b" }

// gets requires the call to return this message within maxReceiveDelay.
func (c simpleCall) gets(body string) *v2.Message {
	c.r.t.Helper()
	began, got := time.Now(), c.r.all(c)
	require.Len(c.r.t, got, 1)
	require.Equal(c.r.t, body, string(got[0].Body))
	require.Less(c.r.t, time.Since(began), maxReceiveDelay)
	return got[0]
}

func (c simpleCall) code() v2.Code {
	resp, err := c.Recv()
	require.NoError(c.r.t, err)
	return resp.GetStatus().GetCode()
}

func TestAnyMasterDeliversRetriesAndTakesDeadLetters(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, _, b *rmqtest.Server, r *rawClient) {
		call := r.await()
		time.Sleep(12 * time.Second)
		storeOrder(t, b, "m")
		changed, err := r.ChangeInvisibleDuration(r.ctx(), &v2.ChangeInvisibleDurationRequest{
			Topic: resource("orders"), Group: resource("billing"), InvisibleDuration: durationpb.New(time.Second),
			ReceiptHandle: call.gets("m").SystemProperties.GetReceiptHandle(),
		})
		require.NoError(t, err)
		require.Equal(t, v2.Code_OK, changed.Status.Code)
		call = r.await()
		b.WaitFor("the retry", func() bool { _, ok := testparts.Of(b).Broker.Topic("%RETRY%billing_orders"); return ok })
		retry := call.gets("m").SystemProperties
		require.EqualValues(t, 2, retry.GetDeliveryAttempt())
		_, err = r.ForwardMessageToDeadLetterQueue(r.ctx(), &v2.ForwardMessageToDeadLetterQueueRequest{
			Topic: resource("orders"), Group: resource("billing"), ReceiptHandle: retry.GetReceiptHandle(),
		})
		require.NoError(t, err)
		require.Len(t, b.Messages("%DLQ%billing"), 1)
	})
}

func TestAnyMasterGetsItsTurnAndHidesOnlyWhatItDelivers(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, a, b *rmqtest.Server, r *rawClient) {
		for range 3 {
			storeOrder(t, a, "a")
			storeOrder(t, b, "b")
		}
		for _, body := range "ababab" {
			m := r.await().gets(string(body))
			require.Equal(t, 1, a.InFlight("billing")+b.InFlight("billing"))
			r.acknowledge("orders", "billing", m)
		}
	})
}

func TestAnyMasterSkipsFilteredMessages(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, _, b *rmqtest.Server, r *rawClient) {
		call := r.await(withTag("mine"))
		storeOrder(t, b, "other")
		time.Sleep(6 * time.Second)
		require.EqualValues(t, 1, b.Offsets("billing")[0].Next)
		storeOrder(t, b, "mine")
		call.gets("mine")
	})
}

func TestAnyMasterResumesAHeldQueue(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, _, b *rmqtest.Server, r *rawClient) {
		makeGroup(t, b, "billing", func(g *protocol.GroupConfig) { g.Attributes = map[string]string{"+subscription.hold": "true"} })
		other := dial(t, r.conn.Target(), "other")
		x, y := r.await(withTag("x")), other.await(withTag("y"))
		storeOrder(t, b, "x")
		x.gets("x")
		storeOrder(t, b, "x")
		storeOrder(t, b, "y")
		time.Sleep(1500 * time.Millisecond)
		r.await(withTag("x")).gets("x")
		y.gets("y")
	})
}

func requireOrderedDelivery(t *testing.T, b *rmqtest.Server, r *rawClient) {
	makeOrderedGroup(t, b, "billing")
	storeOrder(t, b, "1")
	storeOrder(t, b, "2")
	first, call := r.await().gets("1"), r.await()
	time.Sleep(1500 * time.Millisecond)
	require.Equal(t, 1, b.InFlight("billing"))
	r.acknowledge("orders", "billing", first)
	call.gets("2")
}

func TestAnyMasterKeepsTheOrder(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, _, b *rmqtest.Server, r *rawClient) { requireOrderedDelivery(t, b, r) })
}

// consumeCounter counts the requests of receive calls.
type consumeCounter struct {
	proxy.Brokers
	neverWakes                  bool // notification requests end only with their polling time
	pops, notifications, parked atomic.Int32
}

func (b *consumeCounter) Handle(ctx context.Context, broker string, who remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	switch req.Code {
	case protocol.PopMessage:
		b.pops.Add(1)
	case protocol.Notification:
		b.notifications.Add(1)
		b.parked.Add(1)
		defer b.parked.Add(-1)
		if b.neverWakes {
			time.Sleep(time.Duration(rpc.IntField(req, "pollTime")) * time.Millisecond)
			return &protocol.Command{}, nil
		}
	}
	return b.Brokers.Handle(ctx, broker, who, req)
}

// A Java Broker wakes no notification request when an acknowledgement unblocks a queue.
func TestAnyMasterIsPoppedAfterAnOrderedAck(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, b := startTwoMasters(t)
		requireOrderedDelivery(t, b, dial(t, serve(t, a, &consumeCounter{Brokers: clusterOf(a), neverWakes: true}), "c"))
	})
}

func TestAnyMasterHasOneParkedRequestForAllConsumers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, b := startTwoMasters(t)
		brokers := &consumeCounter{Brokers: clusterOf(a)}
		endpoint := serve(t, a, brokers)
		var calls []simpleCall
		for i := range 10 {
			calls = append(calls, dial(t, endpoint, strconv.Itoa(i)).await())
		}
		time.Sleep(4 * time.Second)
		require.EqualValues(t, 4, brokers.notifications.Load(), "a probe and a long poll for each master")
		calls[0].r.terminate() // closes the connections on which the requests are parked
		require.Equal(t, v2.Code_MESSAGE_NOT_FOUND, calls[0].code())
		time.Sleep(maxReceiveDelay)
		brokers.pops.Store(0)
		for range calls[1:] {
			require.EqualValues(t, 2, brokers.parked.Load())
			storeOrder(t, b, "m")
			synctest.Wait()
		}
		for _, call := range calls[1:] {
			call.gets("m")
		}
		require.EqualValues(t, 9, brokers.pops.Load())
		time.Sleep(6 * time.Second)
		require.Zero(t, brokers.parked.Load())
	})
}

func TestAnyMasterIsNotForPushConsumersOrOneMaster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, _ := startTwoMasters(t)
		a.CreateTopic("single", 1)
		brokers := &consumeCounter{Brokers: clusterOf(a)}
		r := dial(t, serve(t, a, brokers), "c")
		r.await(func(req *v2.ReceiveMessageRequest) { req.AutoRenew = true })
		r.await(func(req *v2.ReceiveMessageRequest) { req.AttemptId = new("1") })
		require.Empty(t, r.take("single", "billing"))
		require.EqualValues(t, 3, brokers.pops.Load())
		require.Zero(t, brokers.notifications.Load())
	})
}

func TestAnyMasterServesWhileAnotherIsDown(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, a, b *rmqtest.Server, r *rawClient) {
		call := r.await(namingSecond)
		b.Close()
		time.Sleep(2 * time.Second)
		storeOrder(t, a, "m")
		call.gets("m")
	})
}

func TestAnyMasterServesWhileAnotherHangs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, b := startTwoMasters(t)
		r := dial(t, serveCluster(t, a), "c")
		var undo []func()
		for _, code := range []int32{protocol.Notification, protocol.PopMessage, protocol.GetTopicConfig, protocol.GetSubscriptionGroupConfig} {
			undo = append(undo, a.Inject(rmqtest.Fault{On: rmqtest.Request(code), Delay: time.Hour}))
		}
		call := r.await()
		time.Sleep(7 * time.Second) // the first metadata queries time out
		for range 20 {
			storeOrder(t, b, "b")
			call.gets("b")
			time.Sleep(time.Second)
			call = r.await()
		}
		storeOrder(t, a, "a")
		for _, end := range undo {
			end()
		}
		time.Sleep(6 * time.Second) // the failed query for the group is cached
		call.gets("a")
	})
}

func TestAnyMasterReturnsTheMessagesOfAStalledPop(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, a, b *rmqtest.Server, r *rawClient) {
		call := r.await()
		b.Inject(rmqtest.Fault{On: rmqtest.Pulls, Delay: 10 * time.Second, Times: 1})
		storeOrder(t, b, "late")
		time.Sleep(1500 * time.Millisecond)
		storeOrder(t, a, "m")
		call.gets("m")
		time.Sleep(15 * time.Second)
		require.EqualValues(t, 1, r.await().gets("late").SystemProperties.GetDeliveryAttempt())
	})
}

func TestAnyMasterReportsRejections(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, a, b *rmqtest.Server, r *rawClient) {
		for _, srv := range []*rmqtest.Server{a, b} {
			makeGroup(t, srv, "billing", func(g *protocol.GroupConfig) { g.ConsumeEnable = false })
		}
		for range 10 {
			began := time.Now()
			require.Equal(t, v2.Code_FORBIDDEN, r.await().code())
			require.Less(t, time.Since(began), maxReceiveDelay)
		}
		makeGroup(t, a, "billing", func(*protocol.GroupConfig) {})
		storeOrder(t, a, "m")
		r.await().gets("m")
		first, second := r.await(), r.await(namingSecond)
		require.Equal(t, v2.Code_MESSAGE_NOT_FOUND, first.code())
		require.Equal(t, v2.Code_FORBIDDEN, second.code())
	})
}

func TestAnyMasterChecksTheUser(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		inner := rmqtest.Config("innerClientAuthenticationCredentials", `{"accessKey":"root","secretKey":"pw"}`)
		a, endpoint := securedShop(t, inner)
		b, _ := securedShop(t, inner, secondName)
		a.CreateUser("guest", "pw", "Sub Topic:orders", "Sub Group:billing")
		joinCluster(t, a, b)
		guest := dialAs(t, endpoint, "guest").await()
		storeOrder(t, b, "b")
		time.Sleep(2 * time.Second)
		dialAs(t, endpoint, "till").await().gets("b")
		storeOrder(t, a, "a")
		guest.gets("a")
	})
}

func TestAnyMasterServesLiteConsumers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a, b := startChat(t, lightQueues...), startChat(t, append([]rmqtest.Option{secondName}, lightQueues...)...)
		joinCluster(t, a, b)
		for i, endpoint := range []string{serveLocal(t, a), serveCluster(t, a)} {
			name := strconv.Itoa(i)
			r := dial(t, endpoint, name)
			r.sync(partialAdd, name)
			for _, srv := range []*rmqtest.Server{a, a, b, b} {
				call := r.await(func(req *v2.ReceiveMessageRequest) {
					req.Group, req.MessageQueue.Topic = resource("agents"), resource("chat")
				})
				callBroker(t, srv, remotingtest.Request(protocol.SendMessageV2, sendFields+"chat i=__LITE_TOPIC\x01"+name+"\x02", "m"), nil)
				r.acknowledge("chat", "agents", call.gets("m"))
			}
		}
	})
}

func TestAnyMasterDoesNotRecreateADeletedGroup(t *testing.T) {
	withTwoMasters(t, func(t *testing.T, a, b *rmqtest.Server, r *rawClient) {
		call := r.await()
		storeOrder(t, a, "m")
		call.gets("m")
		callBroker(t, b, remotingtest.Request(protocol.DeleteSubscriptionGroup, "groupName=billing", ""), nil)
		time.Sleep(6 * time.Second)
		_, exists := testparts.Of(b).Broker.Group("billing")
		require.False(t, exists)
	})
}
