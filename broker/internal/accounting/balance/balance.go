// SPDX-License-Identifier: Apache-2.0

// Package balance accounts for the messages of each consumer group on a master. The offsets say how many messages a group has
// passed. This package keeps the ranges that it has passed without consuming them, and reports each skip and expiry as a
// discard. A read that continues the previous one and returns every message does not reach it.
//
// balance.go: the Tracker, its periodic check for expired messages, and its report.
package balance

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/pop"
	"rocketd/internal/base/pairs"
	"rocketd/internal/model/diagnostics"
	"rocketd/store/metadata"
)

const (
	// maxQueues limits the pairs of group and queue. Further ones are not counted.
	maxQueues = 1 << 20

	sweepInterval = 10 * time.Second
	// sweepsPerDeletion covers the time that retention takes to trim the consume queues after it has deleted a commit log file.
	sweepsPerDeletion = 30
)

// Store is the part of the message store that a Tracker reads.
type Store interface {
	QueueRange(topic string, queueID int32) (first, end int64, ok bool)
	QueueRangeWithUnconfirmed(topic string, queueID int32) (first, end int64, ok bool)
	TagsCodeAt(topic string, queueID int32, offset int64) (phyOffset int64, size int32, tagsCode int64, ok bool)
	Queues(topic string) []int32
}

// Deps are the dependencies of a Tracker.
type Deps struct {
	Clock    clockwork.Clock
	Offsets  *metadata.Offsets
	LogStart func() int64 // the minimum offset of the commit log
	// Expires reports whether min offsets can rise while LogStart does not. Only Run calls it. It may be nil, as may the next two.
	Expires func() bool
	// ExpiredWhileDown reports whether a message has expired so recently that no earlier Broker can have reported it.
	ExpiredWhileDown func(topic string, queueID int32, offset int64) bool
	// RangesKnown is false while min offsets are too low, because the archive is being listed.
	RangesKnown func() bool
	// Tracks reports whether this Broker is the master, and its offsets are those of the group's consumers in the topic.
	Tracks       func(group, topic string) bool
	Unsubscribed func(group, topic string) bool
	// Popped returns the number of unacknowledged messages of unordered pops, and the end of those of an ordered pop.
	Popped  func(pop.Queue) (inflight, orderedEnd int64)
	Discard diagnostics.DiscardFunc
	// Redeliver is called when a reset moves a group back over messages that it has received.
	Redeliver diagnostics.DiscardFunc
	// Rewound is called when a group reads a queue again from an offset on, and may then get what was discarded.
	Rewound func(q pop.Queue, offset int64)
}

type readerKey struct{ topic, group string }

// reader is a group's state in one topic.
type reader struct {
	mu       sync.Mutex
	queues   map[int32]*queue
	unplaced [outcomes]int64 // messages whose queue is unknown
}

// Tracker is safe for concurrent use.
type Tracker struct {
	deps  Deps
	store Store
	since time.Time
	keys  pairs.Index

	mu      sync.RWMutex // after reader.mu
	readers map[readerKey]*reader
	queues  int
}

// New returns a Tracker. Call Open before using it.
func New(deps Deps) *Tracker { return &Tracker{deps: deps, readers: map[readerKey]*reader{}} }

// Open attaches the store.
func (t *Tracker) Open(store Store) { t.store, t.since = store, t.deps.Clock.Now() }

// Begin starts counting at the groups' committed offsets. Call it after they are repaired, and before the first request.
func (t *Tracker) Begin() {
	t.eachOffset(func(k pop.Queue) {
		t.updateWith(k, t.position(k), func(u *update) {
			// An earlier Broker has reported what has expired, and may have delivered everything else.
			u.base, u.given = max(u.committed, u.start, 0), t.storedEnd(k)
			if len(u.discards) > 0 && (t.deps.ExpiredWhileDown == nil || !t.deps.ExpiredWhileDown(k.Topic, k.QueueID, u.base)) {
				u.discards = nil
			}
			if u.firstUnknown {
				u.reportedTo, _, _ = t.store.QueueRangeWithUnconfirmed(k.Topic, k.QueueID)
			}
		})
	})
}

// storedEnd includes the messages that a new elected master has yet to confirm, because its predecessor may have delivered them.
func (t *Tracker) storedEnd(k pop.Queue) int64 {
	_, end, _ := t.store.QueueRangeWithUnconfirmed(k.Topic, k.QueueID)
	return end
}

func (t *Tracker) eachOffset(fn func(pop.Queue)) {
	for _, p := range t.deps.Offsets.Progress() {
		for id := range p.Committed {
			fn(pop.Queue{Topic: p.Topic, Group: p.Group, QueueID: id})
		}
	}
}

// Run reports the messages that retention deletes before a group has received them, also while the group is offline.
func (t *Tracker) Run(ctx context.Context) error {
	ticker := t.deps.Clock.NewTicker(sweepInterval)
	defer ticker.Stop()
	for logStart, sweeps, stopping := t.deps.LogStart(), 0, false; !stopping; {
		select {
		case <-ctx.Done():
			stopping = true
		case <-ticker.Chan():
		}
		if now := t.deps.LogStart(); now != logStart {
			logStart, sweeps = now, sweepsPerDeletion
		}
		if t.deps.Expires != nil && t.deps.Expires() {
			sweeps = max(sweeps, 1)
		}
		if sweeps > 0 {
			sweeps--
			t.eachOffset(t.Check)
		}
	}
	return nil
}

func (t *Tracker) find(key readerKey) *reader {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.readers[key]
}

// ensure returns a reader, or nil if it is new and there are too many.
func (t *Tracker) ensure(key readerKey) *reader {
	if r := t.find(key); r != nil {
		return r
	}
	key = readerKey{strings.Clone(key.topic), strings.Clone(key.group)}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.readers[key] == nil && max(t.queues, len(t.readers)) < maxQueues {
		t.readers[key] = &reader{queues: map[int32]*queue{}}
		t.keys.Add(key.topic, key.group)
	}
	return t.readers[key]
}

// reserve changes the number of queues, unless that would exceed maxQueues.
func (t *Tracker) reserve(n int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queues+n > maxQueues {
		return false
	}
	t.queues += n
	return true
}

// ForgetTopic drops the state of a deleted topic.
func (t *Tracker) ForgetTopic(topic string) {
	for _, group := range t.keys.Groups(topic) {
		t.forget(readerKey{topic, group})
	}
}

// ForgetGroup drops the state of a deleted group.
func (t *Tracker) ForgetGroup(group string) {
	for _, topic := range t.keys.Topics(group) {
		t.forget(readerKey{topic, group})
	}
}

func (t *Tracker) forget(key readerKey) {
	t.mu.Lock()
	r := t.readers[key]
	delete(t.readers, key)
	t.keys.Remove(key.topic, key.group)
	t.mu.Unlock()
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		t.reserve(-len(r.queues))
	}
}

// Report returns a group's balance in each topic that it reads.
func (t *Tracker) Report(group string) diagnostics.BalanceReport {
	report := diagnostics.BalanceReport{SinceMs: t.deps.Clock.Since(t.since).Milliseconds()}
	topics := slices.Concat(t.keys.Topics(group), t.deps.Offsets.TopicsOf(group))
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		if !t.deps.Tracks(group, topic) || t.deps.Unsubscribed(group, topic) {
			continue
		}
		sum := diagnostics.Balance{Topic: topic}
		for _, id := range t.store.Queues(topic) {
			k := pop.Queue{Topic: topic, Group: group, QueueID: id}
			popped, orderedEnd := t.deps.Popped(k)
			counted := t.updateWith(k, t.position(k), func(u *update) {
				u.addTo(&sum, max(u.committed, u.start), max(u.pulled, orderedEnd), u.end, popped)
			})
			report.Partial = report.Partial || !counted
		}
		if r := t.find(readerKey{topic, group}); r != nil {
			r.mu.Lock()
			dead := min(r.unplaced[Dead], sum.Consumed)
			retried := min(r.unplaced[Retried], sum.Consumed-dead)
			r.mu.Unlock()
			sum.Consumed, sum.Dead, sum.Retried = sum.Consumed-dead-retried, sum.Dead+dead, sum.Retried+retried
		}
		if sum.Stored > 0 {
			report.Topics = append(report.Topics, sum)
		}
	}
	return report
}
