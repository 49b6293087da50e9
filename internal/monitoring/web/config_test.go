// SPDX-License-Identifier: Apache-2.0

package web

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/settings"
)

func TestAddress(t *testing.T) {
	for _, c := range []struct{ exporter, host, own, want string }{
		{"LOCAL", "", "10.0.0.1", "127.0.0.1:5557"},
		{"LOCAL", "10.0.0.2", "10.0.0.1", "127.0.0.1:5557"},
		{"OTLP_GRPC", "10.0.0.2", "10.0.0.1", "127.0.0.1:5557"},
		{"PROM", "", "10.0.0.1", "10.0.0.1:5557"},
		{"2", "0.0.0.0", "10.0.0.1", "0.0.0.0:5557"},
		{"PROM", "[::1]", "", "[::1]:5557"},
	} {
		cfg := DefaultExporterConfig()
		require.NoError(t, settings.Set(&cfg, "metricsExporterType", c.exporter))
		cfg.MetricsPromExporterHost = c.host
		require.NoError(t, cfg.Validate())
		require.Equal(t, c.want, cfg.addr(c.own))
	}
}

func TestInvalidSettings(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"metricsExporterType", "prometheus", "metricsExporterType=prometheus: must be PROM, OTLP_GRPC, LOG, LOCAL or DISABLE"},
		{"metricsPromExporterPort", "70000", "metricsPromExporterPort=70000: a port from 1 to 65535 is needed"},
		{"metricsPromExporterHost", "0.0.0.0:5557", `metricsPromExporterHost="0.0.0.0:5557" is neither an address nor a host name`},
		{"metricsPromExporterHost", "http://monitor", `metricsPromExporterHost="http://monitor" is neither an address nor a host name`},
		{"metricsOtelCardinalityLimit", "0", "metricsOtelCardinalityLimit=0: at least 1 is needed"},
	} {
		cfg := DefaultExporterConfig()
		err := settings.Set(&cfg, c.key, c.value)
		if err == nil {
			err = cfg.Validate()
		}
		require.EqualError(t, err, c.want)
	}
}

func TestLabels(t *testing.T) {
	cfg := ExporterConfig{MetricsLabel: "zone:z1,none,a-b:c,9:nine,two:colons:here,:,empty:,__name__:x,_a:b,topic:T,node_id:x,-:y"}
	require.Equal(t, prometheus.Labels{
		"zone": "z1", "a_b": "c", "_9": "nine", "_name__": "x", "_a": "b",
		"cluster": "C", "node_type": "broker", "node_id": "a", "otel_scope_name": "broker-meter",
	}, cfg.Labels("C", "broker", "a"))
}
