// SPDX-License-Identifier: Apache-2.0

// gRPC producers send message groups to a lagging ordered group, while an operator changes the topic's write queues.

package workload

import (
	"time"

	"rocketd/internal/model/placement"
	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
)

// KeyOrder is the workload whose sends name their message group in the history.
const KeyOrder = "key-order"

func keyOrder(l *load) {
	const maxQueues = 3
	l.useTopic(maxQueues, "")
	first := protocol.NewRequest(protocol.GetPlacement, &protocol.PlacementHeader{Topic: l.topic})
	placement.Claim{Local: l.producers.path == history.LocalProxy}.AddTo(first)
	l.setUp(first) // only Brokers that are up can agree on the first placement
	l.subscribe(history.Subscription{Pop: true, Ordered: true, ByKey: true})
	l.receivePair(receiver{group: l.topic}, func(c *client, broker string) {
		all, _ := c.pop(broker, protocol.PopHeader{ConsumerGroup: l.topic, Order: new(true), PollMs: popSuspend.Milliseconds(), InvisibleMs: 8000})
		c.processInOrder(all)
	})
	for range 2 {
		l.produce(400*time.Millisecond, sendPlain)
	}
	l.run("admin", func(c *client) {
		for c.sleep(c.upTo(5*time.Second, 40*time.Second)) {
			i := c.intN(len(l.env.Brokers))
			h := &protocol.CreateTopicHeader{Topic: l.topic, DefaultTopic: "TBW102", ReadQueueNums: maxQueues, WriteQueueNums: int32(1 + c.intN(maxQueues)),
				Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag}
			if i > 0 && c.oneIn(3) { // the replica group leaves the placement, and a later change adds it again
				h.Perm = protocol.PermRead
			}
			if !c.quiet.Load() {
				if h.WriteQueueNums == 1 {
					l.singleQueue.Store(l.env.Brokers[i], true)
				}
				r := c.call(l.Master(l.env.Brokers[i]), protocol.NewRequest(protocol.UpdateAndCreateTopic, h))
				l.env.History.Notef("%s has %d write queues on %s, with permission %d: error %v", l.topic, h.WriteQueueNums, l.env.Brokers[i], h.Perm, r.err())
			}
		}
	})
}
