// SPDX-License-Identifier: Apache-2.0

// A producer that repeats sends without a response, to a topic with a deduplication window.

package workload

import (
	"time"

	"rocketd/internal/testing/sim/history"
)

func dedup(l *load) {
	l.watch(1, "+duplicate.window.seconds=600")
	l.spawn("producer", func(c *client) {
		impatient := l.newClient(history.ShortTimeout) // it retries while the first attempt still waits for a disk or a slave
		impatient.ctx, impatient.route, impatient.grpc, impatient.timeout = c.ctx, c.route, c.grpc, time.Second
		impatient.describe(l.env.History.Snapshot().Clients[c.name].RouteRefresh)
		c.produce(200*time.Millisecond, func(c *client) { sendWithRetry(pick(c.random, c, impatient)) })
	})
}

func sendWithRetry(c *client) {
	m := c.newMessage()
	if c.sendOnce(m).Code != noResponse {
		return
	}
	// A Broker deduplicates a retry only if it knows that the first connection has closed.
	const closing = 50 * time.Millisecond
	for tries := 0; tries < 10 && c.sleep(closing+c.upTo(closing, 8*time.Second)) && c.sendOnce(m).Code == notSent; tries++ {
	}
}
