// SPDX-License-Identifier: Apache-2.0

// Package otlptest provides an OTLP metrics collector for tests.
package otlptest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	service "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	data "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // exporters send gzip-compressed requests
	"google.golang.org/grpc/metadata"

	"rocketd/internal/base/run"
)

// Series is the state of one time series in the collector.
type Series struct {
	Shape   string  // text that describes the resource, scope, unit, type and bucket bounds
	Value   float64 // current value, with deltas summed; for a histogram, the count
	Classes []uint64
	StartNs uint64
}

// Received is a snapshot of everything the collector has received.
type Received struct {
	Series   map[string]Series // keyed by name and attributes, for example: name is_system=false topic="T"
	Header   metadata.MD       // headers of the last request
	Requests int
	Widest   int // largest number of points in one request
}

// Collector is an OTLP gRPC server on a loopback port.
type Collector struct {
	service.UnimplementedMetricsServiceServer
	Addr string

	mu     sync.Mutex
	got    Received
	before func(context.Context) error
}

// Start runs a Collector until the test ends.
func Start(t testing.TB, options ...grpc.ServerOption) *Collector {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c, server := &Collector{Addr: l.Addr().String(), got: Received{Series: map[string]Series{}}}, grpc.NewServer(options...)
	service.RegisterMetricsServiceServer(server, c)
	run.Spawn("collector", func() { _ = server.Serve(l) })
	t.Cleanup(server.Stop)
	return c
}

// Before installs a hook that can delay or reject each request. nil removes it.
func (c *Collector) Before(f func(context.Context) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.before = f
}

// Received returns a snapshot of what the collector has received.
func (c *Collector) Received() Received {
	c.mu.Lock()
	defer c.mu.Unlock()
	got := c.got
	got.Series = maps.Clone(got.Series)
	return got
}

// Export implements the OTLP MetricsService.
func (c *Collector) Export(ctx context.Context, req *service.ExportMetricsServiceRequest) (*service.ExportMetricsServiceResponse, error) {
	c.mu.Lock()
	before := c.before
	c.mu.Unlock()
	if before != nil {
		if err := before(ctx); err != nil {
			return nil, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	points := 0
	for _, r := range req.ResourceMetrics {
		for _, scope := range r.ScopeMetrics {
			for _, m := range scope.Metrics {
				points += c.record(fmt.Sprintf("{%s} %s %q", formatAttributes(r.GetResource().GetAttributes()), scope.GetScope().GetName(), m.Unit), m)
			}
		}
	}
	c.got.Header, _ = metadata.FromIncomingContext(ctx)
	c.got.Requests, c.got.Widest = c.got.Requests+1, max(c.got.Widest, points)
	return &service.ExportMetricsServiceResponse{}, nil
}

func (c *Collector) record(shape string, m *data.Metric) (points int) {
	temporality := max(m.GetSum().GetAggregationTemporality(), m.GetHistogram().GetAggregationTemporality())
	shape += [...]string{" gauge", " delta", " cumulative"}[temporality]
	if m.GetSum().GetIsMonotonic() {
		shape += " counter"
	}
	keep := func(attributes []*common.KeyValue, s Series) {
		key := m.Name + " " + formatAttributes(attributes)
		if temporality == data.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA {
			s.Value += c.got.Series[key].Value
			for i, n := range c.got.Series[key].Classes {
				s.Classes[i] += n
			}
		}
		c.got.Series[key] = s
		points++
	}
	for _, p := range slices.Concat(m.GetSum().GetDataPoints(), m.GetGauge().GetDataPoints()) {
		number := " double"
		if _, isInt := p.Value.(*data.NumberDataPoint_AsInt); isInt {
			number = " int"
		}
		keep(p.Attributes, Series{shape + number, float64(p.GetAsInt()) + p.GetAsDouble(), nil, p.StartTimeUnixNano})
	}
	for _, p := range m.GetHistogram().GetDataPoints() {
		keep(p.Attributes, Series{fmt.Sprint(shape, " ", p.ExplicitBounds), float64(p.Count), p.BucketCounts, p.StartTimeUnixNano})
	}
	return points
}

// formatAttributes formats attributes as sorted key=value pairs, quoting only strings.
func formatAttributes(attributes []*common.KeyValue) string {
	var all []string
	for _, a := range attributes {
		switch v := a.Value.Value.(type) {
		case *common.AnyValue_BoolValue:
			all = append(all, fmt.Sprintf("%s=%t", a.Key, v.BoolValue))
		case *common.AnyValue_IntValue:
			all = append(all, fmt.Sprintf("%s=%d", a.Key, v.IntValue))
		default:
			all = append(all, fmt.Sprintf("%s=%q", a.Key, a.Value.GetStringValue()))
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}
