// SPDX-License-Identifier: Apache-2.0

// counter.go: message counters per topic, per group and topic, or per Broker, with snapshots for the last minute, hour
// and day. Java: StatsItem, StatsItemSet, CallSnapshot.

package stats

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"rocketd/internal/base/pairs"
	"rocketd/protocol/message"
)

// Span is a time window over which a counter reports statistics.
type Span int

const (
	Minute Span = iota
	Hour
	Day
)

// spans gives the snapshot interval and the number of retained snapshots for each Span.
var spans = [...]struct {
	every time.Duration
	kept  int
}{Minute: {10 * time.Second, 7}, Hour: {10 * time.Minute, 7}, Day: {time.Hour, 25}}

type snapshot struct{ atMs, messages, bytes, calls int64 }

// counter counts messages, bytes and calls, with one atomic addition each.
type counter struct {
	messages, bytes, calls atomic.Int64

	popped, poppedBytes atomic.Int64                // messages and bytes delivered by POP; only in consumer group counters
	system              bool                        // the topic is a system topic
	sent                [kinds]atomic.Pointer[sent] // topic counters only: client sends by message type

	reportedMessages, reportedBytes int64 // the totals at the previous call of EachIncrease

	mu        sync.Mutex
	snapshots [len(spans)][]snapshot
}

func (c *counter) add(messages, bytes, calls int64) {
	c.messages.Add(messages)
	c.bytes.Add(bytes)
	c.calls.Add(calls)
}

// sampleAt takes a snapshot, unless nothing has been counted yet. The first snapshot is preceded by a zero snapshot one
// interval earlier.
func (c *counter) sampleAt(span Span, nowMs int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.snapshots[span]
	if len(list) == 0 {
		if c.messages.Load() == 0 {
			return
		}
		list = append(list, snapshot{atMs: nowMs - spans[span].every.Milliseconds()})
	}
	list = append(list, snapshot{nowMs, c.messages.Load(), c.bytes.Load(), c.calls.Load()})
	if len(list) > spans[span].kept {
		list = append(list[:0], list[1:]...)
	}
	c.snapshots[span] = list
}

// Figures are the statistics between the first and the last snapshot of a Span.
type Figures struct {
	Sum                int64
	PerSecond, PerCall float64
}

func (c *counter) statistics(span Span, bytes bool) (f Figures) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.snapshots[span]
	if len(list) == 0 {
		return f
	}
	first, last := list[0], list[len(list)-1]
	f.Sum = last.messages - first.messages
	if bytes {
		f.Sum = last.bytes - first.bytes
	}
	if elapsedMs := last.atMs - first.atMs; elapsedMs > 0 {
		f.PerSecond = float64(f.Sum) * 1000 / float64(elapsedMs)
	}
	if calls := last.calls - first.calls; calls > 0 {
		f.PerCall = float64(f.Sum) / float64(calls)
	}
	return f
}

// item is the key of a counter: a topic and, for consumption, a group.
type item struct{ topic, group string }

// counters is a map of counters that are created on demand. Lookups take no lock.
type counters struct {
	system func(topic string) bool
	m      *xsync.Map[item, *counter]
	keys   pairs.Index // the keys of m that have a group
}

func (t *counters) find(key item) *counter {
	c, _ := t.m.Load(key)
	return c
}

// each calls fn for every counter. It does not block the creation of counters.
func (t *counters) each(fn func(item, *counter)) {
	for key, c := range t.m.All() {
		fn(key, c)
	}
}

func (t *counters) of(key item) *counter {
	if c := t.find(key); c != nil {
		return c
	}
	// As in Java, all light queues, and all groups named like them, share one counter: there can be very many.
	if shared := (item{topic: sharedName(key.topic), group: sharedName(key.group)}); shared != key {
		return t.of(shared)
	}
	// The names are substrings of a request header, which the map must not retain.
	own := item{topic: strings.Clone(key.topic), group: strings.Clone(key.group)}
	c, _ := t.m.LoadOrStore(own, &counter{system: t.system(own.topic)})
	if own.group != "" {
		t.keys.Add(own.topic, own.group)
	}
	return c
}

func sharedName(name string) string {
	if strings.HasPrefix(name, message.LMQPrefix) {
		return message.LMQPrefix
	}
	return name
}

func (t *counters) rate(key item) float64 {
	c := t.find(key)
	if c == nil {
		return 0
	}
	return c.statistics(Minute, false).PerSecond
}

func (t *counters) forget(topic string) {
	t.m.Delete(item{topic: topic})
	for _, group := range t.keys.Groups(topic) {
		t.keys.Remove(topic, group)
		t.m.Delete(item{topic: topic, group: group})
	}
}

func (t *counters) sampleAt(span Span, nowMs int64) {
	t.each(func(_ item, c *counter) { c.sampleAt(span, nowMs) })
}

// View gives access to the message count or the byte count of one counter, as requested by an admin tool.
type View struct {
	counter *counter
	bytes   bool
}

// Of returns the statistics over a span.
func (v View) Of(span Span) Figures { return v.counter.statistics(span, v.bytes) }

// View finds a counter by the statsName and statsKey of an admin request. The key is a topic or TOPIC@GROUP, and is
// ignored for Broker totals. A counter that is still zero is not found.
func (s *Stats) View(name, key string) (View, bool) {
	topic, group, _ := strings.Cut(key, "@")
	v := View{bytes: strings.HasSuffix(name, "_SIZE")}
	switch name {
	case "TOPIC_PUT_NUMS", "TOPIC_PUT_SIZE":
		v.counter = s.puts.find(item{topic: key})
	case "GROUP_GET_NUMS", "GROUP_GET_SIZE":
		v.counter = s.gets.find(item{topic, group})
	case "SNDBCK_PUT_NUMS":
		v.counter = s.sentBack.find(item{topic, group})
	case "GROUP_CK_NUMS":
		v.counter = s.cks.find(item{topic, group})
	case "GROUP_ACK_NUMS":
		v.counter = s.acks.find(item{topic, group})
	case "BROKER_CK_NUMS":
		v.counter = &s.brokerCKs
	case "BROKER_ACK_NUMS":
		v.counter = &s.brokerAcks
	case "BROKER_PUT_NUMS":
		v.counter = &s.brokerPuts
	case "BROKER_GET_NUMS":
		v.counter = &s.brokerGets
	case "BROKER_PUT_NUMS_WITHOUT_SYSTEM_TOPIC":
		v.counter = &s.userPuts
	case "BROKER_GET_NUMS_WITHOUT_SYSTEM_TOPIC":
		v.counter = &s.userGets
	}
	return v, v.counter != nil && v.counter.messages.Load() > 0
}
