// SPDX-License-Identifier: Apache-2.0

// What the checker permits besides the allowances and the deadlines. docs/reference/replication.md has a row for each.

package check

import (
	"slices"

	"rocketd/internal/testing/sim/history"
)

// exception is the name of a row in the manual's table.
type exception string

const (
	duringFault    exception = "during-fault"
	stalled        exception = "stall"
	staleRoute     exception = "stale-route"
	lateRequest    exception = "late-request"
	clockSkew      exception = "clock-skew"
	openConnection exception = "open-connection"
	proxyRetry     exception = "proxy-retry"
	rebalance      exception = "rebalance"
	lateAck        exception = "late-ack"
	lostLock       exception = "lost-lock"
	lostRetry      exception = "lost-retry"
	missedReset    exception = "missed-reset"
	forwarding     exception = "forwarding"
)

var exceptions = []exception{
	duringFault, stalled, staleRoute, lateRequest, clockSkew, openConnection, proxyRetry, rebalance, lateAck, lostLock, lostRetry, missedReset,
	forwarding,
}

// except returns applies, and counts the exception if it does. Call it last in a condition, so that the count shows
// whether the exception is needed.
func (c *checker) except(e exception, applies bool) bool {
	if applies {
		c.counts.Exceptions[string(e)]++
	}
	return applies
}

// recalledByOtherClock reports whether m may have been due by one clock before another one, which was behind, accepted its recall.
func (c *checker) recalledByOtherClock(m *message, recall *history.Op) bool {
	due := m.send.DueAt() - c.ClockSkew // by the fastest clock
	changed := c.elections(m.send.Queue.Broker, due, recall.End) != nil || slices.ContainsFunc(c.Faults, func(f history.Fault) bool {
		otherClock := f.Effect == history.ClockStep || startsActingMaster(c.History, f)
		return otherClock && c.affects(f, m.send.Queue.Broker) && overlaps(f, due-aftermath, recall.End)
	})
	return c.except(clockSkew, recall.End >= due && changed)
}
