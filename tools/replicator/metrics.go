// SPDX-License-Identifier: Apache-2.0

// metrics.go: the Prometheus metrics of a route.

package replicator

import (
	"maps"

	"github.com/prometheus/client_golang/prometheus"

	"rocketd/internal/base/metrics"
)

var (
	routeMetrics metrics.Table
	lagMessages  = routeMetrics.Row("rocketd_route_lag_messages", "Messages in the source that are still to be copied.", "topic")
	lagSeconds   = routeMetrics.Row("rocketd_route_lag_seconds", "Time between the oldest and the newest uncopied message, in the slowest queue.", "topic")
	copied       = routeMetrics.Row("rocketd_route_replicated_total", "Messages that this process has copied.", "topic")
	copiedBytes  = routeMetrics.Row("rocketd_route_bytes_total", "Bytes that this process has copied, as stored in the source.", "topic")
	skipped      = routeMetrics.Row("rocketd_route_skipped_total",
		"Messages skipped because they are copies themselves, or because the target rejected them.", "reason")
	lost   = routeMetrics.Row("rocketd_route_lost_total", "Messages that the source has deleted before they were copied, or that are damaged.")
	queues = routeMetrics.Row("rocketd_route_queues", "Queues that are being copied, that wait for their lock, or that a failure has stopped.", "state")
	up     = routeMetrics.Row("rocketd_route_up", "1 if the NameServers of both clusters respond and both have all topics, else 0.")
)

// Collector returns the route's metrics, with the given labels and a label for the route's name.
func (r *Route) Collector(labels prometheus.Labels) prometheus.Collector {
	all := prometheus.Labels{}
	maps.Copy(all, labels)
	all["route"] = r.Name()
	delete(all, "state")
	delete(all, "reason")
	return routeMetrics.Collector(all, r.scrape)
}

func (r *Route) scrape(s *metrics.Scrape) {
	states, healthy := map[string]int64{"copying": 0, "waiting": 0, "stopped": 0}, int64(1)
	if len(r.Troubles()) > 0 {
		healthy = 0
	}
	for _, t := range r.allTopics() {
		var sum Lag
		for _, tq := range t.allTargetQueues() {
			for _, qc := range tq.copiers {
				states[qc.state()]++
				if lag := qc.lag.Load(); lag != nil {
					sum.Messages, sum.Seconds = sum.Messages+lag.Messages, max(sum.Seconds, lag.Seconds)
				}
			}
		}
		s.Send(lagMessages, sum.Messages, t.name)
		s.Send(lagSeconds, sum.Seconds, t.name)
		s.Send(copied, t.copied.Load(), t.name)
		s.Send(copiedBytes, t.copiedBytes.Load(), t.name)
	}
	for state, count := range states {
		s.Send(queues, count, state)
	}
	s.Send(skipped, r.skippedCopies.Load(), "copy")
	s.Send(skipped, r.skippedRejected.Load(), "refused")
	s.Send(lost, r.lost.Load())
	s.Send(up, healthy)
}

func (qc *queueCopier) state() string {
	switch {
	case qc.blockingError() != nil:
		return "stopped"
	case qc.copiedUpTo.Load() == nil:
		return "waiting"
	}
	return "copying"
}
