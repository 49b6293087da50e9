// SPDX-License-Identifier: Apache-2.0

// convert.go: converts Prometheus metrics to OTLP, with the names, units and attributes of Java's OpenTelemetry
// metrics.

package otlp

import (
	"cmp"
	"strconv"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/instrumentation"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/resource"
)

func (s *Sender) convert(points []point) *metricdata.ResourceMetrics {
	scope := metricdata.ScopeMetrics{Scope: instrumentation.Scope{Name: "broker-meter"}}
	for len(points) > 0 {
		f, n := points[0].family, 1
		for n < len(points) && points[n].family == f {
			n++
		}
		m := metricdata.Metrics{Name: f.GetName(), Description: f.GetHelp()}
		if strings.HasPrefix(m.Name, "rocketmq_") {
			m.Name, m.Unit = javaName(m.Name)
			m.Data = aggregate[int64](s, points[:n])
		} else {
			m.Data = aggregate[float64](s, points[:n])
		}
		scope.Metrics, points = append(scope.Metrics, m), points[n:]
	}
	return &metricdata.ResourceMetrics{Resource: resource.Empty(), ScopeMetrics: []metricdata.ScopeMetrics{scope}}
}

// javaName splits a Prometheus metric name into Java's OpenTelemetry name and unit.
func javaName(served string) (name, unit string) {
	at := strings.LastIndexByte(served, '_')
	switch name, unit = served[:at], served[at+1:]; {
	case name == "rocketmq_finish_message_latency":
		return name, "ms"
	case strings.HasSuffix(served, "_behind_bytes"):
		return served, unit
	case unit == "milliseconds", unit == "seconds", unit == "bytes":
		return name, unit
	}
	return served, ""
}

// aggregate converts the points of one metric to an OTLP histogram, sum or gauge.
func aggregate[N int64 | float64](s *Sender, points []point) metricdata.Aggregation {
	kind, temporality := points[0].family.GetType(), metricdata.CumulativeTemporality
	if s.counts.delta {
		temporality = metricdata.DeltaTemporality
	}
	if kind == dto.MetricType_HISTOGRAM {
		var bounds []float64
		for _, b := range finiteBuckets(points[0].metric.GetHistogram()) {
			bounds = append(bounds, b.GetUpperBound())
		}
		h := metricdata.Histogram[float64]{Temporality: temporality}
		for _, p := range points {
			h.DataPoints = append(h.DataPoints, metricdata.HistogramDataPoint[float64]{
				Attributes: s.attributes(p.metric), StartTime: p.since, Time: s.counts.readAt, Count: p.count(), Sum: p.value, Bounds: bounds, BucketCounts: p.buckets,
			})
		}
		return h
	}
	values := make([]metricdata.DataPoint[N], len(points))
	for i, p := range points {
		values[i] = metricdata.DataPoint[N]{Attributes: s.attributes(p.metric), StartTime: p.since, Time: s.counts.readAt, Value: N(p.value)}
	}
	if kind == dto.MetricType_COUNTER {
		return metricdata.Sum[N]{DataPoints: values, Temporality: temporality, IsMonotonic: true}
	}
	return metricdata.Gauge[N]{DataPoints: values}
}

func (s *Sender) attributes(m *dto.Metric) attribute.Set {
	all := make([]attribute.KeyValue, 0, len(m.Label)+1)
	for _, l := range m.Label {
		switch name, value := l.GetName(), l.GetValue(); {
		case value == "", name == "otel_scope_name":
		case name == "is_system", name == "is_retry", name == "is_long_polling":
			all = append(all, attribute.Bool(name, value == "true"))
		case name == "queue_id":
			id, _ := strconv.Atoi(value) // cannot fail: queue_id is always a number
			all = append(all, attribute.Int(name, id))
		default:
			all = append(all, attribute.String(cmp.Or(s.labelNames[name], name), value))
		}
	}
	if s.counts.delta {
		all = append(all, attribute.String("aggregation", "delta"))
	}
	return attribute.NewSet(all...)
}
