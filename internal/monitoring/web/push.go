// SPDX-License-Identifier: Apache-2.0

// push.go: configuration for pushing metrics to a collector or the log. Package otlp does the pushing, so that
// importers of this package do not link OpenTelemetry.

package web

import (
	"context"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// PushConfig configures the OpenTelemetry metrics export.
type PushConfig struct {
	// The collector address for `OTLP_GRPC`: `http://host:4317`, or with TLS `https://host:4317` or `host:4317`.
	MetricsGrpcExporterTarget string `conf:"metricsGrpcExporterTarget,static"`
	// Headers for requests to the OTLP collector, as `name:value,name:value`.
	MetricsGrpcExporterHeader string `conf:"metricsGrpcExporterHeader,static"`
	// Timeout of a request to the OTLP collector, in milliseconds.
	MetricsGrpcTimeoutMs int64 `conf:"metricGrpcExporterTimeOutInMills,static"`
	// Interval between pushes to the OTLP collector, in milliseconds.
	MetricsGrpcIntervalMs int64 `conf:"metricGrpcExporterIntervalInMills,static"`
	// Interval at which `metricsExporterType=LOG` writes the metrics, in milliseconds.
	MetricsLogIntervalMs int64 `conf:"metricLoggingExporterIntervalInMills,static"`
	// Maximum number of series per OTLP request or log line; 0 means no limit.
	MetricsBatchSeries int32 `conf:"metricsExportBatchMaxDataPoints,static"`
	// Use delta temporality for `OTLP_GRPC` and `LOG`: report the increase since the last export instead of the total
	// since the start.
	MetricsInDelta bool `conf:"metricsInDelta,static"`
}

func defaultPushConfig() PushConfig {
	return PushConfig{MetricsGrpcTimeoutMs: 3000, MetricsGrpcIntervalMs: 60_000, MetricsLogIntervalMs: 10_000, MetricsBatchSeries: 1000}
}

// Pushes reports whether this exporter type pushes metrics to an OTLP collector or writes them to the log.
func (e Exporter) Pushes() bool { return e == OTLPGRPC || e == Log }

// Gatherer returns the metrics that /metrics serves. Call it after Listen.
func (s *Server) Gatherer() prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		defer s.registry.await(context.Background())()
		return limited{s.registry, s.limit}.Gather()
	})
}

// LabelsAsWritten maps each label name in metricsLabel from its sanitized Prometheus form to its original spelling.
func (c *ExporterConfig) LabelsAsWritten() map[string]string {
	written := map[string]string{}
	for pair := range strings.SplitSeq(c.MetricsLabel, ",") {
		if name, _, _ := strings.Cut(pair, ":"); !slices.Contains(reservedLabels, labelName(name)) {
			written[labelName(name)] = strings.ToValidUTF8(name, "\uFFFD")
		}
	}
	return written
}
