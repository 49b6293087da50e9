// SPDX-License-Identifier: Apache-2.0

// arrivaltimes.go: searches a topic's queues by store time, for a pause, a new queue, and messages that preceded an assignment.

package doctor

import (
	"cmp"
	"slices"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const (
	pauseStepMs   = 10_000      // a pause lasts at least two steps
	minBusySteps  = 6           // the steps with messages around a pause, from which sends count as steady
	discoveryTime = time.Minute // clients update their routes every 30 s, and rebalance every 20 s
)

// countBetween returns how many messages a topic has received between two times, or -1 if a query fails.
func (r *reviewer) countBetween(s *sample, fromMs, toMs int64) (n int64) {
	for mq := range s.counts {
		early, late := r.countSince(mq, s.readable[mq], fromMs), r.countSince(mq, s.readable[mq], toMs)
		if n += early - late; min(early, late) < 0 {
			return -1
		}
	}
	return n
}

// findPause steps back through a topic's busiest queue to its latest pause, and confirms that pause in the other queues.
func (r *reviewer) findPause(s *sample) (evidence i18n.Phrase) {
	mq := slices.MaxFunc(adminclient.SortQueues(s.counts), func(a, b protocol.MessageQueue) int { return cmp.Compare(s.counts[a], s.counts[b]) })
	var fromMs, toMs, seen, before, after int64 // before and after count the steps with messages
	q := s.readable[mq]
	for atMs := q.LastUpdateTimestampMs - pauseStepMs; atMs > r.At.Add(-lookBack).UnixMilli() && seen < q.MaxOffset-q.MinOffset; atMs -= pauseStepMs {
		n := r.countSince(mq, q, atMs)
		if n < 0 || (n == seen && before > 0) {
			break
		}
		switch {
		case n == seen:
			fromMs, toMs = atMs, cmp.Or(toMs, atMs+pauseStepMs)
		case toMs == 0:
			after++
		default:
			before++
		}
		seen = n
	}
	if before == 0 || before+after < minBusySteps || toMs-fromMs < 2*pauseStepMs || r.countBetween(s, fromMs, toMs) != 0 {
		return i18n.Phrase{}
	}
	return i18n.T("{1} received no message from {2} to {3}.", s.Name, time.UnixMilli(fromMs), time.UnixMilli(toMs))
}

func sendsPaused(_ *Snapshot, t *sample) *Finding {
	if t.pause.IsZero() {
		return nil
	}
	return note(i18n.T("steady sends were interrupted"), t.pause, i18n.T("Check the producers' logs for failed sends."))
}

// findNewQueue compares the first message of a topic's last queue with the messages of its first queue.
func (r *reviewer) findNewQueue(s *sample) (evidence i18n.Phrase) {
	queues := where(adminclient.SortQueues(s.counts), func(mq protocol.MessageQueue) bool { return s.counts[mq] > 0 })
	if len(queues) < 2 || s.readable[queues[len(queues)-1]].MinOffset > 0 {
		return i18n.Phrase{}
	}
	first, last := queues[0], queues[len(queues)-1]
	q := s.readable[first]
	later := q.MaxOffset // without the first batch, which may be the first of one for each queue
	for _, m := range r.readNewest(first, q.MinOffset+1, 1, maxSampleBytes) {
		later = r.countSince(first, q, m.StoreTimestampMs+1)
	}
	for _, m := range r.readNewest(last, 1, 1, maxSampleBytes) {
		if since := r.countSince(first, q, m.StoreTimestampMs); since >= 0 && isUneven(0, later-since) && millis(s.newestMs-m.StoreTimestampMs) < maxSampleAge {
			return i18n.T("Queue {1} of {2} got its first message at {3}, when {4} already had {5}.",
				queueName(last), s.Name, i18n.Instant(m.StoreTimestampMs), queueName(first), q.MaxOffset-since)
		}
	}
	return i18n.Phrase{}
}

// queueAdded is only a note, because a new key can also be the first to use a queue.
func queueAdded(s *Snapshot, r reader) *Finding {
	if r.newQueue.IsZero() || !s.isOrderly(r.group) || s.isPlaced(r.Name) {
		return nil
	}
	return note(i18n.T("producers have started to use another queue"), r.newQueue,
		i18n.T("Consume the backlog before you change the number of queues: keys move, and their new messages can overtake older ones."))
}

// findLateAssignment applies to consumers that ran before their topic existed. A client renews the version of its
// subscription when its queues change; the version is a time in milliseconds, or in nanoseconds in the Go client.
func (r *reviewer) findLateAssignment(s *sample, g *Group) (evidence i18n.Phrase) {
	const maxMs = 1e15
	runningMs, assignedMs := g.seen.ConnectedMs, g.Online.SubscriptionTable[s.Name].SubVersion
	if assignedMs > maxMs {
		assignedMs /= int64(time.Millisecond)
	}
	for _, q := range r.noRetryRoute {
		if q.Topic == message.RetryTopic(g.Name) {
			runningMs = max(runningMs, q.FirstMs)
		}
	}
	assigned := time.UnixMilli(assignedMs)
	for _, q := range r.noRoute {
		if q.Topic != s.Name || millis(q.LastMs-runningMs) > maxClockSkew || assigned.Sub(r.ago(q.LastMs)) > discoveryTime {
			continue
		}
		if n := r.countBetween(s, r.ago(q.FirstMs).Add(-maxClockSkew).UnixMilli(), assigned.Add(-r.limits.Stall).UnixMilli()); n > 0 {
			return i18n.T("They were assigned its queues at {1}, when {2} {2|message|messages} had waited for over {3}.", assigned, n, r.limits.Stall)
		}
	}
	return i18n.Phrase{}
}

func topicFoundLate(_ *Snapshot, r reader) *Finding {
	if r.lateAssignments[r.group].IsZero() {
		return nil
	}
	return note(i18n.T("its consumers started before {1} existed", r.Name), r.lateAssignments[r.group], i18n.T("Create a topic before its consumers start."))
}
