// SPDX-License-Identifier: Apache-2.0

// Bounds on duplicates: none without a failure or a client's timeout, and one for each failure that the table allows.

package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rocketd/internal/testing/sim/history"
)

// position is the place of one copy of a message.
type position struct {
	queue  history.Queue
	offset int64
}

func positionOf(op *history.Op) position { return position{op.Queue, op.Offset} }

// distinct returns the first operation at each position.
func (l ops) distinct() ops {
	seen := map[position]bool{}
	return l.where(func(op *history.Op) bool {
		at := positionOf(op)
		at.queue.Generation = 0 // a promotion can undo a deletion, and the client then sees the old queue as a new one
		isNew := !seen[at]
		seen[at] = true
		return isNew
	})
}

// lostRelay reports whether a slave has lost power while it relayed send. Its connection to the master then stays open.
func (c *checker) lostRelay(send *history.Op) bool {
	return slices.ContainsFunc(c.Faults, func(f history.Fault) bool {
		return f.Effect == history.PowerLoss && f.Relay != "" && strings.HasPrefix(send.Detail, f.Relay) && overlaps(f, send.Start, send.End)
	})
}

// checkCopies bounds how often m is stored in its topic.
func (c *checker) checkCopies(m *message) {
	var copies ops
	for _, stored := range m.of(history.Stored).distinct() {
		copies = append(copies, m.firstSeen(stored))
	}
	slices.SortStableFunc(copies, func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) }) // the final read goes by queue
	for i := 1; i < len(copies); i++ {
		previous, this := copies[i-1], copies[i]
		allowed := 0
		switch m.send.Class {
		case history.Plain:
			// A Broker stores a retry unless it has seen the first connection close.
			if first := m.ops[0]; first != m.send && !m.send.Resent && c.except(openConnection, c.settled(first) > m.send.Start || c.lostRelay(first)) {
				allowed = 1
			}
		case history.Proxied:
			allowed = c.proxyRetries(m)
		case history.Delayed:
			if !c.deliveredWhileActing(m, previous, this) {
				allowed = c.repeatsOf(m, delayLevels, m.send.Start, previous.End, this)
			}
		case history.Scheduled, history.Transactional:
			allowed = c.proxyRetries(m) + c.repeatsOf(m, forwarded, m.send.Start, previous.End, this)
		}
		if allowed = (allowed+1)*m.attempts() - 1; i > allowed {
			c.report(StoredTwice, this, "is stored %d times; failures excuse %d duplicates", len(copies), allowed)
		}
	}
}

// attempts returns how many sends may each have stored m. A retry that the topic deduplicates is not counted.
func (m *message) attempts() int {
	if !m.send.Resent {
		return 1
	}
	return len(m.of(history.Send).where(possible))
}

// deliveredWhileActing reports whether m became due after its master had gone down, and was delivered long before the master
// returned, without another fault. No window of the table covers that delivery.
func (c *checker) deliveredWhileActing(m *message, previous, this *history.Op) bool {
	near := slices.DeleteFunc(slices.Clone(c.failures), func(f failure) bool { return !overlaps(f.Fault, m.send.Start-aftermath, this.End) })
	if c.Mode != history.ActingMaster || len(near) != 1 {
		return false
	}
	f := near[0]
	return (f.Effect == history.Stop || crashes(c.History, f.Fault)) && f.Start+time.Second+c.ClockSkew < m.send.DueAt() && previous.End < f.End-f.window(delayLevels)
}

// proxyRetries returns how many further replica groups have m because one did not respond to the Proxy during its outage.
// Like a producer, the Proxy cannot know whether that one has stored the message.
func (c *checker) proxyRetries(m *message) int {
	if !c.Clients[m.send.Client].GRPC || !anyOverlaps(c.viewOf(m.send, "").down, m.send.Start, m.send.End) {
		return 0
	}
	groups := map[string]bool{}
	for _, op := range m.of(history.Deliver, history.Stored) {
		if op.Queue.Topic == m.send.Queue.Topic {
			groups[op.Queue.Broker] = true
		}
	}
	c.except(proxyRetry, len(groups) > 1)
	return max(len(groups)-1, 0)
}

func (m *message) firstSeen(stored *history.Op) *history.Op {
	return m.of(history.Deliver, history.Stored).first(func(op *history.Op) bool { return positionOf(op) == positionOf(stored) })
}

func (c *checker) checkDuplicates(m *message, s history.Subscription) {
	group := m.by(s.Group)
	deliveries := group.of(history.Deliver)
	for i, before := 1, len(c.violations); i < len(deliveries) && len(c.violations) == before; i++ {
		if s.Pop {
			c.checkPopped(m, s, deliveries[:i], deliveries[i])
		} else {
			c.checkPulled(s, deliveries[:i], deliveries[i])
		}
	}
	if requests := group.of(history.SendBack).where(possible); requests != nil {
		retries := deliveries.where(func(op *history.Op) bool { return op.Queue.Topic != s.Topic }).distinct()
		if n := len(retries); n > len(requests) && n > len(requests)*(1+c.repeatsOf(m, delayLevels, requests[0].Start, retries[n-2].End, retries[n-1])) {
			c.report(Duplicate, retries[n-1], "was retried %d times after %d requests", n, len(requests))
		}
	}
}

// checkPulled verifies that a pull consumer has not gone back behind a confirmed offset.
func (c *checker) checkPulled(s history.Subscription, earlier ops, again *history.Op) {
	earlier = earlier.where(func(op *history.Op) bool { return positionOf(op) == positionOf(again) })
	if earlier == nil {
		return
	}
	last := earlier[len(earlier)-1]
	between := func(op *history.Op) bool {
		return op.Group == again.Group && op.Queue == again.Queue && possible(op) && op.Start <= again.End && c.settled(op) >= last.Start
	}
	commits := c.byKind[history.CommitOffset].where(between)
	commit := commits.first(func(op *history.Op) bool { return succeeded(op) && op.Offset > again.Offset && op.Start >= last.End })
	if commit != nil && s.Shared && commit.End > again.Start { // another member had the earlier delivery
		return
	}
	if commit == nil || c.byKind[history.ResetOffset].has(between) ||
		c.except(lateRequest, commits.has(func(op *history.Op) bool { return op.Start < commit.Start && c.settled(op) > commit.Start })) {
		return
	}
	if c.repeats(progress, last.Start, commit.End, again) == 0 && !c.except(rebalance, s.Shared && c.hadTwoOwners(commit, again)) {
		c.report(Duplicate, again, "came again, although group %s committed offset %d at %.3f", again.Group, commit.Offset, commit.End.Seconds())
	}
}

// commitInterval is how often a pull consumer commits its offset with a request of its own.
const commitInterval = 5 * time.Second

// hadTwoOwners reports whether another member held the queue at the time of a commit, at or before the offset of again.
// That member continues at its own offset, and commits it.
func (c *checker) hadTwoOwners(commit, again *history.Op) bool {
	before := map[string]*history.Op{} // each member's last operation before the commit
	seen := map[string]bool{}          // only each member's first operation since the commit shows where it was
	for _, op := range c.Ops {
		moves := op.Kind == history.Seek || op.Kind == history.Deliver || op.Kind == history.CommitOffset
		if !moves || op.Group != again.Group || op.Queue != again.Queue || op.Client == commit.Client || op.Start > again.End {
			continue
		}
		if c.settled(op) < commit.Start {
			before[op.Client] = op
			continue
		}
		if seen[op.Client] {
			continue
		}
		seen[op.Client] = true
		tookOver := op.Kind == history.Seek && op.Start > commit.End
		if !tookOver && op.Offset <= again.Offset {
			return true
		}
	}
	// A member that had just taken the queue commits with each pull, which leaves no operation if it then crashes.
	for _, op := range before {
		if op.Kind == history.Seek && op.Offset <= again.Offset && commit.Start-op.End <= commitInterval {
			return true
		}
	}
	return false
}

// hold is what became of one delivery by POP.
type hold struct {
	until   time.Duration // the message is invisible at least until then
	changed time.Duration // the end of the last operation
	late    bool          // an ack was confirmed, but not in time
	acked   bool          // an ack was confirmed in time
	forks   int           // changes of the invisible time that may have left both the old and the new checkpoint
}

// holdOf returns the state of a delivery at the time of another one.
func (c *checker) holdOf(delivery, other *history.Op) hold {
	margin := c.ClockSkew + clockPrecision
	h := hold{until: delivery.Start + delivery.Lease - margin, changed: delivery.End}
	for _, op := range c.byID[delivery.Subject].of(history.Ack, history.Extend, history.Renew) {
		if op.Receipt != delivery.Receipt || op.Start > other.End || !possible(op) {
			continue
		}
		if op.Kind == history.Renew {
			if !c.isRenewed(delivery, other) {
				h.until, h.changed = 0, other.End
				h.forks++
			} else if h.changed == delivery.End {
				h.until = op.Start + op.Lease - margin
			}
			continue
		}
		// A Broker takes up a checkpoint one second before the invisible time ends.
		inTime := succeeded(op) && op.End < h.until-time.Second
		h.changed = min(op.End, other.End)
		switch {
		case op.Kind == history.Ack:
			h.acked, h.late, h.until = inTime, succeeded(op) && !inTime, 0
		case inTime:
			h.until = op.Start + op.Lease - margin
		default:
			h.until = min(h.until, op.Start+op.Lease-margin)
			h.forks++
		}
	}
	return h
}

// checkPopped verifies that a copy of m was left for another delivery: one that is neither acknowledged nor invisible.
func (c *checker) checkPopped(m *message, s history.Subscription, earlier ops, again *history.Op) {
	acked, invisible, copies, changed := 0, 0, 1+c.proxyRetries(m), time.Duration(0)
	for _, delivery := range earlier {
		h := c.holdOf(delivery, again)
		switch {
		case again.Start+again.Lease-c.ClockSkew < delivery.End: // the responses may have overtaken each other
		case h.acked:
			acked++
		case h.until-time.Second > again.End && !s.Ordered:
			invisible++
		}
		c.except(lateAck, h.late || h.forks > 0)
		copies, changed = copies+h.forks, max(changed, h.changed)
	}
	copies += max(len(m.of(history.Stored).distinct())-1-c.proxyRetries(m), 0) // checkCopies bounds these, and the group gets each
	undone := popRecords
	if s.Ordered || s.Broadcast || len(earlier) > 1 || earlier[0].Queue.Topic != s.Topic {
		undone = progress
	}
	// A delivery can precede the acknowledged send, if that is a deduplicated retry.
	copies += c.repeatsOf(m, undone, min(m.send.Start, earlier[0].Start), changed, again)
	switch {
	case acked >= copies:
		c.report(Duplicate, again, "came again after %d confirmed acks of group %s; failures excuse %d duplicates", acked, s.Group, copies-1)
	case acked+invisible >= copies:
		c.report(Exclusion, again, "came again while it was invisible to group %s", s.Group)
	}
}
