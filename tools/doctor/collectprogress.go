// SPDX-License-Identifier: Apache-2.0

// collectprogress.go: adds to a snapshot what rocketd Brokers have observed about their consumers. Without it, as with
// Java Brokers, the rules see only the offsets of consecutive snapshots.

package doctor

import (
	"cmp"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

// progressOf returns a Broker's evidence about a group, or nil.
func (b *Broker) progressOf(group string) *diagnostics.GroupProgress {
	if b.Err != nil || b.report == nil || b.report.Consumption == nil {
		return nil
	}
	return b.report.Consumption.Groups[group]
}

// observed is the evidence of all Brokers about a group.
type observed struct {
	diagnostics.GroupProgress // without Queues

	queues map[protocol.MessageQueue]*diagnostics.QueueProgress
}

// mergeProgress fills in g.seen.
func (g *Group) mergeProgress() {
	seen := &g.seen
	seen.queues = map[protocol.MessageQueue]*diagnostics.QueueProgress{}
	for _, b := range g.Brokers {
		p := b.progressOf(g.Name)
		if p == nil {
			continue
		}
		seen.ConnectedMs, seen.Pulls, seen.Partial = max(seen.ConnectedMs, p.ConnectedMs), seen.Pulls || p.Pulls, seen.Partial || p.Partial
		seen.Broadcaster, seen.Clusterer = cmp.Or(seen.Broadcaster, p.Broadcaster), cmp.Or(seen.Clusterer, p.Clusterer)
		seen.LeftCleanly, seen.LeftPuller = seen.LeftCleanly || p.LeftCleanly, seen.LeftPuller || p.LeftPuller
		seen.Locks, seen.Unmatched = seen.Locks || p.Locks, append(seen.Unmatched, p.Unmatched...)
		if p.Left.ClientID != "" && (seen.Left.ClientID == "" || p.Left.AgoMs < seen.Left.AgoMs) {
			seen.Left = p.Left
		}
		if p.Flaps.Count > seen.Flaps.Count { // each Broker sees the same members
			seen.Flaps = p.Flaps
		}
		total := seen.LateAcks.Count + p.LateAcks.Count
		if p.LateAcks.Count > seen.LateAcks.Count {
			seen.LateAcks = p.LateAcks
		}
		seen.LateAcks.Count = total
		for i, q := range p.Queues {
			seen.queues[protocol.MessageQueue{Topic: q.Topic, BrokerName: b.Name, QueueID: q.QueueID}] = &p.Queues[i]
		}
	}
}

// addUnlisted adds the queues with waiting messages that the consume stats omit, because the group has no offset in
// their topic.
func (g *Group) addUnlisted() {
	for mq, p := range g.seen.queues {
		if g.Behind[mq] == nil && p.Committed < 0 && p.Next >= 0 && !g.Broadcasts() {
			r, lag := g.reading(mq.Topic), p.End-p.Next
			g.Lag, r.Lag, g.Behind[mq] = g.Lag+lag, r.Lag+lag, &Queue{Offset: p.Next, Lag: lag, unlisted: true}
		}
	}
}

// applyProgress replaces the estimates about a group's queues with the Brokers' evidence, unless the offset has moved
// between the two queries.
func (g *Group) applyProgress() {
	g.Oldest = 0
	for mq, q := range g.Behind {
		if p := g.seen.queues[mq]; p != nil && (p.Pop || q.unlisted || max(p.Committed, 0) == q.Offset) {
			q.seen, q.Oldest, q.Unmoved, q.moved, q.inflight = p, millis(p.AgeMs), millis(p.StillMs), p.Moved, p.Inflight
			q.delivered = p.Pop || p.Inflight > 0
		}
		g.Oldest, g.Inflight = max(g.Oldest, q.Oldest), g.Inflight+q.inflight
	}
}

// Next returns the offset of the first unconsumed message. It is beyond Offset if a filter drops those in between.
func (q *Queue) Next() int64 {
	if q.seen != nil && q.seen.Next >= 0 {
		return q.seen.Next
	}
	return q.Offset
}

// stillFor returns for how long the consumers have failed to get past a queue's next message. If the offset was not
// seen to arrive there, that is an upper bound.
func (s *Snapshot) stillFor(g *Group, q *Queue) time.Duration {
	switch {
	case q.seen == nil && (q.moved || g.slow):
		return q.Unmoved
	case q.moved:
		return min(q.Unmoved, q.Oldest)
	case g.seen.ConnectedMs > 0 || q.seen != nil:
		return min(max(millis(g.seen.ConnectedMs), q.Unmoved), q.Oldest)
	}
	return q.Oldest
}
