// SPDX-License-Identifier: Apache-2.0

// How often each check applied. A check that is always excused passes without verifying anything.

package check

import (
	"fmt"
	"maps"
	"slices"

	"rocketd/internal/testing/sim/history"
)

// The checks that count the cases in which a wrong result would have been a violation.
const (
	checkedSend       = "send"        // sends after the first fault that had to succeed, without the canary's
	checkedDelivery   = "delivery"    // deliveries after the first fault that no outage was allowed to delay
	checkedFailover   = "failover"    // failed masters whose successor had to accept a send before their return
	checkedActing     = "acting"      // scheduled messages that an acting master had to deliver on time
	checkedLoss       = "loss"        // acknowledged messages that no failure was allowed to lose
	checkedDefaults   = "defaults"    // those of them in plans with the defaults
	checkedRecall     = "recall"      // recalls that no failure was allowed to undo
	checkedCommit     = "commit"      // confirmed offset commits that no failure was allowed to undo
	checkedAck        = "ack"         // POP acks that no failure was allowed to undo
	checkedOrder      = "order"       // messages of ordered groups
	checkedKeyOrder   = "key-order"   // messages that follow one of their message group in another queue
	checkedLock       = "lock"        // granted queue locks
	checkedReset      = "reset"       // offset resets that had to take effect
	checkedMetadata   = "metadata"    // reads of an entry after a change that no failure was allowed to undo
	checkedArchive    = "archive"     // requests for archived messages
	checkedReplicated = "replication" // copies in the other cluster
	checkedDrain      = "drain"       // topics that drainBroker has reported as empty
	checkedUnreadable = "unreadable"  // messages that damage has destroyed before a group got them
	checkedSkip       = "skip"        // those of them that an ordered group had to wait at

	// Repair counts the damage whose repair was verified, and DamagedSlave the elections that a damaged slave had to lose. Package cluster does that.
	Repair, DamagedSlave = "repair", "damaged-slave"
	// ReadySync counts the restarted replicas whose commit log was read when /readyz?sync succeeded. Package cluster does that.
	ReadySync = "ready-sync"
	// SlowSlave counts the slow slaves that were not allowed to delay sends. Package cluster measures that.
	SlowSlave = "slow-slave"
)

// minimums is how often each check must apply in a sweep of at least the regression plans and 25 seeds.
var minimums = map[string]int{
	checkedSend: 5000, checkedDelivery: 1000, checkedFailover: 10, checkedActing: 5,
	checkedLoss: 10000, checkedRecall: 200, checkedCommit: 500, checkedAck: 500, checkedOrder: 100, checkedLock: 10, checkedReset: 10,
	checkedMetadata: 20, checkedArchive: 10, checkedReplicated: 50, checkedDrain: 3, ReadySync: 5, SlowSlave: 5,
	checkedDefaults: 2000, checkedUnreadable: 10, checkedSkip: 3, Repair: 30, DamagedSlave: 2, checkedKeyOrder: 20,
}

// Counts are the totals of one or more histories.
type Counts struct {
	Sends      int // after the first fault, without the canary's
	Checks     map[string]int
	Deadlines  map[string]int // faults by their row in the table of deadlines
	Exceptions map[string]int // how often each exception was applied
}

// NewCounts returns zeros for all checks, deadlines and exceptions.
func NewCounts() Counts {
	c := Counts{Checks: map[string]int{}, Deadlines: map[string]int{}, Exceptions: map[string]int{}}
	for name := range minimums {
		c.Checks[name] = 0
	}
	for _, row := range deadlines {
		c.Deadlines[row.name] = 0
	}
	for _, e := range exceptions {
		c.Exceptions[string(e)] = 0
	}
	return c
}

// Add adds other to c.
func (c *Counts) Add(other Counts) {
	add := func(sum, counts map[string]int) {
		for name, n := range counts {
			sum[name] += n
		}
	}
	c.Sends += other.Sends
	add(c.Checks, other.Checks)
	add(c.Deadlines, other.Deadlines)
	add(c.Exceptions, other.Exceptions)
}

// RareSends is the part of Rare that holds without the regression plans.
func (c Counts) RareSends() []string {
	if 3*c.Checks[checkedSend] < c.Sends {
		return []string{"less than a third of the sends had to succeed"}
	}
	return nil
}

// Rare describes the checks that have hardly applied in a sweep.
func (c Counts) Rare() []string {
	rare := c.RareSends()
	for _, name := range slices.Sorted(maps.Keys(minimums)) {
		if c.Checks[name] < minimums[name] {
			rare = append(rare, fmt.Sprintf("%s applied %d times, and needs %d", name, c.Checks[name], minimums[name]))
		}
	}
	return rare
}

func (c Counts) String() string {
	required := c.Checks[checkedSend]
	return fmt.Sprintf("Checks:%s\nDeadlines:%s\nExceptions:%s\nSends after the first fault that had to succeed: %d of %d (%d%%)",
		FormatCounts(c.Checks), FormatCounts(c.Deadlines), FormatCounts(c.Exceptions), required, c.Sends, 100*required/max(c.Sends, 1))
}

// FormatCounts returns " NAME=COUNT" for each entry, sorted by name.
func FormatCounts(counts map[string]int) (text string) {
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		text += fmt.Sprintf(" %s=%d", name, counts[name])
	}
	return text
}

// countPromises counts the acknowledgements that no failure was allowed to undo. Their checks run only when a message is
// missing or comes again.
func (c *checker) countPromises() {
	for _, op := range c.Ops {
		if !succeeded(op) {
			continue
		}
		anyLater := &history.Op{Queue: op.Queue, End: history.Never}
		switch {
		case op.Kind == history.Send && c.owed(c.byID[op.Subject]) && !c.mayLose(messages, op):
			c.counts.Checks[checkedLoss]++
		case op.Kind == history.Recall && !c.mayLose(messages, op):
			c.counts.Checks[checkedRecall]++
		case op.Kind == history.CommitOffset && c.undoing(progress, op.Start, op.End, anyLater) == nil:
			c.counts.Checks[checkedCommit]++
		case op.Kind == history.Ack && op.Receipt != 0 && c.undoing(popRecords, op.Start, op.End, anyLater) == nil:
			c.counts.Checks[checkedAck]++
		}
	}
	if c.Defaults {
		c.counts.Checks[checkedDefaults] = c.counts.Checks[checkedLoss]
	}
	c.counts.Checks[checkedLock] = len(c.byKind[history.Lock].where(succeeded))
	c.counts.Checks[checkedArchive] = len(c.byKind[history.Reread])
	c.counts.Checks[checkedReplicated] = len(c.byKind[history.Replicated])
}
