// SPDX-License-Identifier: Apache-2.0

// The scenarios for filters, broadcasting, retries and slow listeners.

package clients

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

func tagFilter(c *cell) {
	c.createTopic("NORMAL", 1)
	got, p := c.startConsumer(fields{"tags": "Aa||b"}, nil), c.startProducer(nil)
	for _, tag := range []string{"other", "BB", "Aa", "b"} { // BB has the hash code of Aa
		p.send(tag, fields{"tag": tag})
	}
	got.awaitOnly("Aa", "b")
}

func sqlFilter(c *cell) {
	c.createTopic("NORMAL", 1)
	got, p := c.startConsumer(fields{"sql": "color IN ('green', 'blue')"}, nil), c.startProducer(nil)
	for _, color := range []string{"red", "green", "blue"} {
		p.send(color, fields{"color": color})
	}
	got.awaitOnly("green", "blue")
}

func broadcasting(c *cell) {
	c.createTopic("NORMAL", 1)
	members := []*consumer{c.startConsumer(fields{"kind": "broadcast"}, nil), c.startConsumer(fields{"kind": "broadcast"}, nil)}
	p := c.startProducer(nil)
	// ons-client and the C++ client start at the end of the queue, some time after their start has returned.
	poll(waitTimeout, func() bool {
		p.send("probe", nil)
		return !slices.ContainsFunc(members, func(m *consumer) bool { return m.message("probe") == nil })
	})
	p.send("last", nil)
	for i, m := range members {
		c.check(fmt.Sprintf("member %d consumes the message", i), len(m.missing("last")) == 0)
	}
}

func retry(kind string) func(*cell) {
	return func(c *cell) {
		c.createTopic("NORMAL", 1)
		got := c.startConsumer(fields{"kind": kind}, func(key string, attempt int) bool { return key != "retried" || attempt > 1 })
		p := c.startProducer(nil)
		p.send("accepted", nil)
		p.send("retried", nil)
		got.awaitOnly("accepted", "retried")
		c.check("the retry is unchanged", maps.Equal(got.message("retried"), defaultMessage("retried")), got.message("retried"))
		if c.client.has(remotingProtocol) { // these clients retry locally if the Broker rejects the message
			c.check("the Broker stores the retry", c.servers.stored("%RETRY%"+c.group(), 0) == 1)
		}
	}
}

func deadLetter(c *cell) {
	c.createTopic("NORMAL", 1)
	got := c.startConsumer(fields{"retries": "1"}, func(string, int) bool { return false })
	c.startProducer(nil).send("failing", nil)
	c.check("the message is retried", poll(waitTimeout, func() bool { return got.attemptsOf("failing") > 1 }))
	c.check("the dead-letter queue has the message", poll(waitTimeout, func() bool { return c.servers.stored("%DLQ%"+c.group(), 0) == 1 }))
	time.Sleep(quietPeriod)
	c.check("the retry limit applies", got.attemptsOf("failing") <= 2, got.attemptsOf("failing"))
}

// slowListener outlasts the invisible time of a gRPC push consumer, which the Proxy must renew.
func slowListener(c *cell) {
	c.createTopic("NORMAL", 1)
	got := c.startConsumer(nil, func(string, int) bool {
		time.Sleep(70 * time.Second)
		return true
	})
	c.startProducer(nil).send("slow", nil)
	c.check("the listener is called", poll(waitTimeout, func() bool { return got.attemptsOf("slow") > 0 }))
	got.awaitOnly("slow")
	c.check("the message is delivered once", got.attemptsOf("slow") == 1, got.attemptsOf("slow"))
}
