// SPDX-License-Identifier: Apache-2.0

// sample.go: turns the Broker's counters and offsets into one sample per topic, per consumer group and for the Broker.

package history

import (
	"rocketd/broker/internal/stats"
	"rocketd/internal/model/timeseries"
)

// amounts holds one sample of a topic, a group or the Broker: counts since the previous sample, and current gauges.
type amounts struct {
	in, delivered, consumed, failed, rejected, written, lag int64
	// a group's summed consumed offsets and in-flight messages
	done, inflight  int64
	orderedFailures int64 // a group's failed ordered messages, whose offset stays
	skipped         int64 // messages that a reset or a consumer has skipped
	diskPercent     float32
}

func (a *amounts) isZero() bool {
	return a.in+a.delivered+a.consumed+a.failed+a.rejected+a.written+a.lag == 0
}

// values appends the value of each metric to list: timeseries.Gap (no data) if seconds is 0, and 0 if a is nil.
func (a *amounts) values(list []float32, metrics []timeseries.Metric, seconds float32) []float32 {
	for _, m := range metrics {
		switch {
		case seconds == 0:
			list = append(list, timeseries.Gap)
		case a == nil:
			list = append(list, 0)
		case m == timeseries.Disk:
			list = append(list, a.diskPercent)
		case m == timeseries.Lag:
			list = append(list, float32(a.lag))
		default:
			list = append(list, float32(a.count(m))/seconds)
		}
	}
	return list
}

func (a *amounts) count(m timeseries.Metric) int64 {
	switch m {
	case timeseries.In:
		return a.in
	case timeseries.Delivered:
		return a.delivered
	case timeseries.Consumed:
		return a.consumed
	case timeseries.Failed:
		return a.failed
	case timeseries.Rejected:
		return a.rejected
	}
	return a.written
}

type sample struct {
	broker         amounts
	topics, groups map[string]*amounts
	work           int
}

// of returns the amounts of a topic or group, or nil if it is not recorded.
func of(all map[string]*amounts, name string, recorded func(string) bool) *amounts {
	a := all[name]
	if a == nil && recorded(name) {
		a = new(amounts)
		all[name] = a
	}
	return a
}

func (r *Recorder) collect() *sample {
	s := &sample{topics: make(map[string]*amounts, len(r.topics.series)), groups: make(map[string]*amounts, len(r.groups.series))}
	// Read the offsets before the counters. A message is counted as delivered or failed before the offset moves past
	// it, so the counters then include every message that the offsets have passed.
	var positions []timeseries.Position
	if r.deps.IsMaster() {
		r.deps.Positions(func(p timeseries.Position) { positions = append(positions, p) })
	}
	r.deps.Increases(func(n stats.Increase) { r.addIncrease(s, &increase{Increase: n}) })
	for _, n := range r.events.take() {
		r.addIncrease(s, n)
	}
	for _, p := range positions {
		r.addPosition(s, p)
	}
	before := r.groupStates
	r.groupStates = make(map[string]groupState, min(len(s.groups), maxSeries))
	for name, g := range s.groups {
		var now groupState
		now, g.consumed = before[name].advance(g)
		s.broker.consumed += g.consumed
		if len(r.groupStates) < maxSeries || r.groups.series[name] != nil {
			r.groupStates[name] = now
		}
	}
	s.broker.diskPercent = timeseries.Gap
	if ratio, err := r.deps.DiskUsed(); err == nil {
		s.broker.diskPercent = float32(100 * ratio)
	}
	return s
}

func (r *Recorder) addIncrease(s *sample, n *increase) {
	s.work++
	s.broker.written += n.Bytes
	s.broker.rejected += n.rejected
	if n.Group == "" {
		if t := of(s.topics, n.Topic, r.deps.IsTopic); t != nil {
			t.in, t.written, t.rejected = t.in+n.Produced, t.written+n.Bytes, t.rejected+n.rejected
			s.broker.in += n.Produced
		}
		return
	}
	g := of(s.groups, n.Group, r.deps.IsGroup)
	if g == nil {
		return
	}
	g.orderedFailures, g.skipped = g.orderedFailures+n.orderedFailures, g.skipped+n.skipped
	for _, a := range [...]*amounts{&s.broker, g, of(s.topics, r.deps.OriginalTopic(n.Topic, n.Group), r.deps.IsTopic)} {
		if a != nil {
			a.delivered, a.failed = a.delivered+n.Delivered, a.failed+n.Failed
		}
	}
}

func (r *Recorder) addPosition(s *sample, p timeseries.Position) {
	s.work += p.Queues
	g := of(s.groups, p.Group, r.deps.IsGroup)
	if g == nil {
		return
	}
	s.broker.lag += p.Lag
	g.lag, g.done, g.inflight = g.lag+p.Lag, g.done+p.Done, g.inflight+p.Inflight
	topic := r.deps.OriginalTopic(p.Topic, p.Group)
	if t := of(s.topics, topic, r.deps.IsTopic); t != nil {
		if t.lag += p.Lag; topic == p.Topic {
			g.in += t.in
		}
	}
}

// groupState is a consumer group's state at one sample, from which the next sample computes the consumed messages.
type groupState struct {
	done       int64 // the sum of the group's consumed offsets
	unfinished int64 // delivered messages that the group's offsets have not passed yet
	failed     int64 // how many of those unfinished messages have already failed
	skipped    int64 // skipped messages that the offsets have yet to pass
}

// advance returns how many messages a group has consumed successfully since the previous sample. Pull consumers report
// only offsets, which also move past failed, filtered and skipped messages. So skips are subtracted from the growth of the
// offsets, the rest is capped by the number of deliveries, and the failures are subtracted.
func (p groupState) advance(g *amounts) (next groupState, consumed int64) {
	open, failed := p.unfinished+g.delivered, p.failed+g.failed-g.orderedFailures
	growth := max(g.done-p.done, 0) - p.skipped - g.skipped
	ended := min(max(growth, 0), open)
	next = groupState{done: g.done, unfinished: min(open-ended, g.inflight+g.delivered)} // the latest deliveries may be missing from inflight
	next.skipped = min(max(-growth, 0), g.skipped)
	next.failed = min(max(failed-ended, 0), next.unfinished)
	return next, max(ended-failed, 0)
}
