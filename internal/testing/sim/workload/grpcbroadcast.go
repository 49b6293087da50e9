// SPDX-License-Identifier: Apache-2.0

// A group with consume.mode=broadcast: a push consumer, a simple consumer, and one that starts between the faults.

package workload

import (
	"time"

	"rocketd/internal/model/attribute"
	"rocketd/internal/testing/sim/history"
)

// GRPCBroadcast is the workload whose consumers each have their own group in the history.
const GRPCBroadcast = "grpc-broadcast"

func grpcBroadcast(l *load) {
	l.useTopic(2, "")
	l.setUp(groupRequest(l.topic, manyRetries, map[string]string{"+" + attribute.ConsumeMode: attribute.Broadcast}))
	start := func(role string, push bool, delay time.Duration) {
		r := receiver{group: l.topic, member: l.topic + "-" + role, push: push, unreliable: true}
		l.run(role, func(c *client) {
			if c.sleep(delay) {
				r.run(c)
			}
		})
	}
	start(consumerPair[0], true, time.Millisecond)
	start(consumerPair[1], false, time.Millisecond)
	start("consumer-late", l.oneIn(2), l.upTo(2*time.Minute))
	l.produce(500*time.Millisecond, sendPlain)
}

// subscribeMember records that a broadcast client is owed every message from now on, because its start has returned.
func (r receiver) subscribeMember(c *client) {
	c.env.History.Subscribe(history.Subscription{Group: r.member, Topic: c.topic, Since: c.env.History.Now(), Pop: true, Ordered: r.push, Broadcast: true})
}
