// SPDX-License-Identifier: Apache-2.0

// An operator empties a replica group with mqadmin drainBroker.

package workload

import (
	"slices"
	"strings"
	"time"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol/message"
)

// drainTimeout covers the longest delay of a message, and two transaction checks.
const drainTimeout = 100 * time.Second

// Drainable are the workloads whose consumers keep running and report their progress to the Brokers. The operator
// abandons the messages of the others.
var Drainable = []string{"plain", "batch", "dedup", "delay", "scheduled", "recall", "transaction", "retry", "rebalance", "pop", "pop-ordered", KeyOrder}

// DrainBroker stops the producers, drains a replica group, and makes it writable again.
func (c *Clients) DrainBroker(broker string) error {
	c.quiet.Store(true)
	defer c.quiet.Store(false)
	defer c.env.History.BeginFault(history.Fault{Effect: history.Drain, Host: broker, Broker: broker})()
	var awaited []string
	abandoned := []string{probeTopic, message.LMQPrefix}
	for _, l := range c.loads {
		if slices.Contains(Drainable, l.topic) {
			awaited = append(awaited, l.topic)
		} else {
			abandoned = append(abandoned, l.topic)
		}
	}
	r := c.operator.runAdminTool("drainBroker", "-b", broker, "--force", "--quietPeriod", "1s", "--timeout", drainTimeout.String(),
		"--abandonDeadLetters", "--ignoreTopic", strings.Join(abandoned, ","))
	c.env.History.Notef("drainBroker %s: error %v", broker, r.err())
	if r.ok() {
		for _, topic := range awaited {
			c.operator.record(history.Op{Kind: history.Drained, Subject: broker, Queue: history.Queue{Broker: broker, Topic: topic}})
		}
	}
	return c.operator.retry(func() response {
		return c.operator.runAdminTool("drainBroker", "-b", broker, "--undo", "--timeout", "10s")
	}).err()
}
