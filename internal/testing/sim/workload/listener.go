// SPDX-License-Identifier: Apache-2.0

// What gRPC consumers do with their messages. Java: ProcessQueueImpl, FifoConsumeService, StandardConsumeService.

package workload

import (
	"cmp"
	"context"
	"strings"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// renewalAfter is the earliest time after a delivery at which a Proxy with the Broker's clock renews it (renewAheadTimeMillis).
const renewalAfter = PushInvisible - 11*time.Second

// held is a delivery by gRPC.
type held struct {
	history.Op
	group   string // in requests
	channel *channel
	system  *v2.SystemProperties
	done    func() // must be called when the Proxy no longer has the message
}

// hold records a delivery. For a push consumer it also records when the Proxy may change the invisible time on its own.
func (r receiver) hold(c *client, ch *channel, m *v2.Message, lease time.Duration, result response) *held {
	handle, err := protocol.ParsePopReceipt(m.SystemProperties.GetReceiptHandle())
	must(err)
	q := history.Queue{Broker: handle.BrokerName, Topic: c.topic, ID: handle.QueueID}
	if name := m.SystemProperties.GetLiteTopic(); name != "" {
		q.Topic, q.Generation = message.LMQPrefix+"$"+c.topic+"$"+name, int(c.pauses.Load())
	} else if handle.Retry != protocol.PopFromTopic {
		q.Topic = message.PopRetryTopic(c.topic, r.group)
	}
	h := &held{group: r.group, channel: ch, system: m.SystemProperties, done: func() {}}
	h.Op = history.Op{Kind: history.Deliver, Subject: c.grpcSubject(m), Group: cmp.Or(r.member, r.group), Queue: q, Offset: handle.Offset,
		Lease: lease, Receipt: int(c.serial.Add(1)), Key: m.SystemProperties.GetMessageGroup()}
	c.compareGRPC(h.Subject, m, result)
	c.delivered(h.Op, result)
	if r.revocable {
		c.giveUp(h)
	}
	if r.push {
		done := make(chan struct{})
		h.done = func() { close(done) }
		go c.recordRenewal(h, done)
	}
	return h
}

func (c *client) recordRenewal(h *held, done <-chan struct{}) {
	stop := context.AfterFunc(c.ctx, func() { c.giveUp(h) }) // the Proxy returns the messages of a client that has left
	select {
	case <-done:
	case <-time.After(renewalAfter - c.env.History.ClockSkew):
		c.record(h.op(history.Renew, firstRenewal))
		<-done
	}
	stop()
}

func (h *held) op(kind history.Kind, lease time.Duration) history.Op {
	op := h.Op
	op.Kind, op.Lease = kind, lease
	return op
}

// giveUp records that the message may become visible at any time.
func (c *client) giveUp(h *held) {
	end := c.begin(new(h.op(history.Extend, 0)))
	end(failure(noResponse, "given up"))
}

func isPoison(subject string) bool { return strings.HasSuffix(subject, "7") }

// process runs the listener, and reports whether it has succeeded.
func (r receiver) process(c *client, h *held) bool {
	if r.unreliable && r.push && c.misbehaves(60) {
		c.sleep(c.upTo(firstRenewal))
	}
	failed := (r.poisoned && isPoison(h.Subject)) || (r.unreliable && c.misbehaves(8))
	return !failed
}

func (r receiver) listen(c *client, batch []*held) {
	ordered := r.liteTopics != nil || c.grpc.effective.Load().GetSubscription().GetFifo()
	switch {
	case r.push && ordered:
		for _, h := range batch {
			r.pushInOrder(c, h)
		}
	case r.push:
		for _, h := range batch {
			go r.pushUnordered(c, h)
		}
	case ordered:
		failed := map[sequence]bool{}
		for _, h := range batch {
			s := c.sequenceOf(&h.Op)
			failed[s] = failed[s] || c.misbehaves(25) || c.failsKey(&h.Op) || !c.acknowledge(h).ok()
		}
	default:
		r.processBatch(c, batch)
	}
}

// pushInOrder retries a message locally, and forwards it to the dead-letter queue after its last attempt.
func (r receiver) pushInOrder(c *client, h *held) {
	limit := c.grpc.effective.Load().GetBackoffPolicy().GetMaxAttempts()
	for attempt := h.system.GetDeliveryAttempt(); !r.process(c, h); attempt++ {
		if attempt >= limit {
			c.giveUp(h)
			c.settle(h, func() response { return c.forwardToDLQ(h, limit) })
			return
		}
		c.sleep(time.Second)
	}
	c.settle(h, func() response { return c.acknowledge(h) })
}

func (r receiver) pushUnordered(c *client, h *held) {
	if r.process(c, h) {
		c.settle(h, func() response { return c.acknowledge(h) })
	} else {
		c.settle(h, func() response { return c.changeInvisible(h, pick(c.random, time.Second, 5*time.Second)) })
	}
}

// settle repeats a push consumer's call until it succeeds or the receipt handle is invalid. The libraries pause for a second each
// time; longer pauses save CPU time during an outage.
func (c *client) settle(h *held, call func() response) {
	for pause := time.Second; c.alive(); pause = min(2*pause, 8*time.Second) {
		if r := call(); r.ok() || r.Code == int32(v2.Code_INVALID_RECEIPT_HANDLE) {
			h.done()
			return
		}
		c.sleep(pause)
	}
}

// processBatch acknowledges the messages of a simple consumer in one call, which the protocol allows.
func (r receiver) processBatch(c *client, batch []*held) {
	var processed []*held
	for _, h := range batch {
		switch {
		case r.process(c, h):
			processed = append(processed, h)
		case r.poisoned:
			go c.changeInvisible(h, time.Second)
		case c.oneIn(2): // the others time out
			go func() {
				if c.changeInvisible(h, time.Duration(1+c.intN(20))*time.Second).ok() && c.oneIn(2) {
					c.acknowledge(h)
				}
			}()
		}
	}
	if processed != nil {
		c.acknowledge(processed...)
	}
}

// acknowledge returns the result of the last message.
func (c *client) acknowledge(all ...*held) response {
	if !c.alive() {
		return failure(notSent, "the client has stopped")
	}
	req := &v2.AckMessageRequest{Group: resource(all[0].group), Topic: resource(c.topic)}
	var ends []func(response)
	for _, h := range all {
		entry := &v2.AckMessageEntry{MessageId: h.system.MessageId, ReceiptHandle: h.system.GetReceiptHandle(), LiteTopic: h.system.LiteTopic}
		req.Entries, ends = append(req.Entries, entry), append(ends, c.begin(new(h.op(history.Ack, 0))))
	}
	result, r := invoke(c, all[0].channel.AckMessage, req)
	for i, end := range ends {
		if r.ok() || len(result.GetEntries()) > 0 {
			r = grpcResponse(result.Entries[i].Status, nil)
		}
		end(r)
	}
	return r
}

func (c *client) changeInvisible(h *held, invisible time.Duration) response {
	end := c.begin(new(h.op(history.Extend, invisible)))
	result, r := invoke(c, h.channel.ChangeInvisibleDuration, &v2.ChangeInvisibleDurationRequest{Group: resource(h.group), Topic: resource(c.topic),
		MessageId: h.system.MessageId, ReceiptHandle: h.system.GetReceiptHandle(), InvisibleDuration: durationpb.New(invisible)})
	if end(r); r.ok() {
		h.system.ReceiptHandle = &result.ReceiptHandle
	}
	return r
}

func (c *client) forwardToDLQ(h *held, attempts int32) response {
	end := c.begin(new(h.op(history.SendBack, 0)))
	_, r := invoke(c, h.channel.ForwardMessageToDeadLetterQueue, &v2.ForwardMessageToDeadLetterQueueRequest{Group: resource(h.group), Topic: resource(c.topic),
		MessageId: h.system.MessageId, ReceiptHandle: h.system.GetReceiptHandle(), DeliveryAttempt: attempts, MaxDeliveryAttempts: attempts})
	end(r)
	return r
}
