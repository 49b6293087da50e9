// SPDX-License-Identifier: Apache-2.0

//go:build linux || windows

// push.go: pushes metrics to an OpenTelemetry collector or to the server log.

package main

import (
	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/internal/monitoring/otlp"
	"rocketd/internal/monitoring/web"
)

// pushMetrics starts the exporter if one is configured. An invalid exporter configuration is only a warning.
func (p *process) pushMetrics(g *run.Group, cfg web.ExporterConfig, w *web.Server) {
	if !cfg.MetricsExporterType.Pushes() {
		return
	}
	sender, err := otlp.New(cfg, w.Gatherer(), clockwork.NewRealClock(), p.log)
	if err != nil {
		p.warn("metrics are not exported: " + err.Error())
		return
	}
	g.Go(stageFrontend, "otlp", sender.Run)
}
