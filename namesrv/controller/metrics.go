// SPDX-License-Identifier: Apache-2.0

// metrics.go: the controller's Prometheus metrics, with the names and labels of Java's ControllerMetricsManager.

package controller

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"rocketd/internal/base/metrics"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// latencyBounds are Java's buckets, in microseconds.
var latencyBounds = []float64{1, 3, 5, 10, 30, 50, 100, 300, 500, 1e3, 3e3, 5e3, 1e4, 3e4, 5e4, 1e5, 3e5, 5e5, 1e6, 3e6, 5e6, 1e7}

type counters struct {
	requests, appends, elections  metrics.Tally
	requestLatency, appendLatency *prometheus.HistogramVec
}

func newCounters() *counters {
	return &counters{
		requestLatency: metrics.Histogram("request_latency_microseconds", "Time to serve a request, in microseconds.", latencyBounds, "request_type"),
		appendLatency:  metrics.Histogram("dledger_op_latency_microseconds", "Time to commit a Raft entry, in microseconds.", latencyBounds, "dledger_operation", "dLedger_operation_status"),
	}
}

func status(ok bool) string {
	if ok {
		return "success"
	}
	return "failed"
}

func (c *counters) appended(took time.Duration, err error) {
	c.appends.Add("append", status(err == nil))
	c.appendLatency.WithLabelValues("append", status(err == nil)).Observe(float64(took.Microseconds()))
}

// measured counts the requests of a handler. As in Java, a rejection by the controller's rules counts as a success.
func measured[Req, Resp any](s *Server, h remoting.Handler[Req, Resp]) remoting.Handler[Req, Resp] {
	return func(ctx context.Context, c *remoting.Call, req *Req) (*Resp, error) {
		began, kind := s.clock.Now(), "CONTROLLER_"+strings.TrimPrefix(protocol.RequestName(c.Request().Code), "CONTROLLER_")
		resp, err := h(ctx, c, req)
		s.metrics.requests.Add(kind, status(err == nil || rpc.Rejected(err) && !rpc.Rejected(err, protocol.SystemError)))
		s.metrics.requestLatency.WithLabelValues(kind).Observe(float64(s.clock.Since(began).Microseconds()))
		return resp, err
	}
}

func (s *Server) registerMetrics(registry prometheus.Registerer) error {
	var table metrics.Table
	role := table.Row("role", "This member's Raft role: 0 not running, 1 candidate, 2 follower, 3 leader.")
	disk := table.Row("dledger_disk_usage_bytes", "Size of the Raft files in bytes.")
	active := table.Row("active_broker_num", "Brokers of a replica group that are alive.", "cluster", "broker_set")
	requests := table.Row("request_total", "Requests served.", "request_type", "request_handle_status")
	appends := table.Row("dledger_op_total", "Raft entries that this member has proposed.", "dledger_operation", "dLedger_operation_status")
	elections := table.Row("election_total", "Master elections, by result.", "cluster", "broker_set", "election_result")
	inSync := table.Row("rocketd_controller_in_sync_replicas", "Size of a replica group's SyncStateSet.", "cluster", "broker_set")
	master := table.Row("rocketd_controller_has_master", "1 if the controller knows a master of the replica group, else 0.", "cluster", "broker_set")
	recovering := table.Row("rocketd_controller_recovering", "1 if the replica group has no failover until mqadmin electMaster is run, else 0.", "cluster", "broker_set")
	collector := table.Collector(nil, func(out *metrics.Scrape) {
		out.Send(role, s.role())
		out.Send(disk, s.dirBytes(s.raftDir))
		out.SendTally(requests, &s.metrics.requests)
		out.SendTally(appends, &s.metrics.appends)
		out.SendTally(elections, &s.metrics.elections)
		for _, g := range s.machine.state.Load().groups {
			alive := int64(0)
			for _, session := range s.live.of(g, s.clock.Now()) {
				alive += metrics.OneIf(session.alive)
			}
			out.Send(active, alive, g.Cluster, g.Name)
			out.Send(inSync, int64(len(g.SyncStateSet)), g.Cluster, g.Name)
			out.Send(master, metrics.OneIf(g.Master != 0), g.Cluster, g.Name)
			out.Send(recovering, metrics.OneIf(g.Recovering), g.Cluster, g.Name)
		}
	})
	labels := s.config().Labels("", "", "")
	for _, other := range []string{"cluster", "node_type", "node_id"} {
		delete(labels, other)
	}
	labels["address"], labels["group"], labels["peer_id"] = s.quorum.self.raftAddr, s.quorum.name, s.quorum.self.id
	labels["otel_scope_name"] = "controller"
	registry = prometheus.WrapRegistererWith(labels, registry)
	return errors.Join(registry.Register(collector), registry.Register(s.metrics.requestLatency), registry.Register(s.metrics.appendLatency),
		registry.Register(s.rejections.Collector("rocketd_controller_rejections_total")))
}

func (s *Server) role() int64 {
	r := s.machine.raft.Load()
	if r == nil {
		return 0
	}
	return map[raft.RaftState]int64{raft.Candidate: 1, raft.Follower: 2, raft.Leader: 3}[r.State()]
}

func (s *Server) dirBytes(dir string) (total int64) {
	entries, _ := s.fs.List(dir) // a snapshot may be deleted meanwhile
	for _, e := range entries {
		if e.Dir {
			total += s.dirBytes(filepath.Join(dir, e.Name))
		} else {
			total += e.Size
		}
	}
	return total
}
