// SPDX-License-Identifier: Apache-2.0

// sample.go: reads how many messages each queue of a topic has recently received, and the newest of them.

package doctor

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const (
	maxSampledTopics = 32
	maxSampledQueues = 64              // of one topic
	maxSampled       = 512             // messages of one topic
	maxSampleBytes   = 4 << 20         // of one topic; the last read of each queue may exceed it
	sampleWindow     = 5 * time.Minute // ends at the topic's newest message
	maxSampleAge     = time.Hour       // a topic whose newest message is older is not sampled
	delayedSampled   = 32              // the newest messages that are read from each queue of delayed messages
)

// sample describes the messages that a topic has received within sampleWindow.
type sample struct {
	*Topic
	arrivals
	counts   map[protocol.MessageQueue]int64 // for each readable queue; nil unless all of them are known
	messages []*sampled                      // the newest of the topic, oldest first

	// The evidence from before the sampled messages. Each is empty if searchHistory has found nothing.
	pause, newQueue, timeouts i18n.Phrase
	lateAssignments           map[*Group]i18n.Phrase
}

// sampled is a message without its body.
type sampled struct {
	*adminclient.Message
	queue  protocol.MessageQueue
	digest [sha256.Size]byte
	empty  bool
	codec  string // the compression format, unless every client can read the body
}

func (m *sampled) has(property string) bool { _, ok := m.Property(property); return ok }

func (m *sampled) delayed() bool {
	return m.has(message.PropRealTopic) || m.has(message.PropTimerOutMs)
}

func (m *sampled) transactional() bool {
	return m.SysFlag&message.TranMask == message.TranCommit && !m.delayed()
}

func (m *sampled) direct() bool { return !m.delayed() && !m.transactional() && m.BornTimestampMs > 0 }

func (m *sampled) String() string { return m.ID() + " (" + queueName(m.queue) + ")" }

func queueName(mq protocol.MessageQueue) string {
	return fmt.Sprintf("%s/%d", mq.BrokerName, mq.QueueID)
}

// arrivals is what the Brokers report about the messages of a topic.
type arrivals struct {
	count, newestMs int64

	readable map[protocol.MessageQueue]protocol.TopicOffset // the queues that consumers can read from a master
	open     map[protocol.MessageQueue]bool                 // those of them that accept sends
}

// queryArrivals returns nil if a query fails.
func (r *reviewer) queryArrivals(t *Topic) *arrivals {
	sum := &arrivals{readable: map[protocol.MessageQueue]protocol.TopicOffset{}, open: map[protocol.MessageQueue]bool{}}
	for _, p := range t.Parts {
		stats, err := r.admin.TopicStatsAt(p.Broker.Addr, t.Name)
		if err != nil {
			return nil
		}
		for _, q := range stats.OffsetTable {
			sum.count, sum.newestMs = sum.count+q.MaxOffset, max(sum.newestMs, q.LastUpdateTimestampMs)
		}
		if p.Broker.ID != adminclient.MasterID || p.Perm&protocol.PermRead == 0 || !t.hasConsumers() {
			continue
		}
		writable, fewer := p.Broker.consume.writeQueues[t.Name]
		for id := range min(p.Queues, maxSampledQueues+1) {
			mq := protocol.MessageQueue{Topic: t.Name, BrokerName: p.Broker.Name, QueueID: id}
			sum.readable[mq], sum.open[mq] = stats.OffsetTable[mq], p.Perm&protocol.PermWrite != 0 && !p.Broker.ReadOnly && (!fewer || id < writable)
		}
	}
	return sum
}

func (t *Topic) hasConsumers() bool {
	return slices.ContainsFunc(t.Readers, func(r *Reading) bool { return r.Group.Online != nil })
}

// sampleTopics reads the named topic, those of the named group, or else all that have a connected client.
func (r *reviewer) sampleTopics() {
	in := &r.inspected
	all := where(r.Topics, func(t *Topic) bool {
		named := t.Name == in.name || slices.ContainsFunc(t.Readers, func(reading *Reading) bool { return reading.Group.Name == in.name })
		used := in.name == "" && (t.hasConsumers() || in.producers[t.Name])
		return !t.System && (named || used)
	})
	found := make([]*arrivals, len(all))
	adminclient.Each(all[:min(len(all), maxReviewedTopics)], func(i int, t *Topic) { found[i] = r.queryArrivals(t) })
	for i, got := range found {
		if got == nil {
			r.unsampled++
			continue
		}
		in.arrivals[all[i].Name] = *got
		if len(got.readable) == 0 || r.At.Sub(time.UnixMilli(got.newestMs)) > maxSampleAge {
			continue
		}
		if len(in.samples) == maxSampledTopics {
			r.unsampled++
		} else if taken := r.takeSample(all[i], *got); len(taken.messages) > 0 {
			in.samples = append(in.samples, taken)
		}
	}
}

// searchHistory looks further back than the sample of a busy topic reaches.
func (r *reviewer) searchHistory() {
	counted := where(r.inspected.samples, func(s *sample) bool { return len(s.counts) > 0 })
	adminclient.Each(counted, func(_ int, s *sample) { s.pause = r.findPause(s) })
	for _, s := range counted { // in turn, which limits the memory for messages
		s.timeouts, s.lateAssignments = r.findTimeouts(s), map[*Group]i18n.Phrase{}
		orderly := false
		for g := range r.inspected.groups {
			if g.reads(s.Name) {
				s.lateAssignments[g] = r.findLateAssignment(s, g)
				orderly = orderly || r.isOrderly(g)
			}
		}
		if orderly {
			s.newQueue = r.findNewQueue(s)
		}
	}
}

func (r *reviewer) findDelayed() {
	serving := where(r.AllServing(), func(b *Broker) bool { return b.Err == nil })
	found := make([]map[string]i18n.Phrase, len(serving))
	adminclient.Each(serving, func(i int, b *Broker) { found[i] = r.delayedAt(b) })
	for _, byTopic := range found {
		maps.Copy(r.inspected.delayed, byTopic)
	}
}

func (r *reviewer) delayedAt(b *Broker) map[string]i18n.Phrase {
	lines, levels := map[string]i18n.Phrase{}, strings.Fields(b.Config["messageDelayLevel"])
	read := func(mq protocol.MessageQueue, first, end int64, delay time.Duration, setting i18n.Phrase) {
		_ = r.admin.Read(b.Addr, mq, max(first, end-delayedSampled), end, func(m *adminclient.Message) bool { // a sample may be incomplete
			topic, _ := m.Property(message.PropRealTopic)
			timer, _ := m.Property(message.PropTimerOutMs)
			_, isRecall := m.Property(message.PropTimerDelUniqKey)
			dueMs, _ := strconv.ParseInt(timer, 10, 64)
			if mq.Topic == message.ScheduleTopic {
				dueMs = m.StoreTimestampMs + delay.Milliseconds()
			}
			if due := time.UnixMilli(dueMs); due.After(r.At) && !isRecall && !strings.HasPrefix(topic, "rmq_sys_") {
				lines[topic] = i18n.T("One was stored on {1} at {2}, and is due at {3} ({4}).", b.Name, time.UnixMilli(m.StoreTimestampMs), due, setting)
			}
			return true
		})
	}
	if stats, err := r.admin.TopicStatsAt(b.Addr, message.ScheduleTopic); err == nil {
		for _, mq := range adminclient.SortQueues(stats.OffsetTable) {
			if q := stats.OffsetTable[mq]; mq.QueueID >= 0 && int(mq.QueueID) < len(levels) {
				if delay := diagnostics.DelayOfLevel(levels[mq.QueueID]); time.UnixMilli(q.LastUpdateTimestampMs).Add(delay).After(r.At) {
					read(mq, q.MinOffset, q.MaxOffset, delay, i18n.T("delay level {1} is {2} in messageDelayLevel", mq.QueueID+1, levels[mq.QueueID]))
				}
			}
		}
	}
	timer := protocol.MessageQueue{Topic: message.TimerTopic, BrokerName: b.Name}
	if first, end, err := r.admin.Span(b.Addr, timer, 0, 0); err == nil {
		read(timer, first, end, 0, i18n.T("its delivery time"))
	}
	return lines
}

func (r *reviewer) takeSample(t *Topic, got arrivals) *sample {
	s := &sample{Topic: t, arrivals: got, counts: map[protocol.MessageQueue]int64{}}
	all := adminclient.SortQueues(got.readable)
	queues := all[:min(len(all), maxSampledQueues)]
	counts, messages := make([]int64, len(queues)), make([][]*sampled, len(queues))
	adminclient.Each(queues, func(i int, mq protocol.MessageQueue) {
		if counts[i] = r.countSince(mq, got.readable[mq], got.newestMs-sampleWindow.Milliseconds()); counts[i] > 0 {
			n := min(counts[i], int64(maxSampled/len(queues)))
			messages[i] = r.readNewest(mq, got.readable[mq].MaxOffset, n, maxSampleBytes/len(queues))
		}
	})
	var completeMs int64 // from then on, the sample has all messages of every queue
	for i, mq := range queues {
		if s.counts[mq] = counts[i]; len(messages[i]) > 0 && int64(len(messages[i])) < counts[i] {
			oldest := slices.MinFunc(messages[i], func(a, b *sampled) int { return cmp.Compare(a.QueueOffset, b.QueueOffset) })
			completeMs = max(completeMs, oldest.StoreTimestampMs)
		}
	}
	if len(queues) < len(all) || slices.Contains(counts, -1) {
		s.counts = nil
	}
	s.messages = where(slices.Concat(messages...), func(m *sampled) bool { return m.StoreTimestampMs >= completeMs })
	if slices.Contains(counts, -1) || len(s.messages) == 0 && slices.ContainsFunc(counts, func(n int64) bool { return n > 0 }) {
		r.unsampled++ // the queries were denied or throttled
	}
	slices.SortFunc(s.messages, func(a, b *sampled) int {
		return cmp.Or(cmp.Compare(a.StoreTimestampMs, b.StoreTimestampMs), cmp.Compare(a.PhyOffset, b.PhyOffset))
	})
	return s
}

// countSince returns how many messages a queue has received since a time, or -1 if the query fails.
func (r *reviewer) countSince(mq protocol.MessageQueue, q protocol.TopicOffset, sinceMs int64) int64 {
	if q.LastUpdateTimestampMs < sinceMs {
		return 0
	}
	offset, err := r.admin.QueryOffset(r.serving[mq.BrokerName].Addr,
		adminclient.Request(protocol.SearchOffsetByTimestamp, protocol.SearchOffsetHeader{Topic: mq.Topic, QueueID: mq.QueueID, TimestampMs: sinceMs}))
	if err != nil {
		return -1
	}
	return max(q.MaxOffset-max(offset, q.MinOffset), 0)
}

// readNewest reads up to n messages before end. It reads backwards in growing steps, so that large bodies end it early.
func (r *reviewer) readNewest(mq protocol.MessageQueue, end, n int64, maxBytes int) (all []*sampled) {
	const growth = 4
	for first, step, size := end-n, int64(2), 0; end > first && size*growth < maxBytes; step *= growth {
		from := max(end-step, first)
		err := r.admin.Read(r.serving[mq.BrokerName].Addr, mq, from, end, func(m *adminclient.Message) bool {
			all, size = append(all, &sampled{m, mq, sha256.Sum256(m.Body), len(m.Body) == 0, codecOf(m)}), size+int(m.StoreSize)
			m.Body = nil
			return true
		})
		if end = from; err != nil {
			break
		}
	}
	return all
}

func codecOf(m *adminclient.Message) string {
	switch {
	case m.SysFlag&message.FlagCompressed == 0:
		return ""
	case bytes.HasPrefix(m.Body, []byte("\x1f\x8b")):
		return "gzip"
	}
	return map[int32]string{message.CompressLZ4: "LZ4", message.CompressZSTD: "ZSTD"}[m.SysFlag&message.CompressMask]
}

func where[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !keep(item) })
}

// tally counts the messages by a name, leaving out the empty name.
func tally(messages []*sampled, name func(*sampled) string) map[string]int64 {
	counts := map[string]int64{}
	for _, m := range messages {
		counts[name(m)]++
	}
	delete(counts, "")
	return counts
}

// ranked lists names with their counts, highest first.
func ranked(counts map[string]int64) (list i18n.List) {
	for _, name := range slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b)) }) {
		list = append(list, i18n.T("{1} ({2})", name, counts[name]))
	}
	return abbreviate(list)
}

// tagsOf uses quotes, which make whitespace and a missing tag visible.
func tagsOf(messages []*sampled) i18n.List {
	return ranked(tally(messages, func(m *sampled) string { return strconv.Quote(m.Tags()) }))
}

// medianTransitMs returns the median time from the producer's timestamp to the Broker's, or 0 without messages.
func medianTransitMs(messages []*sampled) int64 {
	if len(messages) == 0 {
		return 0
	}
	var times []int64
	for _, m := range messages {
		times = append(times, m.StoreTimestampMs-m.BornTimestampMs)
	}
	slices.Sort(times)
	return times[len(times)/2]
}
