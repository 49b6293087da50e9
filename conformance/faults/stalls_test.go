// SPDX-License-Identifier: Apache-2.0

// stalls_test.go: faults of consumers, each of which must be reported with its own cause.

package faults_test

import (
	"context"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// wireConsumer is a member of the scene's group that sends only the requests that a case tells it to.
type wireConsumer struct {
	s              *scene
	a              *adminclient.Admin
	id, expression string
}

func (s *scene) wireConsumer(id, consumeType, expression string) *wireConsumer {
	c := &wireConsumer{s, s.admin(s.t), id, expression}
	c.call(adminclient.Request(protocol.HeartBeat, protocol.Empty{}), protocol.Heartbeat{ClientID: id, ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: s.group, ConsumeType: consumeType, MessageModel: protocol.Clustering, ConsumeFromWhere: protocol.ConsumeFromFirstOffset,
		SubscriptionDataSet: []protocol.SubscriptionData{{Topic: s.topic, SubString: expression}},
	}}})
	return c
}

func (c *wireConsumer) call(req *protocol.Command, body any) {
	if body != nil {
		req.Body, _ = fastjson.Marshal(body)
	}
	_, err := c.a.CallBroker(c.s.master, req)
	require.NoError(c.s.t, err)
}

func (c *wireConsumer) pull(offset int64) {
	c.call(adminclient.Request(protocol.LitePullMessage, protocol.PullHeader{
		ConsumerGroup: c.s.group, Topic: c.s.topic, QueueOffset: offset, MaxMsgNums: 32, SysFlag: protocol.PullFlagSubscription, Subscription: c.expression,
	}), nil)
}

func (c *wireConsumer) leave() {
	c.call(adminclient.Request(protocol.UnregisterClient, protocol.UnregisterClientHeader{ClientID: c.id, ConsumerGroup: c.s.group}), nil)
}

// subscribesTo is a fault in which a consumer's tag expression matches none of the messages, whose tag is "paid".
func subscribesTo(expression, level, says string) fault {
	return fault{name: "a consumer subscribes to the tag " + expression, want: "matches-nothing/GROUP", level: level, says: says, inject: func(s *scene) {
		s.create("", "")
		s.wireConsumer("app", protocol.ConsumePassively, expression)
		s.send(minSampled)
	}}
}

const (
	stalled    = "queue-stalled/GROUP"
	minSampled = 5
)

var stallFaults = []fault{
	{name: "an orderly listener fails one message forever", source: "apache/rocketmq#5441", want: stalled, level: critical, says: "keeps failing one message", skip: true, inject: func(s *scene) {
		s.create("", "")
		s.send(4)
		c, err := rocketmq.NewPushConsumer(consumer.WithNameServer(s.names), consumer.WithGroupName(s.group), consumer.WithInstance(uniqueName("consumer")), consumer.WithConsumerOrder(true))
		require.NoError(s.t, err)
		require.NoError(s.t, c.Subscribe(s.topic, everything, func(context.Context, ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			return consumer.SuspendCurrentQueueAMoment, nil
		}))
		require.NoError(s.t, c.Start())
		s.t.Cleanup(func() { _ = c.Shutdown() })
	}},
	{name: "a listener hangs on one message", source: "apache/rocketmq#2422", want: stalled, level: critical, says: "threads have finished other messages", skip: true, inject: func(s *scene) {
		s.create("", "")
		s.send(4)
		hang, _ := s.hang()
		s.pushConsumer(everything, func(m *primitive.MessageExt) bool { return m.QueueOffset > 0 || hang(m) })
	}},
	{name: "a consumer is suspended", want: stalled, level: critical, says: "resume()", inject: func(s *scene) {
		s.create("", "")
		c := s.pushConsumer(everything, succeed)
		s.awaitConsumer()
		c.Suspend()
		s.keepSending(s.producer())
	}},
	{name: "two consumers are assigned one queue", source: "apache/rocketmq-client-go#419", want: "allocation-differs/GROUP", level: warning, says: "both get its messages", inject: func(s *scene) {
		s.create("", "")
		for range 2 {
			s.pushConsumer(everything, succeed, consumer.WithStrategy(func(_, _ string, all []*primitive.MessageQueue, _ []string) []*primitive.MessageQueue { return all }))
		}
	}},
	{name: "a pull consumer never commits, and repeats messages", want: stalled, level: warning, says: "does not commit", inject: func(s *scene) {
		s.create("", "")
		c := s.wireConsumer("app", protocol.ConsumeActively, "*")
		s.send(4)
		c.pull(0)
		c.pull(0) // as after a restart
	}},
	{name: "a pull consumer stops pulling", want: stalled, level: critical, says: "does not request messages", inject: func(s *scene) {
		s.create("", "")
		s.commit(0)
		s.wireConsumer("app", protocol.ConsumeActively, "*")
		s.send(1)
	}},
	{name: "a client that is gone holds a queue lock", want: stalled, level: warning, says: "The lock belongs to crashed", inject: func(s *scene) {
		s.create("", "")
		s.send(1)
		s.wireConsumer("app", protocol.ConsumePassively, "*").call(adminclient.Request(protocol.LockBatchMQ, protocol.Empty{}), protocol.LockBatch{
			ConsumerGroup: s.group, ClientID: "crashed", MQSet: []protocol.MessageQueue{{Topic: s.topic, BrokerName: "broker-a"}},
		})
	}},
	{name: "a popped message stays invisible for an hour", want: stalled, level: warning, says: "redelivered in 59 min", inject: func(s *scene) {
		s.create("", "")
		s.commit(0)
		s.send(1)
		s.simpleConsumer(1, time.Hour, ignore)
	}},
	{name: "an unacknowledged message blocks a FIFO queue", want: stalled, level: critical, says: "FIFO message blocks", inject: func(s *scene) {
		s.create("-a +message.type=FIFO", "-o true")
		s.commit(0)
		s.send(2)
		s.simpleConsumer(1, time.Hour, ignore)
	}},
	{name: "an unacknowledged message blocks its key", want: stalled, level: critical, says: `Its message group is "order-7"`, inject: func(s *scene) {
		s.create("-r 2 -w 2 -a +message.type=FIFO", "-o true")
		s.sendKeyed("order-7", 2)
		s.simpleConsumer(1, time.Hour, ignore)
	}},
	{name: "a stuck key fills the window", want: stalled, level: critical, says: `"order-7" has 4,096 of its 4,096 messages`, inject: func(s *scene) {
		s.create("-r 2 -w 2 -a +message.type=FIFO", "-o true")
		s.sendKeyed("order-7", 4100)
		s.simpleConsumer(1, time.Hour, ignore)
	}},
	{name: "processing takes longer than the invisible time", want: "acks-late/GROUP", level: warning, says: "came too late", inject: func(s *scene) {
		s.create("", "")
		s.send(1)
		c := s.wireConsumer("app", protocol.ConsumePop, "*")
		s.repeat(time.Second, func(context.Context) {
			receipt := protocol.PopReceipt{PopTimeMs: s.clock.Now().UnixMilli() - 45_000, InvisibleMs: 30_000, Retry: "0", BrokerName: "broker-a"}
			_, _ = c.a.CallBroker(s.master,
				adminclient.Request(protocol.AckMessage, protocol.AckHeader{ConsumerGroup: s.group, Topic: s.topic, ExtraInfo: receipt.String()}))
		})
	}},
	{name: "consumers mix clustering and broadcasting", want: "models-differ/GROUP", level: critical, says: "but app clustering", inject: func(s *scene) {
		s.create("", "-d true")
		s.wireConsumer("app", protocol.ConsumePassively, "*")
		s.pushConsumer(everything, succeed, consumer.WithConsumerModel(consumer.BroadCasting))
	}},
	{name: "consumers mix orderly and concurrent listeners", want: "listeners-differ/GROUP", level: warning, inject: func(s *scene) {
		s.create("", "")
		s.pushConsumer(everything, succeed)
		s.pushConsumer(everything, succeed, consumer.WithConsumerOrder(true))
	}},
	{name: "a broadcasting consumer is suspended", want: stalled, level: warning, says: "broadcasting consumer is stalled", inject: func(s *scene) {
		s.create("", "-d true")
		done := make(chan struct{}, 1)
		c := s.pushConsumer(everything, func(*primitive.MessageExt) bool {
			select {
			case done <- struct{}{}:
			default:
			}
			return true
		}, consumer.WithConsumerModel(consumer.BroadCasting))
		s.keepSending(s.producer())
		await(s.t, "a message", func() bool { return len(done) > 0 })
		c.Suspend()
	}},
	{name: "a consumer keeps restarting", want: "rebalancing/GROUP", level: warning, says: "restarting", inject: func(s *scene) {
		s.create("", "")
		s.wireConsumer("steady", protocol.ConsumePassively, "*")
		for range 4 {
			s.wireConsumer("restarting", protocol.ConsumePassively, "*").leave()
			sleep(s.t.Context(), time.Second)
		}
	}},
	subscribesTo("TAGS='paid' AND a=1", critical, "looks like SQL92"),
	subscribesTo("paid,shipped", critical, "Separate tags with ||"),
	subscribesTo("Paid", critical, "case-sensitive"),
	subscribesTo("refunded", warning, `Their tags: "paid"`),
	{name: "a consumer misspells its topic", want: "wrong-topic/GROUP", level: warning, says: "receives messages, and has no consumer group", inject: func(s *scene) {
		s.create("", "")
		s.send(1)
		s.topic = strings.ToUpper(s.topic)
		s.wireConsumer("app", protocol.ConsumePassively, "*")
	}},
	{name: "a topic has traffic and no group", want: "topic-unread/TOPIC", level: warning, inject: func(s *scene) {
		s.create("", "")
		s.keepSending(s.producer())
	}},
	{name: "a group is missing on one Broker", want: blocked, level: critical, says: "does not exist on broker-b", serverSide: true, inject: func(s *scene) {
		s.alone(defaultThresholds)
		other := s.addBroker("broker-b")
		s.create("", "")
		s.wireConsumer("app", protocol.ConsumePassively, "*")
		s.run("updateTopic -t TOPIC -r 1 -w 1 -b " + other.addr)
		s.awaitRegistered(s.t, s.names[0], other.addr)
		await(s.t, "the route", func() bool {
			route, err := s.admin(s.t).Route(s.topic)
			return err == nil && len(route.QueueDatas) == 2
		})
		s.send(4)
	}},
}

// sendKeyed stores messages of one message group in queue 0.
func (s *scene) sendKeyed(key string, count int) {
	p := s.producer(producer.WithQueueSelector(producer.NewManualQueueSelector()))
	for ; count > 0; count -= 100 {
		var batch []*primitive.Message
		for range min(count, 100) {
			m := s.message()
			m.WithProperty("__SHARDINGKEY", key)
			m.Queue = &primitive.MessageQueue{Topic: s.topic, BrokerName: "broker-a"}
			batch = append(batch, m)
		}
		_, err := p.SendSync(s.t.Context(), batch...)
		require.NoError(s.t, err)
	}
}
