// SPDX-License-Identifier: Apache-2.0

// The requests of POP consumers. Java: MQClientAPIImpl.processPopResponse.

package workload

import (
	"fmt"
	"strings"
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const popSuspend = 3 * time.Second

// popped is a delivery that its consumer holds.
type popped struct {
	history.Op
	topic, liteTopic string // as acks name them
	handle           protocol.PopReceipt
}

// pop requests messages from all queues of the workload's topic on one Broker.
func (c *client) pop(broker string, h protocol.PopHeader) ([]*popped, response) {
	addr, parked := c.findMaster(broker), popSuspend
	if c.sdk != generic && h.PollMs > 0 {
		parked, h.PollMs = c.sdk.suspend, c.sdk.suspend.Milliseconds()
	}
	if c.hasDefaults() && c.topic != Lagging { // whose first pop comes late
		h.InitMode = protocol.PopInitMax
	}
	h.Topic, h.QueueID, h.MaxMsgNums, h.BornMs = c.topic, -1, pick[int32](c.random, 4, 32), c.env.Now().UnixMilli()
	r := c.poll(addr, protocol.NewRequest(protocol.PopMessage, &h), parked)
	return c.received(broker, h.ConsumerGroup, r), r
}

// received records the deliveries in a response. Without any, it waits before the next request.
func (c *client) received(broker, group string, r response) (all []*popped) {
	for _, m := range r.messages() {
		p := &popped{topic: c.topic, handle: receiptOf(broker, m, r)}
		if p.handle.Retry != protocol.PopFromTopic {
			p.topic = message.PopRetryTopic(c.topic, group)
		}
		q := history.Queue{Broker: broker, Topic: p.topic, ID: p.handle.QueueID}
		if name, ok := m.Property(message.PropLiteTopic); ok {
			q.Topic = message.LMQPrefix + "$" + c.topic + "$" + name
			q.Generation = int(c.pauses.Load()) // an idle lite topic expires, and no client holds its offsets
			p.liteTopic, p.handle.Offset = name, offsetIn(q, m)
		}
		p.Op = history.Op{Kind: history.Deliver, Subject: SubjectIn(m), Group: group, Queue: q, Offset: p.handle.Offset,
			Lease: time.Duration(p.handle.InvisibleMs) * time.Millisecond, Receipt: int(c.serial.Add(1))}
		p.Key, _ = m.Property(message.PropShardingKey)
		c.delivered(p.Op, r)
		all = append(all, p)
	}
	if all == nil {
		c.sleep(r.start + c.sdk.backoff - c.env.History.Now())
	}
	return all
}

func receiptOf(broker string, m *message.Message, r response) protocol.PopReceipt {
	if text, ok := m.Property(message.PropPopCK); ok {
		receipt, err := protocol.ParsePopReceipt(text)
		must(err)
		return receipt
	}
	receipt := protocol.PopReceipt{Retry: protocol.PopFromTopic, BrokerName: broker, QueueID: m.QueueID, Offset: m.QueueOffset,
		PopTimeMs: r.number("popTime"), InvisibleMs: r.number("invisibleTime"), ReviveQueue: int32(r.number("reviveQid"))}
	for entry := range strings.SplitSeq(r.text("startOffsetInfo"), ";") {
		if text, ok := strings.CutPrefix(entry, fmt.Sprintf("%s %d ", receipt.Retry, m.QueueID)); ok {
			_, err := fmt.Sscan(text, &receipt.StartOffset)
			must(err)
		}
	}
	return receipt
}

func (c *client) ack(p *popped) bool {
	p.Kind, p.Lease = history.Ack, 0
	return c.alive() && c.do(p.Op, c.master(p.Queue.Broker), protocol.NewRequest(protocol.AckMessage, &protocol.AckHeader{ConsumerGroup: p.Group,
		Topic: p.topic, LiteTopic: p.liteTopic, QueueID: p.Queue.ID, Offset: p.Offset, ExtraInfo: p.handle.String()})).ok()
}

// extend changes the invisible time, which replaces the receipt handle.
func (c *client) extend(p *popped, invisible time.Duration) bool {
	p.Kind, p.Lease = history.Extend, invisible
	r := c.do(p.Op, c.master(p.Queue.Broker), protocol.NewRequest(protocol.ChangeMessageInvisibleTime, &protocol.ChangeInvisibleHeader{
		ConsumerGroup: p.Group, Topic: p.topic, QueueID: p.Queue.ID, Offset: p.Offset, ExtraInfo: p.handle.String(), InvisibleMs: invisible.Milliseconds()}))
	if r.ok() {
		p.handle.StartOffset, p.handle.PopTimeMs = p.Offset, r.number("popTime")
		p.handle.InvisibleMs, p.handle.ReviveQueue = r.number("invisibleTime"), int32(r.number("reviveQid"))
	}
	return r.ok()
}

// popPair starts two consumers that each repeat step for every replica group.
func (l *load) popPair(step func(c *client, broker string)) {
	for _, role := range consumerPair {
		l.spawn(role, func(c *client) {
			for _, broker := range l.env.Brokers {
				go c.repeat(c.upTo(time.Millisecond, time.Second), func() {
					step(c, broker)
					// A backlog makes larger batches, and lets a power loss drop the record of a pop but keep its messages.
					if c.misbehaves(3) {
						c.sleep(c.upTo(4 * time.Second))
					}
				})
			}
		})
	}
}

// delivered records a delivery, unless routes replicate the topic: the checks of deliveries assume one cluster.
func (c *client) delivered(op history.Op, r response) {
	if c.topic != routeWorkload {
		c.observe(op, r)
	}
}
