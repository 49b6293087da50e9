// SPDX-License-Identifier: Apache-2.0

// How gRPC consumers receive messages. Java: PushConsumerImpl, SimpleConsumerImpl, LiteSubscriptionManager.

package workload

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
)

const (
	// PushInvisible is the Proxies' defaultInvisibleTimeMills and renewMaxTimeMillis, so they renew a message once. With the defaults,
	// a message whose response is lost would stay invisible for three hours.
	PushInvisible = 30 * time.Second
	firstRenewal  = time.Minute
	maxInvisible  = PushInvisible + firstRenewal

	liteSyncInterval = 30 * time.Second
)

// receiver is the configuration of a gRPC consumer.
type receiver struct {
	group      string
	member     string // the group of a broadcast client in the history
	tag, sql   string
	liteTopics []string
	push       bool
	unreliable bool // its listener is sometimes slow or fails
	poisoned   bool // its listener always fails for some messages
	revocable  bool // it can lose its permission, and with it its messages, at any time
}

// createGRPCGroup creates a group that pops once, because a new gRPC consumer starts at the latest message.
func (l *load) createGRPCGroup(s history.Subscription, retries int32) {
	group := protocol.NewGroupConfig(s.Group)
	group.RetryMaxTimes, group.ConsumeMessageOrderly = retries, s.Ordered
	l.setUp(jsonRequest(protocol.UpdateAndCreateSubscriptionGroup, group))
	h := &protocol.PopHeader{ConsumerGroup: s.Group, Topic: l.topic, QueueID: -1, MaxMsgNums: 1, Order: &s.Ordered,
		InitMode: protocol.PopInitMax, InvisibleMs: PushInvisible.Milliseconds(), BornMs: l.env.Now().Add(giveUpAfter).UnixMilli()}
	l.setUp(protocol.NewRequest(protocol.PopMessage, h), protocol.PollingTimeout, protocol.PullNotFound)
}

// receivePair starts two gRPC consumers or, with a remoting library, two that repeat step.
func (l *load) receivePair(r receiver, step func(c *client, broker string)) {
	if !l.consumers.sdk.grpc {
		l.popPair(step)
		return
	}
	r.unreliable = true
	r.push = l.oneIn(2) || (r.liteTopics != nil && l.consumers.sdk.language == protocol.LangPython) // it has no lite simple consumer
	l.spawn(consumerPair[0], r.run)
	l.redeploy(consumerPair[1], r.run)
	l.run("admin", func(c *client) { c.every(20*time.Second, func() { c.inspectConsumer(r) }) })
}

func (r receiver) filter() *v2.FilterExpression {
	if r.sql != "" {
		return &v2.FilterExpression{Type: v2.FilterType_SQL, Expression: r.sql}
	}
	return &v2.FilterExpression{Type: v2.FilterType_TAG, Expression: cmp.Or(r.tag, "*")}
}

func (r receiver) settings(topic string) *v2.Settings {
	kind := v2.ClientType_SIMPLE_CONSUMER
	switch {
	case r.liteTopics != nil && r.push:
		kind = v2.ClientType_LITE_PUSH_CONSUMER
	case r.liteTopics != nil:
		kind = v2.ClientType_LITE_SIMPLE_CONSUMER
	case r.push:
		kind = v2.ClientType_PUSH_CONSUMER
	}
	s := &v2.Subscription{Group: resource(r.group), Subscriptions: []*v2.SubscriptionEntry{{Topic: resource(topic), Expression: r.filter()}}}
	return &v2.Settings{ClientType: &kind, PubSub: &v2.Settings_Subscription{Subscription: s}}
}

func (r receiver) run(c *client) {
	if !c.startGRPC(r.settings(c.topic)) {
		return
	}
	if r.member != "" {
		r.subscribeMember(c)
	}
	if r.liteTopics != nil {
		go r.keepLiteTopics(c)
	}
	if r.push {
		r.followAssignments(c)
		return
	}
	for turn := 0; c.alive(); turn++ {
		queues := *c.grpc.queues.Load()
		if r.liteTopics != nil {
			queues = queues[:1]
		}
		req := r.request(queues[turn%len(queues)], pick(c.random, 5*time.Second, c.sdk.suspend))
		req.InvisibleDuration = durationpb.New(pick(c.random, 15*time.Second, PushInvisible))
		r.receive(c, req)
		c.sleep(c.upTo(time.Second)) // the application's loop; a backlog makes larger batches
	}
}

// followAssignments keeps a receive call open for each assigned queue.
func (r receiver) followAssignments(c *client) {
	var assigned atomic.Pointer[[]history.Queue]
	started := map[history.Queue]bool{}
	c.repeat(c.sdk.rebalance, func() {
		req := &v2.QueryAssignmentRequest{Topic: resource(c.topic), Group: resource(r.group), Endpoints: c.grpc.endpoints}
		for _, ch := range c.grpc.channels {
			result, _ := invoke(c, ch.QueryAssignment, req)
			var queues []history.Queue
			for _, a := range result.GetAssignments() {
				queues = append(queues, history.Queue{Broker: a.MessageQueue.Broker.Name, ID: a.MessageQueue.Id})
			}
			if queues == nil {
				continue
			}
			assigned.Store(&queues)
			for i, q := range queues {
				if !started[q] {
					started[q] = true
					go r.receiveWhile(c, result.Assignments[i].MessageQueue, func() bool { return slices.Contains(*assigned.Load(), q) })
				}
			}
			return
		}
	})
}

func (r receiver) receiveWhile(c *client, q *v2.MessageQueue, assigned func() bool) {
	req := r.request(q, c.sdk.suspend)
	req.AutoRenew = r.liteTopics == nil || c.sdk.language != protocol.LangGo
	req.InvisibleDuration = durationpb.New(PushInvisible)
	c.repeat(time.Second, func() {
		for timedOut := false; c.alive() && assigned(); {
			if !timedOut { // a repeated attempt id gets the messages of a lost response
				req.AttemptId = new(fmt.Sprint("attempt-", c.serial.Add(1)))
			}
			start := time.Now()
			timedOut = r.receive(c, req).Code == noResponse && time.Since(start) >= c.sdk.pollTimeout
		}
	})
}

func (r receiver) request(q *v2.MessageQueue, suspend time.Duration) *v2.ReceiveMessageRequest {
	return &v2.ReceiveMessageRequest{Group: resource(r.group), MessageQueue: q, FilterExpression: r.filter(), BatchSize: 32,
		LongPollingTimeout: durationpb.New(suspend)}
}

// receive makes one call, and passes its messages to the listener.
func (r receiver) receive(c *client, req *v2.ReceiveMessageRequest) response {
	ch := c.grpc.channelTo(req.MessageQueue.Broker.Name)
	messages, result := c.readBatch(ch, req)
	switch {
	case !c.alive():
	case result.ok():
		var batch []*held
		for _, m := range messages {
			batch = append(batch, r.hold(c, ch, m, req.InvisibleDuration.AsDuration(), result))
		}
		go r.listen(c, batch)
	case result.Code == int32(v2.Code_MESSAGE_NOT_FOUND):
		c.sleep(50 * time.Millisecond) // a Proxy that does not park the call would otherwise use up the CPU time
	default:
		c.sleep(c.sdk.backoff)
	}
	return result
}

// readBatch returns the messages of a stream that has ended without an error. Clients discard those of any other.
func (c *client) readBatch(ch *channel, req *v2.ReceiveMessageRequest) (batch []*v2.Message, r response) {
	ctx, cancel := c.within(c.timeout + req.LongPollingTimeout.AsDuration())
	defer cancel()
	start := c.env.History.Now()
	var status *v2.Status
	stream, err := ch.ReceiveMessage(ctx, req)
	for err == nil {
		var next *v2.ReceiveMessageResponse
		if next, err = stream.Recv(); next.GetMessage() != nil {
			batch = append(batch, next.GetMessage())
		}
		status = cmp.Or(next.GetStatus(), status)
	}
	if !errors.Is(err, io.EOF) {
		return nil, grpcResponse(nil, err)
	}
	r = grpcResponse(status, nil)
	r.start = start
	return batch, r
}

// keepLiteTopics subscribes to the lite topics one by one, and then resends the whole set. Sometimes the application leaves a
// lite topic for a while.
func (r receiver) keepLiteTopics(c *client) {
	change := func(action v2.LiteSubscriptionAction, names ...string) {
		for _, ch := range c.grpc.channels {
			invoke(c, ch.SyncLiteSubscription, &v2.SyncLiteSubscriptionRequest{Action: action, Topic: resource(c.topic), Group: resource(r.group),
				LiteTopicSet: names})
		}
	}
	for _, name := range r.liteTopics {
		change(v2.LiteSubscriptionAction_PARTIAL_ADD, name)
	}
	c.every(liteSyncInterval, func() {
		change(v2.LiteSubscriptionAction_COMPLETE_ADD, r.liteTopics...)
		if name := pick(c.random, r.liteTopics...); c.misbehaves(2) {
			change(v2.LiteSubscriptionAction_PARTIAL_REMOVE, name)
			c.sleep(c.upTo(5 * time.Second))
			change(v2.LiteSubscriptionAction_PARTIAL_ADD, name)
		}
	})
}
