// SPDX-License-Identifier: Apache-2.0

package otlp

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	service "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rocketd/internal/base/settings"
	"rocketd/internal/monitoring/otlp/otlptest"
	"rocketd/internal/monitoring/web"
	"rocketd/internal/testing/testkit"
	"rocketd/internal/testing/testkit/bubble"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// fixture is a Sender with two metrics and a test collector.
type fixture struct {
	*otlptest.Collector
	t        *testing.T
	sender   *Sender
	clock    *clockwork.FakeClock
	log      testkit.LogBuffer
	messages *prometheus.CounterVec
	latency  prometheus.Histogram
}

func config(t *testing.T, lines ...string) web.ExporterConfig {
	cfg := web.DefaultExporterConfig()
	cfg.MetricsExporterType, cfg.MetricsGrpcTimeoutMs = web.OTLPGRPC, 600_000
	for _, line := range lines {
		key, value, _ := strings.Cut(line, "=")
		require.NoError(t, settings.Set(&cfg, key, value))
	}
	return cfg
}

func newFixture(t *testing.T, lines ...string) *fixture {
	return newFixtureFor(t, otlptest.Start(t), lines...)
}

// newHungFixture has a collector on a bubble's network that never responds.
func newHungFixture(t *testing.T, lines ...string) *fixture {
	l, err := bubble.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	collector, server := &otlptest.Collector{Addr: l.Addr().String()}, grpc.NewServer()
	collector.Before(hang)
	service.RegisterMetricsServiceServer(server, collector)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	s := newFixtureFor(t, collector, lines...)
	s.sender.to.options = append(s.sender.to.options, grpc.WithContextDialer(bubble.DialGRPC))
	return s
}

func newFixtureFor(t *testing.T, collector *otlptest.Collector, lines ...string) *fixture {
	s := &fixture{
		Collector: collector, t: t, clock: clockwork.NewFakeClock(),
		messages: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rocketmq_in_total"}, []string{"topic"}),
		latency:  prometheus.NewHistogram(prometheus.HistogramOpts{Name: "rocketmq_latency_milliseconds", Buckets: []float64{1, 10}}),
	}
	cfg, registry := config(t, append(lines, "metricsGrpcExporterTarget=http://"+s.Addr)...), prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector())
	prometheus.WrapRegistererWith(cfg.Labels("", "b", ""), registry).MustRegister(s.messages, s.latency)
	var err error
	s.sender, err = New(cfg, registry, s.clock, zerolog.New(&s.log))
	require.NoError(t, err)
	return s
}

// round records one message per latency, exports, and returns all series that the collector has.
func (s *fixture) round(latencies ...float64) map[string]otlptest.Series {
	for _, ms := range latencies {
		s.messages.WithLabelValues("T").Inc()
		s.latency.Observe(ms)
	}
	s.clock.Advance(time.Minute)
	s.sender.logResult(s.sender.send(s.t.Context()))
	return s.Received().Series
}

func hang(ctx context.Context) error {
	<-ctx.Done()
	return status.Error(codes.DeadlineExceeded, "slow")
}

func TestCumulativeTemporality(t *testing.T) {
	s := newFixture(t)
	const messages = `rocketmq_in_total node_type="b" topic="T"`
	start := uint64(s.clock.Now().UnixNano())
	s.round(1, 5)
	require.Equal(t, map[string]otlptest.Series{
		messages:                         {Shape: `{} broker-meter "" cumulative counter int`, Value: 4, StartNs: start},
		`rocketmq_latency node_type="b"`: {Shape: `{} broker-meter "milliseconds" cumulative [1 10]`, Value: 4, Classes: []uint64{1, 2, 1}, StartNs: start},
	}, s.round(10, 11))
	s.messages.Reset()
	require.Equal(t, start+uint64(2*time.Minute), s.round(1)[messages].StartNs, "a reset counter has a new start time")
}

func TestDeltasAddUp(t *testing.T) {
	s := newFixture(t, "metricsInDelta=true")
	const messages = `rocketmq_in_total aggregation="delta" node_type="b" topic="T"`
	s.round(1)
	s.round()
	require.Equal(t, 1, s.Received().Requests, "what has not changed is not sent")
	s.Before(func(context.Context) error { return status.Error(codes.Unavailable, "away") })
	s.round(5)
	s.round(5)
	s.Before(nil)
	require.Equal(t, []uint64{1, 2, 1}, s.round(50)[`rocketmq_latency aggregation="delta" node_type="b"`].Classes)
	require.Equal(t, 1, strings.Count(s.log.String(), "failed to export metrics"))
	require.Contains(t, s.log.String(), "collector recovered")
	s.messages.Reset()
	require.EqualValues(t, 5, s.round(1)[messages].Value)

	s.Before(func(context.Context) error { return status.Error(codes.DeadlineExceeded, "slow") })
	s.round(1, 1, 1)
	s.Before(nil)
	require.EqualValues(t, 6, s.round(1)[messages].Value, "a batch that timed out is not sent again")
}

func TestRequestsHaveALimit(t *testing.T) {
	for limit, widest := range map[string]int{"1000": 1000, "0": 2501} {
		s := newFixture(t, "metricsExportBatchMaxDataPoints="+limit)
		for i := range 2500 {
			s.messages.WithLabelValues(fmt.Sprint(i)).Inc()
		}
		require.Len(t, s.round(), 2501)
		require.Equal(t, widest, s.Received().Widest)
		s.messages.Reset()
		s.round()
		require.Len(t, s.sender.counts.series, 1, "deleted topics are forgotten")
	}
}

func TestExportTimesOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newHungFixture(t, "metricGrpcExporterTimeOutInMills=50")
		require.Empty(t, s.round(1))
		require.Contains(t, s.log.String(), "DeadlineExceeded")
	})
}

func TestHungCollectorDoesNotBlockShutdown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newHungFixture(t)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.sender.Run(ctx) }()
		stop()
		synctest.Wait()
		s.clock.Advance(time.Second)
		testkit.Eventually(t, func() bool { return len(ended) == 1 }, "it ends")
		require.NoError(t, <-ended)
	})
}

func TestHeaders(t *testing.T) {
	s := newFixture(t, "metricsGrpcExporterHeader=Authorization: Basic a:b== ,,hush,x:hush\u00e9,tenant:7")
	s.round(1)
	require.Equal(t, []string{"Basic a:b=="}, s.Received().Header["authorization"])
	require.Equal(t, []string{"7"}, s.Received().Header["tenant"])
	require.Equal(t, 2, strings.Count(s.log.String(), "metricsGrpcExporterHeader"))
	require.NotContains(t, s.log.String(), "hush")
}

func TestTargets(t *testing.T) {
	for target, addr := range map[string]string{
		"localhost:4317": "localhost:4317", "localhost": "localhost:443", "http://localhost": "localhost:80", "https://[::1]:1/v1/metrics": "[::1]:1",
		"": "", "http://": "", "grpc://localhost:1": "", "localhost:70000": "", "localhost:x": "", "a b:1": "",
	} {
		to, err := parseCollectorTarget(target)
		require.Equal(t, addr, to.addr, target)
		require.Equal(t, addr == "", err != nil, target)
	}
}

func TestInvalidDurationsNameTheirKey(t *testing.T) {
	for line, exporter := range map[string]string{
		"metricGrpcExporterTimeOutInMills=-1": "1", "metricGrpcExporterIntervalInMills=0": "OTLP_GRPC", "metricLoggingExporterIntervalInMills=0": "3",
	} {
		_, err := New(config(t, line, "metricsExporterType="+exporter, "metricsGrpcExporterTarget=localhost"), nil, clockwork.NewFakeClock(), zerolog.Nop())
		require.EqualError(t, err, line+": at least 1 is needed")
	}
}
