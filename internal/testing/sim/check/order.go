// SPDX-License-Identifier: Apache-2.0

// Order and exclusion.

package check

import (
	"slices"
	"time"

	"rocketd/internal/testing/sim/history"
)

// lockExpiry is how long a Broker keeps a queue lock after its last renewal.
const lockExpiry = time.Minute

// sequence identifies the messages that are ordered among each other.
type sequence struct {
	queue history.Queue
	tag   string
}

func (c *checker) checkOrder() {
	for _, s := range c.Subscriptions {
		if !s.Ordered {
			continue
		}
		sequences := map[sequence][]*message{}
		for _, m := range c.messages {
			if c.owed(m) && m.send.Queue.Topic == s.Topic && m.of(history.Stored) != nil {
				key := sequence{m.place().Queue, m.send.Tag}
				for _, other := range sequences[key] {
					if sharesLock(s, other.send, m.send) {
						c.checkPair(s.Group, other, m)
					}
				}
				c.counts.Checks[checkedOrder]++
				sequences[key] = append(sequences[key], m)
			}
		}
		c.checkKeyOrder(s)
		if s.Pop {
			c.checkOrderedPops(s)
		}
	}
}

// sharesLock reports whether two messages of one queue wait for each other.
func sharesLock(s history.Subscription, a, b *history.Op) bool {
	return !s.ByKey || a.Key == "" || b.Key == "" || a.Key == b.Key
}

// checkKeyOrder verifies that a group has processed each message after those of its message group that were acknowledged before
// it was sent, in whichever queues they are.
func (c *checker) checkKeyOrder(s history.Subscription) {
	type processed struct{ send, ack *history.Op }
	keys := map[string][]processed{}
	for _, m := range c.messages { // in the order of their sends
		ack := m.first(func(op *history.Op) bool { return op.Kind == history.Ack && op.Group == s.Group && !isDeadLetter(op) })
		if ack == nil || m.send == nil || m.send.Value == "" || m.send.Queue.Topic != s.Topic {
			continue
		}
		earlier := keys[m.send.Value]
		for _, e := range earlier {
			if e.send.End < m.send.Start && e.ack.Start > ack.Start {
				c.report(Order, e.ack, "was processed by group %s after %s, a later message of the message group %s", s.Group, m.send.Subject, m.send.Value)
			}
		}
		if n := len(earlier); n > 0 && earlier[n-1].ack.Queue != ack.Queue {
			c.counts.Checks[checkedKeyOrder]++
		}
		if succeeded(m.send) {
			keys[m.send.Value] = append(earlier, processed{m.send, ack})
		}
	}
}

// checkPair verifies that a group has processed two messages of one sequence in the order of their offsets.
func (c *checker) checkPair(group string, a, b *message) {
	if a.place().Offset > b.place().Offset {
		a, b = b, a
	}
	isAck := func(op *history.Op) bool { return op.Kind == history.Ack && op.Group == group && !isDeadLetter(op) }
	first, second := a.first(isAck), b.first(isAck)
	if first == nil || second == nil || first.Start <= second.Start {
		return
	}
	if !c.except(lostLock, first.Client != second.Client && c.mayLoseLockAndOffset(second, a.send)) {
		c.report(Order, first, "was processed by group %s after the later message %s", group, second.Subject)
	}
}

// mayLoseLockAndOffset reports whether the consumer of ack relied on a lock and an offset that a failure was allowed to undo
// before the skipped message was sent. That consumer then runs ahead of a second one.
func (c *checker) mayLoseLockAndOffset(ack, skipped *history.Op) bool {
	return c.byKind[history.Lock].has(func(lock *history.Op) bool {
		return lock.Client == ack.Client && lock.Queue == ack.Queue && ack.Start < lock.Start+lock.Lease &&
			slices.ContainsFunc(c.failures, func(f failure) bool {
				return f.allowance[unconfirmed] > 0 && f.Broker == lock.Queue.Broker && lock.Start <= f.Start && f.Start <= skipped.End && lock.End >= c.horizon(f, progress)
			})
	})
}

// checkOrderedPops verifies that no consumer gets messages of a queue, or of a key in it, while another one holds some.
func (c *checker) checkOrderedPops(s history.Subscription) {
	group, held := s.Group, map[history.Queue]ops{}
	for _, next := range c.byKind[history.Deliver].by(group) {
		holders := held[next.Queue].where(func(op *history.Op) bool { return c.holdOf(op, next).until > next.End })
		for _, holder := range holders.where(func(op *history.Op) bool { return sharesLock(s, op, next) }) {
			// An ack of an earlier delivery of the same message also releases it.
			released := c.byID[holder.Subject].by(group).of(history.Ack).has(func(op *history.Op) bool { return op.Start <= next.End })
			if holder.Client != next.Client && !released && next.Start+next.Lease-c.ClockSkew > holder.End &&
				c.repeats(progress, holder.Start, holder.End, next) == 0 {
				c.report(Exclusion, holder, "was held by %s when %s got %s at %.3f", holder.Client, next.Client, next.Subject, next.End.Seconds())
			}
		}
		held[next.Queue] = append(holders, next)
	}
}

// checkLocks verifies that a queue lock is not granted while another client may rely on it.
func (c *checker) checkLocks() {
	type lock struct{ acquired, renewed *history.Op }
	locks := map[string]lock{}
	for _, op := range c.byKind[history.Lock].where(succeeded) {
		l, held := locks[op.Subject]
		held = held && op.End < l.renewed.Start+l.renewed.Lease && !c.byKind[history.Unlock].has(func(unlock *history.Op) bool {
			return unlock.Subject == op.Subject && unlock.Start <= max(op.End, l.renewed.End) && c.settled(unlock) >= l.renewed.Start
		})
		if held && l.acquired.Client == op.Client {
			locks[op.Subject] = lock{l.acquired, op}
			continue
		}
		if held && c.repeats(progress, l.acquired.Start, l.acquired.End, op) == 0 && !c.except(lostLock, c.mayLoseRenewals(l.acquired, op)) {
			c.report(Exclusion, op, "was granted to %s, but %s has held it since %.3f", op.Client, l.acquired.Client, l.acquired.End.Seconds())
		}
		locks[op.Subject] = lock{op, op}
	}
}

// mayLoseRenewals reports whether failures may have undone every renewal that would keep a lock from expiring before next.
func (c *checker) mayLoseRenewals(acquired, next *history.Op) bool {
	return !c.byKind[history.Lock].has(func(op *history.Op) bool {
		return succeeded(op) && op.Subject == acquired.Subject && op.Client == acquired.Client && op.Start < next.End &&
			op.Start+lockExpiry-c.ClockSkew > next.End && c.repeats(progress, op.Start, op.End, next) == 0 && !c.reloadedAfterIdleDays(op, next)
	})
}

// reloadedAfterIdleDays reports whether idle days, and then a crash, lie between a renewal and next. The jump of the wall
// clocks leaves a running Broker's locks alone, but to the Broker that loads them the renewal is days old.
func (c *checker) reloadedAfterIdleDays(renewal, next *history.Op) bool {
	return slices.ContainsFunc(c.Faults, func(idle history.Fault) bool {
		return idle.Effect == history.Idle && renewal.Start <= idle.Start && slices.ContainsFunc(c.failures, func(f failure) bool {
			return crashes(c.History, f.Fault) && f.Broker == next.Queue.Broker && idle.Start <= f.Start && f.Start <= next.End
		})
	})
}
