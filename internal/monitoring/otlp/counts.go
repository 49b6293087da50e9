// SPDX-License-Identifier: Apache-2.0

// counts.go: tracks the start time of each series and, with metricsInDelta, the value that was last exported.

package otlp

import (
	"math"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// sample is the value of a series.
type sample struct {
	value   float64  // counter or gauge value; for a histogram, the sum
	buckets []uint64 // for a histogram, the count per bucket (not cumulative)
}

func sampleOf(m *dto.Metric) sample {
	h := m.GetHistogram()
	if h == nil {
		return sample{value: m.GetCounter().GetValue() + m.GetGauge().GetValue()}
	}
	a, below := sample{value: h.GetSampleSum()}, uint64(0)
	for _, b := range finiteBuckets(h) {
		a.buckets = append(a.buckets, b.GetCumulativeCount()-below)
		below = b.GetCumulativeCount()
	}
	a.buckets = append(a.buckets, max(h.GetSampleCount(), below)-below)
	return a
}

// finiteBuckets returns the buckets of h without the +Inf bucket.
func finiteBuckets(h *dto.Histogram) []*dto.Bucket {
	if n := len(h.GetBucket()); n > 0 && math.IsInf(h.Bucket[n-1].GetUpperBound(), 1) {
		return h.Bucket[:n-1]
	}
	return h.GetBucket()
}

// count returns the number of observations of a histogram.
func (a sample) count() (n uint64) {
	for _, c := range a.buckets {
		n += c
	}
	return n
}

// wasReset reports whether a is lower than an earlier sample, which means that the series was reset.
func (a sample) wasReset(earlier sample) bool {
	for i, c := range earlier.buckets {
		if a.buckets[i] < c {
			return true
		}
	}
	return a.buckets == nil && a.value < earlier.value
}

func (a sample) minus(earlier sample) sample {
	rest := sample{a.value - earlier.value, slices.Clone(a.buckets)}
	for i, c := range earlier.buckets {
		rest.buckets[i] -= c
	}
	return rest
}

// series is the export state of a counter or histogram.
type series struct {
	since      time.Time // start time of the next exported point
	base, last sample    // the series' values at the start time (since) and at the last read
}

// point is a data point to export.
type point struct {
	sample
	family *dto.MetricFamily
	metric *dto.Metric
	since  time.Time
	series *series // export state of the series; nil for a gauge
}

type counts struct {
	delta  bool
	readAt time.Time
	series map[string]*series
}

// read returns the points to export and drops the state of removed series. It skips series without a node_type label,
// such as those of the Go runtime, because a collector could not distinguish them between servers.
func (c *counts) read(families []*dto.MetricFamily, now time.Time) (points []point) {
	present := make(map[string]*series, len(c.series))
	for _, f := range families {
		for _, m := range f.Metric {
			if !slices.ContainsFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName() == "node_type" }) {
				continue
			}
			p := point{sample: sampleOf(m), family: f, metric: m, since: c.readAt}
			if f.GetType() != dto.MetricType_GAUGE {
				key := keyOf(f, m)
				// Start a new series if it is unknown or was reset, as happens when a Broker changes its role.
				if p.series = c.series[key]; p.series == nil || p.wasReset(p.series.last) {
					p.series = &series{since: c.readAt}
				}
				present[key], p.series.last = p.series, p.sample
				p.sample, p.since = p.minus(p.series.base), p.series.since
				if c.delta && p.value == 0 && p.count() == 0 {
					p.series.since = now
					continue
				}
			}
			points = append(points, p)
		}
	}
	c.series, c.readAt = present, now
	return points
}

// delivered records that these points were exported. The deltas of all other series carry over to the next export.
func (c *counts) delivered(points []point) {
	for _, p := range points {
		if c.delta && p.series != nil {
			p.series.base, p.series.since = p.series.last, c.readAt
		}
	}
}

func keyOf(f *dto.MetricFamily, m *dto.Metric) string {
	parts := append(make([]string, 0, 1+len(m.Label)), f.GetName())
	for _, l := range m.Label {
		parts = append(parts, l.GetValue())
	}
	return strings.Join(parts, "\xff") // a safe separator: this byte never occurs in UTF-8
}
