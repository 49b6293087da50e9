// SPDX-License-Identifier: Apache-2.0

// Package otlp exports metrics with the OpenTelemetry protocol, to a collector or to the log. It reads them from the
// Prometheus registry behind /metrics, so no request ever waits for a collector.
//
// otlp.go: the export loop and its error handling. Java: BrokerMetricsManager.init.
package otlp

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rocketd/internal/monitoring/web"
)

const (
	shutdownTimeout = time.Second // how long shutdown waits for the collector
	maxDurationMs   = 365 * 24 * 3600 * 1000
)

// Sender exports the metrics of one process.
type Sender struct {
	source            prometheus.Gatherer
	clock             clockwork.Clock
	log               zerolog.Logger
	to                receiver
	interval, timeout time.Duration
	batchSeries       int
	labelNames        map[string]string // original spelling of each metricsLabel name, by its Prometheus name

	// The fields below are used only by the export goroutine (Run).
	counts  counts
	failing bool // the last export failed, and that has been logged
}

// New returns a Sender, or an error for the first invalid configuration key.
func New(cfg web.ExporterConfig, source prometheus.Gatherer, clock clockwork.Clock, log zerolog.Logger) (s *Sender, err error) {
	s = &Sender{
		source: source, clock: clock, log: log.With().Str("part", "otlp").Logger(), batchSeries: int(cfg.MetricsBatchSeries),
		labelNames: cfg.LabelsAsWritten(), counts: counts{delta: cfg.MetricsInDelta, readAt: clock.Now()},
	}
	if cfg.MetricsExporterType == web.Log {
		s.to = logReceiver(log.With().Str("part", "metrics").Logger())
		s.interval, err = duration("metricLoggingExporterIntervalInMills", cfg.MetricsLogIntervalMs)
		return s, err
	}
	if s.to, err = parseCollectorTarget(cfg.MetricsGrpcExporterTarget); err != nil {
		return nil, err
	}
	s.to.headers = headers(cfg.MetricsGrpcExporterHeader, s.log)
	if s.timeout, err = duration("metricGrpcExporterTimeOutInMills", cfg.MetricsGrpcTimeoutMs); err != nil {
		return nil, err
	}
	s.interval, err = duration("metricGrpcExporterIntervalInMills", cfg.MetricsGrpcIntervalMs)
	return s, err
}

func duration(key string, ms int64) (time.Duration, error) {
	if ms < 1 {
		return 0, fmt.Errorf("%s=%d: at least 1 is needed", key, ms)
	}
	return time.Duration(min(ms, maxDurationMs)) * time.Millisecond, nil
}

// Run exports at every interval until ctx ends, and then once more. Intervals that pass during a slow export are
// skipped, so exports never queue up.
func (s *Sender) Run(ctx context.Context) error {
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	context.AfterFunc(ctx, func() { s.clock.AfterFunc(shutdownTimeout, cancel) })
	ticker := s.clock.NewTicker(s.interval)
	defer ticker.Stop()
	for last := false; !last && sending.Err() == nil; {
		select {
		case <-ctx.Done():
			last = true
		case <-ticker.Chan():
		}
		s.logResult(s.send(sending))
	}
	return nil
}

// logResult logs the first of a series of failed exports, and the recovery.
func (s *Sender) logResult(err error) {
	switch {
	case err != nil && !s.failing:
		s.log.Warn().Err(err).Str("metricsGrpcExporterTarget", s.to.addr).Msg("failed to export metrics to the OTLP collector, retrying")
	case err == nil && s.failing:
		s.log.Info().Msg("metrics export to the OTLP collector recovered")
	}
	s.failing = err != nil
}

// send exports the metrics once. It opens a new connection each time, to follow a collector whose address has changed
// and to use no memory between exports.
func (s *Sender) send(ctx context.Context) error {
	conn, err := grpc.NewClient("passthrough:///"+s.to.addr, s.to.options...)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // all exports have returned, so a Close error does not matter
	exporter, err := otlpmetricgrpc.New(ctx, otlpmetricgrpc.WithGRPCConn(conn), otlpmetricgrpc.WithHeaders(s.to.headers),
		otlpmetricgrpc.WithTimeout(s.timeout), otlpmetricgrpc.WithRetry(otlpmetricgrpc.RetryConfig{Enabled: false}))
	if err != nil {
		return err
	}
	families, err := s.source.Gather()
	if err != nil {
		s.log.Warn().Err(err).Msg("failed to gather some metrics; exporting the rest")
	}
	points := s.counts.read(families, s.clock.Now())
	size := s.batchSeries
	if size < 1 {
		size = len(points) + 1
	}
	var rejected error
	for batch := range slices.Chunk(points, size) {
		err := exporter.Export(ctx, s.convert(batch))
		switch st, isStatus := status.FromError(err); {
		case err == nil:
		case !isStatus: // partial success: do not resend, as the collector would reject the same points
			rejected = err
		// After a timeout the collector may have the batch, so treat it as delivered to avoid double counting.
		case st.Code() == codes.DeadlineExceeded:
			s.counts.delivered(batch)
			return err
		default:
			return err
		}
		s.counts.delivered(batch)
	}
	return rejected
}
