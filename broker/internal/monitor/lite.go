// SPDX-License-Identifier: Apache-2.0

// lite.go: the progress of lite consumer groups. Their offsets are in lite topics, of which there can be very many, so
// every report shows a group as one queue of its parent topic. That queue ends at the number of messages in the parent
// topic, and the group is behind by its lag.
// Deviation: LEDGER lite-lag.

package monitor

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"rocketd/compat"
	"rocketd/internal/model/timeseries"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// LiteGroups describes the lite consumer groups.
type LiteGroups struct {
	Parent      func(group string) string  // "" for other groups
	BoundGroups func() map[string][]string // by parent topic
	Lag         func(group string) LiteLag
}

// LiteLag is the lag of a group, summed over its lite topics.
type LiteLag struct {
	Messages, Inflight      int64
	OldestMs, OldestReadyMs int64 // store times of the oldest unconsumed and undelivered messages, or 0
	NewestMs                int64
}

// isLite reports whether a group consumes the lite topics of topic.
func (m *Monitor) isLite(group, topic string) bool {
	return topic != "" && m.liteParent(group) == topic
}

func (m *Monitor) liteParent(group string) string {
	if !m.store.HasLightQueues() {
		return ""
	}
	return m.Lite.Parent(group)
}

// withLiteParent replaces the lite topics among the topics of a group by the group's parent topic, if it has one.
func (m *Monitor) withLiteParent(group string, topics []string) []string {
	parent := m.liteParent(group)
	if parent == "" {
		return topics
	}
	return append(slices.DeleteFunc(topics, func(topic string) bool {
		return strings.HasPrefix(topic, message.LMQPrefix+"$") || topic == parent
	}), parent)
}

// eachLiteGroup calls fn for every lite consumer group whose parent topic exists.
func (m *Monitor) eachLiteGroup(fn func(group, parent string)) {
	if !m.store.HasLightQueues() {
		return
	}
	for parent, groups := range m.Lite.BoundGroups() {
		if _, ok := m.Topics.Get(parent); ok {
			for _, group := range groups {
				fn(group, parent)
			}
		}
	}
}

func (m *Monitor) liteOffset(group, parent string) protocol.ConsumeOffset {
	lag := m.Lite.Lag(group)
	var end int64
	for _, id := range m.store.Queues(parent) {
		_, queueEnd, _ := m.store.QueueRange(parent, id)
		end += queueEnd
	}
	done := max(end-lag.Messages, 0)
	return protocol.ConsumeOffset{
		BrokerOffset: done + lag.Messages, ConsumerOffset: done, PullOffset: done + lag.Inflight,
		LastTimestampMs: cmp.Or(lag.OldestMs, lag.NewestMs),
	}
}

// liteTimeSpan spans the group's unconsumed messages.
func (m *Monitor) liteTimeSpan(group, parent string) protocol.QueueTimeSpan {
	lag := m.Lite.Lag(group)
	span := protocol.QueueTimeSpan{MessageQueue: m.messageQueue(parent, 0), MaxTimeStampMs: cmp.Or(lag.NewestMs, -1)}
	span.MinTimeStampMs = cmp.Or(lag.OldestMs, span.MaxTimeStampMs)
	if span.ConsumeTimeStampMs = span.MinTimeStampMs; lag.OldestMs > 0 {
		span.DelayTimeMs = m.nowMs() - lag.OldestMs
	}
	span.MinTimeText, span.MaxTimeText, span.ConsumeTimeText = compat.Time(span.MinTimeStampMs), compat.Time(span.MaxTimeStampMs), compat.Time(span.ConsumeTimeStampMs)
	return span
}

func (m *Monitor) litePosition(group, parent string) timeseries.Position {
	offset := m.liteOffset(group, parent)
	return timeseries.Position{
		Topic: parent, Group: group, Queues: 1, Done: offset.ConsumerOffset,
		Lag: offset.BrokerOffset - offset.ConsumerOffset, Inflight: offset.PullOffset - offset.ConsumerOffset,
	}
}

func (r *lagScrape) liteGroup(group, parent string) {
	lag := r.Lite.Lag(group)
	r.sums = append(r.sums, &lagSum{
		topicGroup: topicGroup{parent, group}, owed: lag.Messages, wanted: true,
		lag: lag.Messages, inflight: lag.Inflight, ready: lag.Messages - lag.Inflight,
		oldest: cmp.Or(lag.OldestMs, math.MaxInt64), oldestReady: cmp.Or(lag.OldestReadyMs, math.MaxInt64),
	})
}
