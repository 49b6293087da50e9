// SPDX-License-Identifier: Apache-2.0

// lag.go: consumer lag metrics by group and topic. Java: ConsumerLagCalculator. Message counts come from
// metadata in memory. Latencies need the store time of a message, which may require a disk read, so each scrape has a
// time budget and uses cached store times once that is spent. Popped but unacknowledged messages count as lag, although
// the group's offset has already passed them.
// Deviations: LEDGER.md, metrics-lag, unread-queues.

package monitor

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rocketd/broker/internal/pop"
	"rocketd/internal/base/metrics"
	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/metadata"
)

// storeTimeBudget is how long one scrape may spend reading store times. Prometheus's default scrape timeout is 10 s.
const storeTimeBudget = 2 * time.Second

var (
	lagLabels        = []string{"topic", "consumer_group", "is_retry", "is_system"}
	lagMetrics       metrics.Table
	lagMessages      = lagMetrics.Row("rocketmq_consumer_lag_messages", "Messages that the group has not consumed yet (consumer lag).", lagLabels...)
	lagLatency       = lagMetrics.Row("rocketmq_consumer_lag_latency_milliseconds", "Age of the oldest message that the group has not consumed, 0 if there is none.", lagLabels...)
	inflightMessages = lagMetrics.Row("rocketmq_consumer_inflight_messages", "Messages delivered to consumers but not yet committed or acknowledged.", lagLabels...)
	readyMessages    = lagMetrics.Row("rocketmq_consumer_ready_messages", "Messages not yet delivered to a consumer.", lagLabels...)
	queueingLatency  = lagMetrics.Row("rocketmq_consumer_queueing_latency_milliseconds", "Age of the oldest message not yet delivered to a consumer, 0 if there is none.", lagLabels...)
	agesMissing      = lagMetrics.Row("rocketd_lag_latency_skipped_queues",
		"Queues left out of the latency metrics of this scrape because reading store times timed out.")
)

// lagPosition identifies a group's committed offset in a queue or, if pulled is set, its pull offset.
type lagPosition struct {
	topic, group string
	queueID      int32
	pulled       bool
}

// offsetTime is the store time of the message at an offset.
type offsetTime struct{ offset, atMs int64 }

// lagCollector caches, between scrapes, store times and the subscriptions of groups whose consumers have disconnected.
type lagCollector struct {
	*Monitor

	mu            sync.Mutex // serializes scrapes
	storeTimes    map[lagPosition]offsetTime
	subscriptions map[topicGroup]*protocol.SubscriptionData
	first         int // index of the group at which the next scrape starts
}

// topicGroup is a topic as consumed by one group.
type topicGroup struct{ topic, group string }

// lagScrape is the state of one scrape.
type lagScrape struct {
	*lagCollector
	nowMs         int64
	deadline      time.Time
	storeTimes    map[lagPosition]offsetTime // filled during this scrape, as the next scrape's cache
	subscriptions map[topicGroup]*protocol.SubscriptionData
	overBudget    bool // storeTimeBudget was used up, so some store times were not read
	missing       int64
}

func (l *lagCollector) collect(s *metrics.Scrape) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.Clock.Now()
	r := &lagScrape{lagCollector: l, nowMs: now.UnixMilli(), deadline: now.Add(storeTimeBudget), storeTimes: map[lagPosition]offsetTime{}, subscriptions: map[topicGroup]*protocol.SubscriptionData{}}
	all := l.progress()
	for i, turn, late := 0, l.first, false; i < len(all); i++ {
		at := (turn + i) % len(all)
		r.group(s, &all[at])
		if r.overBudget && !late {
			late, l.first = true, at // the next scrape resumes here
		}
	}
	l.eachLiteGroup(func(group, parent string) { r.liteGroup(s, group, parent) })
	s.Send(agesMissing, r.missing)
	l.storeTimes, l.subscriptions = r.storeTimes, r.subscriptions
}

// progress returns the consumer offsets of every group and topic, including subscriptions without offsets yet. It omits
// topics that a group no longer subscribes to.
func (m *Monitor) progress() []metadata.Progress {
	known := map[topicGroup]bool{}
	all := slices.DeleteFunc(m.Offsets.Progress(), func(p metadata.Progress) bool { return m.Unsubscribed(p.Group, p.Topic) })
	for _, p := range all {
		known[topicGroup{p.Topic, p.Group}] = true
	}
	for _, name := range m.Consumers.Names() {
		if group, ok := m.Consumers.Group(name); ok && !strings.HasPrefix(name, message.LMQPrefix) {
			for topic := range group.Subscriptions() {
				if !known[topicGroup{topic, name}] && !strings.HasPrefix(topic, message.LMQPrefix) {
					all = append(all, metadata.Progress{Topic: topic, Group: name})
				}
			}
		}
	}
	for i := range all {
		if offsets, ok := m.Broadcasts.BroadcastOffsets(all[i].Group, all[i].Topic); ok {
			all[i].Committed, all[i].Pulled = offsets, nil
		}
	}
	return all
}

// group emits the lag metrics of one group and topic, unless either has been deleted.
func (r *lagScrape) group(s *metrics.Scrape, p *metadata.Progress) {
	topic, ok := r.Topics.Get(p.Topic)
	_, exists := r.Groups.Get(p.Group)
	if !ok || !exists || r.isLite(p.Group, p.Topic) || message.IsRetryTopic(p.Topic) || topic.Perm&r.Settings().Permission&(protocol.PermRead|protocol.PermWrite) == 0 {
		return
	}
	sum := newLagSum(r.filter(p))
	r.topic(&sum, topic, p)
	r.send(s, &sum, p, false)
	retrySum, pops := newLagSum(entryFilter{}), r.Stats.Pops(p.Topic, p.Group)
	for _, name := range []string{message.PopRetryTopic(p.Topic, p.Group), message.PopRetryTopicV2(p.Topic, p.Group)} {
		if retry, ok := r.Topics.Get(name); ok {
			pops = true
			r.topic(&retrySum, retry, &metadata.Progress{Topic: name, Group: p.Group, Committed: r.Offsets.QueryAll(p.Group, name)})
		}
	}
	if pops {
		r.send(s, &retrySum, p, true)
	}
}

// topic adds the lag of all queues of a topic to sum.
func (r *lagScrape) topic(sum *lagSum, topic *protocol.TopicConfig, p *metadata.Progress) {
	for id := range clampQueues(topic.WriteQueueNums) {
		r.queue(sum, topic, p, id)
	}
	for _, id := range r.QueuesFrom(p.Topic, clampQueues(topic.WriteQueueNums)) {
		r.queue(sum, topic, p, id)
	}
}

func (r *lagScrape) send(s *metrics.Scrape, sum *lagSum, p *metadata.Progress, retry bool) {
	labels := []string{p.Topic, p.Group, strconv.FormatBool(retry), strconv.FormatBool(r.IsSystemTopic(p.Topic) || isSystemGroup(p.Group))}
	s.Send(lagMessages, sum.lag, labels...)
	s.Send(inflightMessages, sum.inflight, labels...)
	s.Send(readyMessages, sum.ready, labels...)
	s.Send(lagLatency, r.age(sum.oldest), labels...)
	s.Send(queueingLatency, r.age(sum.oldestReady), labels...)
}

// entryFilter matches consume queue entries; nil functions match all.
type entryFilter struct {
	tags func(tagsCode int64) bool
	ext  func(ext *store.ExtUnit) bool
}

// lagSum is a group's lag in a topic, summed over its queues.
type lagSum struct {
	entryFilter
	lag, inflight, ready int64
	oldest, oldestReady  int64 // store times of the oldest unconsumed and undelivered message, or math.MaxInt64
}

func newLagSum(want entryFilter) lagSum {
	return lagSum{entryFilter: want, oldest: math.MaxInt64, oldestReady: math.MaxInt64}
}

// queue adds the lag of one queue to sum. As in Java, a group without an offset has no lag, except in a write-only
// queue.
func (r *lagScrape) queue(sum *lagSum, topic *protocol.TopicConfig, p *metadata.Progress, id int32) {
	_, end, _ := r.store.QueueRange(p.Topic, id)
	committed, ok := p.Committed[id]
	if !ok && (!isWriteOnlyQueue(topic, id) || len(p.Committed) == 0) {
		committed = end
	}
	pulled, ok := p.Pulled[id]
	if !ok {
		pulled = committed
	}
	popped := r.Popped(pop.Queue{Topic: p.Topic, Group: p.Group, QueueID: id})
	pulled = max(pulled, popped.OrderedEnd) // ordered POP does not advance the offset until messages are acknowledged
	sum.lag += r.count(sum, p.Topic, id, committed, end) + popped.Inflight
	sum.inflight += r.count(sum, p.Topic, id, committed, pulled) + popped.Inflight
	sum.ready += r.count(sum, p.Topic, id, pulled, end)
	at := lagPosition{topic: p.Topic, group: p.Group, queueID: id}
	first := min(committed, popped.Oldest)
	stored := r.cachedStoreTime(at, first, end, sum.oldest)
	sum.oldest = min(sum.oldest, stored)
	if pulled != first {
		at.pulled = true
		stored = r.cachedStoreTime(at, pulled, end, sum.oldestReady)
	}
	sum.oldestReady = min(sum.oldestReady, stored)
}

// filter returns the part of a group's filter that can be evaluated on consume queue entries. Java:
// calculateMessageCount.
func (r *lagScrape) filter(p *metadata.Progress) (want entryFilter) {
	key := topicGroup{p.Topic, p.Group}
	sub, ok := r.Consumers.Subscription(p.Group, p.Topic)
	if !ok {
		sub, ok = r.lagCollector.subscriptions[key]
	}
	if !ok || !r.Settings().FilterLag {
		return want
	}
	r.subscriptions[key] = sub
	if filter.IsTag(sub.ExpressionType) {
		want.tags = filter.Tags(sub)
	} else if f, ok := r.Filters.Get(p.Group, p.Topic); ok {
		want.ext = r.ExtFilter(f)
	}
	return want
}

func (r *lagScrape) count(want *lagSum, topic string, queueID int32, from, to int64) int64 {
	if from >= to || want.tags == nil && want.ext == nil {
		return max(to-from, 0)
	}
	return r.store.Estimate(topic, queueID, from, to, want.tags, want.ext)
}

func (r *lagScrape) age(storedMs int64) int64 {
	if storedMs == math.MaxInt64 {
		return 0
	}
	return max(r.nowMs-storedMs, 0)
}

// cachedStoreTime returns the store time of the message at offset, or math.MaxInt64 at the end of the queue. Once the
// scrape has used up storeTimeBudget, it returns the cached time, and reads at most one message per topic.
func (r *lagScrape) cachedStoreTime(at lagPosition, offset, end, oldestSoFar int64) int64 {
	if offset >= end {
		return math.MaxInt64
	}
	found, ok := r.lagCollector.storeTimes[at]
	if !ok || found.offset != offset {
		if late := r.Clock.Now().After(r.deadline); !late || !ok && oldestSoFar == math.MaxInt64 {
			first, _, _ := r.store.QueueRange(at.topic, at.queueID)
			found, ok = offsetTime{offset, r.storeTime(at.topic, at.queueID, max(offset, first), math.MaxInt64)}, true
		} else {
			r.overBudget = true
		}
	}
	if !ok {
		r.missing++
		return math.MaxInt64
	}
	r.storeTimes[at] = found
	return found.atMs
}
