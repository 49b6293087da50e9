// SPDX-License-Identifier: Apache-2.0

// collectconsumers.go: the queries that Brokers relay to the consumers themselves.

package doctor

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const (
	maxQueriedConsumers   = 64 // consumers that are queried for one snapshot
	consumerQueryInterval = 10 * time.Minute
	threadDumpInterval    = 5 * time.Minute
	failingQueryInterval  = 30 * time.Second // how often the consumers of a group that may be failing are queried
)

// consumerReports summarizes the runtime status that the consumers of a group have reported.
type consumerReports struct {
	at          time.Time
	ids         string // the client IDs of the group at that time
	members     []*member
	dumped      *member                         // the one whose threads were read, or nil
	silent      i18n.List                       // the client IDs of those that did not respond
	inflight    map[protocol.MessageQueue]int64 // the messages that the consumers had received before the query
	listsQueues bool                            // a member reports its queues; gRPC, POP and old pull consumers do not
	complete    bool                            // all members do
	differ      []subscriber                    // two consumers whose subscriptions differ, or nil
	concurrent  string                          // the client ID of a push consumer with a concurrent listener, or ""
	ok, failed  float64                         // messages per second in the last minute
	queries     int                             // how often these members have been queried
	took        time.Duration                   // the duration of its own queries, without the waits for those of other groups
	timedOut    bool                            // a consumer did not respond in time
}

type subscriber struct{ clientID, topics string }

// clientState serializes the queries to one client, which can be in many groups. A Java 5 client serves them on its
// callback threads, one per CPU, and may need a further one of those threads to read an offset from the Broker.
// Concurrent queries can therefore block its pulls, commits and heartbeats for 5 s per queue.
type clientState struct {
	turn     chan struct{} // holds a token during a query
	timedOut bool
}

// queryInterval returns how often a group's consumers are queried, or false if that is not needed.
func (s *Snapshot) queryInterval(g *Group) (time.Duration, bool) {
	switch {
	case g.Consumers() == 0:
		return 0, false
	case g.reported.differ != nil:
		return 0, true
	case g.reported.timedOut: // the query itself may have blocked the client
		return consumerQueryInterval, true
	case allocationDiffers(s, g) != nil && g.reported.queries < 2: // a rebalance may have been in progress
		return 0, true
	case g.Oldest >= s.limits.MessageAge && g.reported.silent != nil: // a Go client fails the query in its first 10 s
		return min(s.limits.Stall/2, s.limits.MessageAge), true
	case allocationDiffers(s, g) != nil, g.Broadcasts() && broadcastStalled(s, g) != nil:
		return min(failingQueryInterval, s.limits.MessageAge), true
	case g.Oldest >= s.limits.MessageAge, s.waits(g), g.reported.failed > 0, g.failures.Failed > 0:
		return min(failingQueryInterval, s.limits.MessageAge), true
	}
	interval := consumerQueryInterval
	if g.Broadcasts() || g.reported.queries < 2 { // no Broker sees the failures of the former, and new members may still be starting
		interval = failingQueryInterval
	}
	return interval, g.Consumers() > 1 || g.Via.report == nil || g.Broadcasts() || g.fifoTopic() != ""
}

// queryConsumers queries the consumers themselves for what a Broker does not know: each one's subscriptions, its kind
// of listener, and failures that it retries locally. That is expensive, so it handles a few groups at a time.
func (l *collector) queryConsumers() {
	var due []*Group
	clients := map[string]*clientState{}
	for _, g := range l.Groups {
		ids := g.clientIDs()
		if members := strings.Join(ids, " "); members != g.reported.ids {
			g.reported = consumerReports{ids: members}
		}
		if interval, needed := l.queryInterval(g); needed && l.At.Sub(g.reported.at) >= interval {
			due = append(due, g)
			for _, id := range ids {
				clients[id] = &clientState{turn: make(chan struct{}, 1)}
			}
		}
	}
	duplicates := map[*Group]int{} // sameClientID needs the reports of these groups
	for _, g := range due {
		duplicates[g] = g.Consumers() - len(slices.Compact(g.clientIDs()))
	}
	slices.SortStableFunc(due, func(a, b *Group) int {
		return cmp.Or(a.reported.at.Compare(b.reported.at), duplicates[b]-duplicates[a])
	})
	var queried atomic.Int64
	a, began := l.Admin, l.Clock.Now()
	ctx, cancel := clockwork.WithTimeout(a.Ctx, a.Clock, a.Timeout)
	defer cancel()
	a.Ctx = ctx
	adminclient.Each(due, func(_ int, g *Group) {
		if n := int64(g.Consumers()); queried.Add(n)-n < maxQueriedConsumers && a.Clock.Since(began) < a.Timeout {
			reports := l.collectReports(&a, g, clients)
			expired := reports.differ == nil && a.Clock.Since(began) >= a.Timeout
			reports.at, reports.timedOut = l.At, expired && reports.took >= a.Timeout/2
			if expired && !reports.timedOut && reports.silent != nil {
				return // other groups have used most of the timeout, so this one is queried before them in the next snapshot
			}
			g.reported = reports
		}
	})
	for _, g := range due { // includes the groups whose turn did not come
		if slices.ContainsFunc(g.clientIDs(), func(id string) bool { return clients[id].timedOut }) {
			g.reported.at, g.reported.timedOut = l.At, true
		}
	}
}

func (s *Snapshot) collectReports(a *adminclient.Admin, g *Group, clients map[string]*clientState) consumerReports {
	result := consumerReports{ids: g.reported.ids, queries: g.reported.queries + 1, inflight: map[protocol.MessageQueue]int64{}, complete: true}
	for mq, q := range g.Behind {
		if q.seen != nil || g.Online.SubscriptionTable[mq.Topic].SubString == protocol.SubscribeAll { // otherwise it includes filtered messages
			result.inflight[mq] = q.inflight
		}
	}
	query := func(id string, threads bool) *adminclient.RunningInfo {
		info, took := clients[id].query(a, g, id, threads)
		result.took += took
		return info
	}
	var first subscriber
	for _, id := range g.clientIDs() {
		info := query(id, false)
		lists := info != nil && len(info.MQPopTable) == 0 && (info.Pushes() || len(info.MQTable) > 0)
		result.listsQueues, result.complete = result.listsQueues || lists, result.complete && lists
		if info == nil {
			result.silent = append(result.silent, id)
		} else {
			result.members = append(result.members, newMember(id, info))
		}
		if info == nil || len(info.SubscriptionSet) == 0 {
			continue // some clients do not report their status
		}
		if info.Pushes() && info.Properties["PROP_CONSUMEORDERLY"] == "false" && len(info.MQPopTable) == 0 {
			result.concurrent = id
		}
		for _, rates := range info.StatusTable {
			result.ok += rates.ConsumeOKTPS
			result.failed += rates.ConsumeFailedTPS
		}
		this := subscriber{id, cmp.Or(info.Topics(), message.RetryTopic(g.Name))}
		if first = cmp.Or(first, this); this.topics != first.topics && result.differ == nil {
			result.differ = []subscriber{first, this}
		}
	}
	// A thread dump pauses the client, so only one member is asked for it, and rarely.
	if i := slices.IndexFunc(result.members, func(m *member) bool { return s.mayHang(g, m) }); i >= 0 {
		m := result.members[i]
		if old := g.reported.dumped; old != nil && old.id == m.id && s.At.Sub(old.dumpedAt) < threadDumpInterval {
			m.frame, m.busyThreads, m.dumpedAt = old.frame, old.busyThreads, old.dumpedAt
		} else if info := query(m.id, true); info != nil {
			m.dumpedAt = s.At
			m.readThreads(info.Jstack, g.Name)
		}
		result.dumped = m
	}
	return result
}

// mayHang reports whether a push consumer holds a message that has waited for long.
func (s *Snapshot) mayHang(g *Group, m *member) bool {
	for mq, held := range m.MQTable {
		if q := g.Behind[mq]; q != nil && m.Pushes() && held.CachedMsgCount+held.TransactionMsgCount > 0 && s.stillFor(g, q) >= s.limits.MessageAge && !m.retries(mq) {
			return true
		}
	}
	_, stuck := m.stuckQueue(s.limits)
	return stuck && g.Broadcasts()
}

// LocalFailures returns the failures per second that the consumers retry or drop themselves, which no Broker sees.
// applies is true for orderly and broadcasting consumers. The rate is negative if they have not reported it recently.
func (s *Snapshot) LocalFailures(g *Group) (rate float64, applies bool) {
	applies = g.Broadcasts() || g.seen.Locks || slices.ContainsFunc(g.reported.members, (*member).Ordered)
	if len(g.reported.members) == 0 || s.At.Sub(g.reported.at) > 2*failingQueryInterval || slices.ContainsFunc(g.reported.members, (*member).isGo) && !g.Broadcasts() {
		return -1, applies
	}
	return g.reported.failed, applies
}

// query returns the status of a client's consumer in a group, or nil, and how long the client has taken.
func (c *clientState) query(a *adminclient.Admin, g *Group, id string, threads bool) (*adminclient.RunningInfo, time.Duration) {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if c.timedOut {
		return nil, 0
	}
	began := a.Clock.Now()
	info, err := a.RunningAt(g.Via.Addr, g.Name, id, threads)
	took := a.Clock.Since(began)
	if err != nil {
		c.timedOut = took >= a.Timeout/2 // all queries share one timeout
		return nil, took
	}
	return info, took
}
