// SPDX-License-Identifier: Apache-2.0

// Applies the table of allowances to the faults of a history.

package check

import (
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/sim/history"
)

// aftermath is how long a healed fault still has effects: servers start, connections return and replicas catch up.
const aftermath = 6 * time.Second

// failure is a fault with the sum of its allowances.
type failure struct {
	history.Fault
	allowance
}

func (c *checker) classifyFaults() {
	for _, fault := range c.Faults {
		f := failure{Fault: fault}
		for _, row := range allowances {
			if row.applies(c.History, fault) {
				for s := range states {
					f.allowance[s] = max(f.allowance[s], row.allowance[s])
				}
			}
		}
		if c.Defaults {
			f.allowance[messages] = 0
		}
		c.failures = append(c.failures, f)
	}
}

func overlaps(f history.Fault, from, to time.Duration) bool { return f.Start <= to && f.End >= from }

// affects reports whether f can concern the state of a replica group.
func (c *checker) affects(f history.Fault, broker string) bool {
	return f.Broker == broker || f.Broker == "" || broker == ""
}

// mayBeForwarded reports whether an acting master may have moved m, or its retry, to another replica group before seen.
func (c *checker) mayBeForwarded(m *message, seen *history.Op) bool {
	return slices.ContainsFunc(c.Faults, func(f history.Fault) bool {
		return startsActingMaster(c.History, f) && c.affects(f, m.send.Queue.Broker) && overlaps(f, m.send.Start-recoveryTime, seen.End)
	})
}

// repeatsOf is repeats for the state of one message, which depends on every replica group once it is forwarded.
func (c *checker) repeatsOf(m *message, s state, from, to time.Duration, seen *history.Op) int {
	anywhere := *seen
	anywhere.Queue.Broker = ""
	if c.except(forwarding, c.mayBeForwarded(m, seen) && len(c.undoing(s, from, to, &anywhere)) > len(c.undoing(s, from, to, seen))) {
		seen = &anywhere
	}
	return c.repeats(s, from, to, seen)
}

// horizon returns the time of the oldest change that f may undo. The window does not run during other faults that
// keep changes from reaching the disk or the promoted slave.
func (c *checker) horizon(f failure, s state) time.Duration {
	from := f.Start - f.window(s)
	for extended := true; extended; {
		extended = false
		for _, other := range c.Faults {
			delays := other.Host == f.Host && (other.Effect == history.DiskFault || other.Effect == history.Pause ||
				other.Effect == history.Kill && f.Effect != history.Kill)
			if f.Effect == history.Promotion {
				delays = c.affects(other, f.Broker) && movesConsumers(c.History, other)
				other.End += aftermath
			}
			if earlier := other.Start - f.window(s); delays && other.End >= from && earlier < from {
				from, extended = earlier, true
			}
		}
	}
	return from
}

// mayLose reports whether a later failure may have undone op. A failure never excuses an operation that began after it.
func (c *checker) mayLose(s state, op *history.Op) bool {
	return slices.ContainsFunc(c.failures, func(f failure) bool {
		return c.covers(f, s, op)
	})
}

// covers reports whether op lies in the window of f, and was served by its replica group.
func (c *checker) covers(f failure, s state, op *history.Op) bool {
	served := f.Broker == op.Queue.Broker || (op.Queue.Broker == "" && f.Holds[op.Subject])
	return f.allowance[s] > 0 && served && op.Start <= f.Start && op.End >= c.horizon(f, s)
}

// repeats returns how many failures before seen may have undone a change that was made between from and to.
// Each of them excuses one duplicate.
func (c *checker) repeats(s state, from, to time.Duration, seen *history.Op) int {
	found := c.undoing(s, from, to, seen)
	onlyBy := func(outside func(failure) bool) bool {
		return found != nil && !slices.ContainsFunc(found, func(f failure) bool { return !outside(f) })
	}
	c.except(stalled, onlyBy(func(f failure) bool { return to < f.Start-f.window(s) }))
	if !c.except(staleRoute, onlyBy(func(f failure) bool { return from > f.End+aftermath })) {
		c.except(duringFault, onlyBy(func(f failure) bool { return from > f.Start }))
	}
	return len(found)
}

func (c *checker) undoing(s state, from, to time.Duration, seen *history.Op) (found []failure) {
	for _, f := range c.failures {
		if f.allowance[s] > 0 && c.affects(f.Fault, seen.Queue.Broker) && f.Start <= seen.End && from <= c.reach(f, s, seen) && to >= c.horizon(f, s) {
			found = append(found, f)
		}
	}
	return found
}

// reach returns the time of the latest change that f may undo for the client of seen.
func (c *checker) reach(f failure, s state, seen *history.Op) time.Duration {
	end := f.End + aftermath
	switch {
	case c.Mode == history.Single:
		return f.Start
	case c.Mode.FailsOver() && isDown(f.Fault):
		// What the last successor has confirmed stays.
		if elections := c.elections(seen.Queue.Broker, f.Start, f.End+rejoinTime); elections != nil {
			return min(end, elections[len(elections)-1].At)
		}
	case s == progress && !c.Mode.FailsOver() && !f.Slave:
		// A consumer stays on the slave until its route refresh and the end of its long poll.
		client := c.Clients[seen.Client]
		return c.refreshed(client, end) + client.PollTimeout
	}
	return end
}

// settled returns the time after which op cannot take effect. A request that has timed out can wait in the network or in
// a server until the faults have healed.
func (c *checker) settled(op *history.Op) time.Duration {
	if op.Outcome != history.Unknown {
		return op.End
	}
	end := op.End
	for _, f := range c.Faults {
		if (f.Effect == history.Network || f.Effect == history.Pause || f.Effect == history.DiskFault) && overlaps(f, op.Start, end) {
			end = max(end, f.End+aftermath)
		}
	}
	return end
}

// reportsLoss reports whether the replica group of f has logged a possible loss before it accepted the next message.
func (c *checker) reportsLoss(f failure) bool {
	until := history.Never
	if next := c.byKind[history.Send].first(func(op *history.Op) bool { return op.Start > f.End && succeeded(op) && op.Queue.Broker == f.Broker }); next != nil {
		until = next.End
	}
	return slices.ContainsFunc(c.Discards, func(d history.Discard) bool {
		return d.Cause == diagnostics.CausePossibleLoss && d.Broker == f.Broker && d.At >= f.Start && d.At <= until
	})
}
