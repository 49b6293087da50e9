// SPDX-License-Identifier: Apache-2.0

// Package history records the last 24 hours of a Broker, its topics and its consumer groups for the console's charts. It
// samples counters and offsets that the Broker keeps anyway, and holds at most 20 MB, in memory only.
//
// history.go: the Recorder, its limits and its schedule.
package history

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/broker/internal/stats"
	"rocketd/internal/model/timeseries"
)

const (
	// Limits on the number of time series, applied to topics and to groups separately. A topic or group gets a series
	// when it first has traffic or lag, and loses it when it is deleted or has been idle for a day.
	maxSeries     = 10_000
	maxFineSeries = 200 // series with 10-second points; further ones have 5-minute points

	retention = 24 * 60 * 60 // how long the history is kept, in seconds

	// Sampling intervals. Each sample reads the offsets of all queues, so a large Broker samples less often.
	sampleEvery, sampleLargeEvery = 10 * time.Second, time.Minute
	largeAbove                    = 5_000 // a Broker with more queues and counters than this is sampled less often

	// A longer time between two samples, such as a suspended machine or a changed clock, is recorded as a gap.
	maxSampleSeconds = 300
)

// Deps are the sources that a Recorder reads.
type Deps struct {
	Clock     clockwork.Clock
	Increases func(func(stats.Increase))
	Positions func(func(timeseries.Position))
	// Consumers fills in each group's current state: in-flight messages, age of the oldest, and use of gRPC.
	Consumers func(group func(name string) *timeseries.Group)
	DiskUsed  func() (ratio float64, err error)
	IsMaster  func() bool

	// IsTopic and IsGroup report whether a name exists and belongs to a user, not to the system.
	IsTopic, IsGroup func(name string) bool
	OriginalTopic    func(topic, group string) string // maps a POP retry topic to the original topic
}

// Recorder samples and keeps the time series for the console's charts. It is safe for concurrent use.
type Recorder struct {
	deps   Deps
	events events

	// Only the sampling goroutine uses these.
	sampledAt   time.Time
	groupStates map[string]groupState // each consumer group's state at the previous sample

	mu             sync.Mutex
	recorded       span // the time range from the first sample to the last
	broker         *series
	topics, groups table
}

// New returns a Recorder whose history begins now.
func New(deps Deps) *Recorder {
	r := &Recorder{deps: deps, sampledAt: deps.Clock.Now()}
	r.restart(r.sampledAt.Unix())
	return r
}

func (r *Recorder) restart(now int64) {
	r.recorded, r.broker = span{now, now, now}, newSeries(&fine, len(brokerMetrics), gap)
	r.topics = table{metrics: topicMetrics, exists: r.deps.IsTopic, series: map[string]*series{}}
	r.groups = table{metrics: groupMetrics, exists: r.deps.IsGroup, series: map[string]*series{}}
}

// Run takes samples until ctx ends.
func (r *Recorder) Run(ctx context.Context) error {
	for last, every := r.sampledAt, sampleEvery; ; {
		due := last.Truncate(every).Add(every)
		timer := r.deps.Clock.NewTimer(min(r.deps.Clock.Until(due), every))
		if !r.deps.Clock.Now().Before(due) { // the clock may have jumped while the timer was created
			timer.Reset(0)
		}
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-timer.Chan():
		}
		last = r.deps.Clock.Now()
		if every = sampleEvery; r.Sample() > largeAbove {
			every = sampleLargeEvery
		}
	}
}

// Sample records the traffic since the previous sample, and the current lag. It returns how many queues and counters it
// has read. Calls must not overlap.
func (r *Recorder) Sample() (work int) {
	now := r.deps.Clock.Now()
	to := now.Truncate(sampleEvery).Unix()
	r.mu.Lock()
	if to < r.recorded.to-maxSampleSeconds { // the clock was set back, so the recorded points would lie in the future
		r.restart(to - 1)
	}
	when := span{r.recorded.to, to, r.recorded.since}
	r.mu.Unlock()
	if when.to <= when.from {
		return 0
	}
	s := r.collect()
	seconds := float32(max(now.Sub(r.sampledAt).Seconds(), 1))
	r.sampledAt = now
	r.topics.dropDeleted(&r.mu)
	r.groups.dropDeleted(&r.mu)

	r.mu.Lock()
	defer r.mu.Unlock()
	if when.to-when.from > maxSampleSeconds {
		seconds, r.recorded.since = 0, when.to
	}
	r.recorded.to = when.to
	r.broker.add(brokerMetrics, s.broker.values(nil, brokerMetrics, seconds), when)
	r.topics.add(s.topics, seconds, when)
	r.groups.add(s.groups, seconds, when)
	return s.work
}

// table holds the time series of all topics, or of all consumer groups.
type table struct {
	metrics []timeseries.Metric
	exists  func(name string) bool

	series map[string]*series
	fine   int   // how many series have the fine (10-second) resolution
	fullAt int64 // when maxSeries last prevented a new series, in Unix seconds; 0 if never
}

// dropDeleted removes the time series of deleted topics or groups. Only the sampling goroutine may call it.
func (t *table) dropDeleted(mu *sync.Mutex) {
	for name := range t.series {
		if !t.exists(name) {
			mu.Lock()
			t.drop(name)
			mu.Unlock()
		}
	}
}

func (t *table) drop(name string) {
	if t.series[name].resolution == &fine {
		t.fine--
	}
	delete(t.series, name)
}

// overLimit reports whether a topic or group went unrecorded in the last seconds because maxSeries was reached.
func (t *table) overLimit(now, seconds int64) bool { return t.fullAt > 0 && now-t.fullAt < seconds }

func (t *table) add(sampled map[string]*amounts, seconds float32, when span) {
	for name, a := range sampled {
		if t.series[name] != nil || a.isZero() {
			continue
		}
		if len(t.series) >= maxSeries {
			t.fullAt = when.to
			continue
		}
		resolution, past := &coarse, point(0)
		if t.fine < maxFineSeries {
			resolution, t.fine = &fine, t.fine+1
		}
		if t.overLimit(when.from, retention) && t.fullAt <= when.from {
			past = gap
		}
		t.series[strings.Clone(name)] = newSeries(resolution, len(t.metrics), past)
	}
	var values []float32
	for name, s := range t.series {
		values = sampled[name].values(values[:0], t.metrics, seconds)
		if s.add(t.metrics, values, when); s.activeAt == 0 || slices.Max(values) > 0 {
			s.activeAt = when.to
		} else if when.to-s.activeAt > retention {
			t.drop(name)
		}
	}
}
