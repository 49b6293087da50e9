// SPDX-License-Identifier: Apache-2.0

// metrics.go: Prometheus metrics of the server, its mux and its lanes. Events are counted in atomic integers, which the
// collector reads on each scrape.

package remoting

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"rocketd/internal/base/metrics"
	"rocketd/protocol"
)

// counts are the event counters of all connections of one server or client.
type counts struct {
	opened    atomic.Uint64
	badFrames atomic.Uint64 // connections closed for an invalid frame or an unsupported protocol
	expired   atomic.Uint64 // connections closed after an idle, read or write timeout
	stalls    atomic.Uint64 // times that backpressure stalled a reader
	noMemory  atomic.Uint64 // requests rejected because the memory budget was exhausted
	unmatched atomic.Uint64 // responses without a waiting call
}

// collectors combines several collectors into one.
type collectors []prometheus.Collector

func (all collectors) Describe(out chan<- *prometheus.Desc) {
	for _, c := range all {
		c.Describe(out)
	}
}

func (all collectors) Collect(out chan<- prometheus.Metric) {
	for _, c := range all {
		c.Collect(out)
	}
}

func (s *Server) newCollector() prometheus.Collector {
	return collectors{
		metrics.Value("rocketd_remoting_connections", "Open remoting connections.", s.open.Load),
		metrics.Value("rocketd_remoting_connections_opened_total", "Connections accepted.", s.counts.opened.Load),
		metrics.Value("rocketd_remoting_connections_rejected_total", "Connections rejected by a connection limit.", s.cfg.ConnLimiter.rejected.Load),
		metrics.Value("rocketd_remoting_bad_frames_total", "Connections closed because of an invalid frame or an unsupported protocol.", s.counts.badFrames.Load),
		metrics.Value("rocketd_remoting_connections_expired_total", "Connections closed after an idle, read or write timeout.", s.counts.expired.Load),
		metrics.Value("rocketd_remoting_read_stalls_total", "Times that reading from a connection was paused because too many bytes were pending (backpressure).", s.counts.stalls.Load),
		metrics.Value("rocketd_remoting_request_memory_bytes", "Memory used by large requests and responses, counted against serverMaxRequestMemoryBytes.", s.memory.used.Load),
		metrics.Value("rocketd_remoting_memory_rejected_total", "Requests rejected because serverMaxRequestMemoryBytes was exhausted.", s.counts.noMemory.Load),
		metrics.Value("rocketd_remoting_request_failures_total", "Requests that failed with an internal error.", s.mux.failures.Load),
		metrics.Value("rocketd_remoting_handler_panics_total", "Handlers that panicked.", s.mux.panics.Load),
		requestMetrics.Collector(nil, s.mux.collect),
		s.rejections.Collector("rocketd_rejections_total"),
	}
}

// Describe implements prometheus.Collector.
func (s *Server) Describe(out chan<- *prometheus.Desc) { s.collector.Describe(out) }

// Collect implements prometheus.Collector.
func (s *Server) Collect(out chan<- prometheus.Metric) { s.collector.Collect(out) }

var (
	requestMetrics metrics.Table
	laneBusy       = requestMetrics.Row("rocketd_remoting_lane_inflight_requests", "Requests in flight, by lane.", "lane")
	laneRejected   = requestMetrics.Row("rocketd_remoting_lane_rejected_total", "Requests rejected because their lane was full.", "lane")
	requestTimes   = requestMetrics.Row("rocketmq_rpc_latency_milliseconds", "Time from the arrival of a request to its response.",
		"request_code", "response_code", "result", "is_long_polling", "protocol_type") // the labels of Apache RocketMQ
)

func (m *Mux) collect(s *metrics.Scrape) {
	m.unserved.collect(s, "unserved")
	lanes := make(map[string]*Lane)
	for _, code := range m.Codes() {
		r := m.lookup(code)
		r.collect(s, strings.ToLower(r.name))
		lanes[r.lane.name] = r.lane
	}
	for name, l := range lanes {
		s.Send(laneBusy, l.busy.Load(), name)
		s.Send(laneRejected, int64(l.rejected.Load()), name)
	}
}

// latencyBoundsMs are the exported latency buckets, the same as Apache RocketMQ's. They are a subset of latencyBounds.
var latencyBoundsMs = []float64{1, 3, 5, 7, 10, 100, 1000, 2000, 3000}

var results = [...]string{delivered: "success", oneway: "oneway", undelivered: "write_channel_failed"}

func (r *route) collect(s *metrics.Scrape, name string) {
	for _, l := range r.latencies.all() {
		response := "other"
		if l.code != otherCode {
			response = strings.ToLower(protocol.ResponseName(l.code))
		}
		requests := make([]int64, len(latencyBoundsMs)+1)
		for i := range l.buckets {
			bucket := len(latencyBoundsMs)
			if i < len(latencyBounds) {
				bucket, _ = slices.BinarySearch(latencyBoundsMs, float64(latencyBounds[i].Milliseconds()))
			}
			requests[bucket] += int64(l.buckets[i].Load())
		}
		s.SendHistogram(requestTimes, latencyBoundsMs, requests, float64(l.sumNs.Load())/float64(time.Millisecond),
			name, response, results[l.delivery], strconv.FormatBool(l.waited), l.protocol)
	}
}
