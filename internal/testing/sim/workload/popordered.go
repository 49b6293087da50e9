// SPDX-License-Identifier: Apache-2.0

// Two POP consumers of an ordered group.

package workload

import (
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
)

func popOrdered(l *load) {
	l.useTopic(2, "")
	l.subscribe(history.Subscription{Pop: true, Ordered: true, ByKey: true})
	l.receivePair(receiver{group: l.topic}, func(c *client, broker string) {
		all, _ := c.pop(broker, protocol.PopHeader{ConsumerGroup: l.topic, Order: new(true), PollMs: popSuspend.Milliseconds(),
			InvisibleMs: pick[int64](c.random, 8000, 40000)})
		c.processInOrder(all)
	})
	l.produce(600*time.Millisecond, sendPlain)
}

// processInOrder acknowledges the messages of each sequence up to the first failure. The rest stay invisible.
// The second message fails most often, which leaves a partly acknowledged pop.
func (c *client) processInOrder(all []*popped) {
	failed := map[sequence]bool{}
	for i, p := range all {
		s := c.sequenceOf(&p.Op)
		failed[s] = failed[s] || c.misbehaves(25) || (i == 1 && c.misbehaves(3)) || c.failsKey(&p.Op) || !c.ack(p)
	}
}

// sequence identifies the messages that a consumer processes in order.
type sequence struct {
	queue history.Queue
	key   string
}

// sequenceOf returns a delivery's message group within its queue, or the whole queue if that may be the topic's only one. The Broker
// then locks the queue, and repeats all messages after a failed one, even acknowledged ones of other message groups.
func (l *load) sequenceOf(delivery *history.Op) sequence {
	if _, single := l.singleQueue.Load(delivery.Queue.Broker); single {
		return sequence{queue: delivery.Queue}
	}
	return sequence{delivery.Queue, delivery.Key}
}

// failsKey makes one message group fail often, so that the others get far ahead of the committed offset.
func (c *client) failsKey(delivery *history.Op) bool {
	return delivery.Key == "group0" && c.misbehaves(3)
}
