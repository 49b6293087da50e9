// SPDX-License-Identifier: Apache-2.0

// limit.go: the cardinality limit per metric (metricsOtelCardinalityLimit). Users choose topic and group names, and
// every series costs memory in Prometheus.

package web

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"rocketd/internal/base/metrics"
)

var (
	limitMetrics  metrics.Table
	droppedSeries = limitMetrics.Row("rocketd_dropped_series", "Series dropped from this scrape because the metric exceeds metricsOtelCardinalityLimit.", "metric")
)

// limited is a Gatherer that keeps the first limit series of each metric. Series are sorted, so the choice is stable.
type limited struct {
	prometheus.Gatherer
	limit int
}

func (l limited) Gather() ([]*dto.MetricFamily, error) {
	families, err := l.Gatherer.Gather()
	registry := prometheus.NewRegistry()
	registry.MustRegister(limitMetrics.Collector(nil, func(s *metrics.Scrape) {
		for _, f := range families {
			if excess := len(f.Metric) - l.limit; excess > 0 {
				f.Metric = f.Metric[:l.limit]
				s.Send(droppedSeries, int64(excess), f.GetName())
			}
		}
	}))
	own, ownErr := registry.Gather()
	return append(families, own...), errors.Join(err, ownErr)
}
