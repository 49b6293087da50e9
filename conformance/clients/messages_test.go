// SPDX-License-Identifier: Apache-2.0

// The scenarios for each kind of message.

package clients

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

func sendAndConsume(mode string) func(*cell) {
	return func(c *cell) {
		c.createTopic("NORMAL", 2)
		got, p := c.startConsumer(nil, nil), c.startProducer(nil)
		keys := []string{"first", "second", "third"}
		for _, key := range keys {
			p.send(key, fields{"mode": mode})
		}
		got.awaitOnly(keys...)
		for _, key := range keys {
			c.check("message "+key+" is unchanged", maps.Equal(got.message(key), defaultMessage(key)), got.message(key))
		}
	}
}

func sendBatch(c *cell) {
	c.createTopic("NORMAL", 1)
	got := c.startConsumer(nil, nil)
	c.startProducer(nil).send("first", fields{"mode": "batch", "secondKey": "second"})
	got.awaitOnly("first", "second")
}

// orderedMessages fails one message once. The later messages of its message group must wait for the retry.
func orderedMessages(c *cell) {
	c.createTopic("FIFO", 1)
	got := c.startConsumer(fields{"kind": "ordered"}, func(key string, attempt int) bool { return key != "1-b" || attempt > 1 })
	p := c.startProducer(fields{"ordered": enabled})
	keys := []string{"1-a", "2-a", "1-b", "2-b", "1-c", "2-c", "1-d", "2-d"}
	for _, key := range keys {
		p.send(key, fields{"mode": "ordered", "shard": key[:1]})
	}
	got.awaitOnly(keys...)
	for _, shard := range []string{"1", "2"} {
		order := slices.DeleteFunc(got.consumed(), func(key string) bool { return !strings.HasPrefix(key, shard) })
		c.check("message group "+shard+" is in order", slices.IsSorted(order), order)
	}
}

const delayOfLevel1 = 10 * time.Second

func dueAt(due time.Time) fields { return fields{"due": fmt.Sprint(due.Unix())} }

func delayedMessage(c *cell) {
	deliverLater(c, func(time.Time) fields { return fields{"level": "1"} })
}

func scheduledMessage(c *cell) { deliverLater(c, dueAt) }

// deliverLater sends twice, because a consumer that is still starting would hide an early delivery.
func deliverLater(c *cell, options func(due time.Time) fields) {
	const timerPrecision = time.Second
	c.createTopic("DELAY", 1)
	got, p := c.startConsumer(nil, nil), c.startProducer(nil)
	for _, key := range []string{"first", "second"} {
		due := time.Now().Add(delayOfLevel1).Truncate(time.Second)
		p.send(key, options(due))
		got.await(key)
		c.check("no message is early", time.Until(due) <= timerPrecision, time.Until(due))
	}
}

func recalledMessage(c *cell) {
	c.createTopic("DELAY", 1)
	got, p := c.startConsumer(nil, nil), c.startProducer(nil)
	due := dueAt(time.Now().Add(2 * requestTimeout))
	p.send("recalled", due.with(fields{"mode": "recall"}))
	p.send("kept", due)
	got.awaitOnly("kept")
}

func priorityMessages(c *cell) {
	c.createTopic("PRIORITY", 4)
	p := c.startProducer(nil)
	for _, priority := range []int{1, 3, 2} {
		p.send(fmt.Sprint(priority), fields{"priority": fmt.Sprint(priority)})
		c.check("each priority has its queue", poll(requestTimeout, func() bool { return c.servers.stored(c.topic, priority) == 1 }))
	}
	got, want := c.startConsumer(fields{"kind": "simple"}, nil), []string{"3", "2", "1"}
	got.await(want...)
	c.check("higher priorities come first", slices.Equal(got.consumed(), want), got.consumed())
}

func liteMessages(c *cell) {
	c.createTopic("LITE", 1)
	got, p := c.startConsumer(fields{"kind": "lite", "lite": "subscribed"}, nil), c.startProducer(nil)
	p.send("unwanted", fields{"lite": "other"})
	p.send("wanted", fields{"lite": "subscribed"})
	got.awaitOnly("wanted")
}

// request returns an error unless the reply has the wanted body.
func (p producer) request(key, want string, timeout time.Duration) error {
	reply, err := p.call(key, fields{"mode": "request", "timeout": millis(timeout)})
	if err == nil && reply != want {
		return fmt.Errorf("the reply is %q", reply)
	}
	return err
}

// startRequester starts a responder, and returns a producer that has received a reply from it.
func (c *cell) startRequester(reply string, l listener) producer {
	c.createTopic("NORMAL", 1)
	c.startConsumer(fields{"replier": c.startProducer(nil).name, "reply": reply}, l)
	p := c.startProducer(nil)
	// A Broker can push a reply only after the requester's first heartbeat, which the Go client does not wait for.
	var err error
	poll(waitTimeout, func() bool {
		err = p.request("first", reply, requestTimeout)
		return err == nil
	})
	c.require("a first reply arrives", err)
	return p
}

func requestAndReply(reply string) func(*cell) {
	return func(c *cell) {
		c.require("the next reply arrives", c.startRequester(reply, nil).request("second", reply, requestTimeout))
	}
}
