// SPDX-License-Identifier: Apache-2.0

// A push consumer that fails, with its retry topic and its dead-letter queue.

package workload

import (
	"slices"
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

func retry(l *load) {
	l.useTopic(1, "")
	if l.consumers.sdk.grpc {
		deadLetters(l)
		return
	}
	l.subscribe(history.Subscription{})
	queues := slices.Concat(l.queues, l.createTopic(message.RetryTopic(l.topic), 1, ""), l.createTopic(message.DLQTopic(l.topic), 1, ""))
	l.consume("consumer", &puller{group: l.topic, sendBack: sendBack}, queues)
	l.produce(500*time.Millisecond, sendPlain)
}

// sendBack fails half of the deliveries. If the Broker does not take a message back, the client consumes it again itself.
func sendBack(c *client, op history.Op, m *message.Message) bool {
	if message.IsDLQTopic(op.Queue.Topic) || !c.misbehaves(2) {
		return false
	}
	if c.misbehaves(10) {
		c.sleep(c.upTo(5 * time.Second))
	}
	op.Kind = history.SendBack
	req := protocol.NewRequest(protocol.ConsumerSendMsgBack, &protocol.SendBackHeader{PhyOffset: m.PhyOffset,
		Group: op.Group, DelayLevel: pick[int32](c.random, 1, 2), OriginMsgID: m.UniqKey(), OriginTopic: c.topic, MaxReconsumeTimes: new(int32(2))})
	if c.profile != (profile{sdk: generic}) {
		req = addressed(op.Queue, req)
	}
	r := c.do(op, c.master(op.Queue.Broker), req)
	return r.ok() || (c.sdk == golang && r.Code > 0) // Go takes any response for a success
}

// deadLetters has a gRPC consumer that can never process some messages. The group owes them all the same, so an admin must find
// them in the dead-letter queue.
func deadLetters(l *load) {
	s := history.Subscription{Group: l.topic, Topic: l.topic, Pop: true, Ordered: l.oneIn(2), ByKey: true}
	l.createGRPCGroup(s, 2)
	l.env.History.Subscribe(s)
	l.spawn("consumer", receiver{group: l.topic, push: s.Ordered || l.oneIn(2), poisoned: true}.run)
	l.consume("admin", &puller{group: l.topic, own: true, acksOnly: true}, l.createTopic(message.DLQTopic(l.topic), 1, ""))
	l.produce(time.Second, sendPlain)
}
