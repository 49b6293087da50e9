// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !windows

// push_other.go: metrics are not pushed on macOS and the BSDs, because the OpenTelemetry SDK links os/exec there, and
// the server must not be able to start programs.

package main

import (
	"rocketd/internal/base/run"
	"rocketd/internal/monitoring/web"
)

func (p *process) pushMetrics(_ *run.Group, cfg web.ExporterConfig, _ *web.Server) {
	if cfg.MetricsExporterType.Pushes() {
		p.warn("metricsExporterType=" + cfg.MetricsExporterType.String() + " needs Linux or Windows: configure the collector to scrape /metrics")
	}
}
