// SPDX-License-Identifier: Apache-2.0

// config.go: configuration of the HTTP port for health checks and metrics. The keys are those of Java's BrokerConfig;
// ControllerConfig has most of them too.

package web

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"rocketd/remoting"
)

// Exporter is the value of metricsExporterType: how metrics are exposed.
type Exporter int

const (
	Local    Exporter = iota // serve metrics on the loopback address only; a port in use is not an error
	Disable                  // do not serve metrics
	Prom                     // serve metrics on metricsPromExporterHost
	OTLPGRPC                 // like Local, and also push metrics to an OTLP collector
	Log                      // like Local, and also write metrics to a log file
)

var exporterNames = [...]string{Local: "LOCAL", Disable: "DISABLE", Prom: "PROM", OTLPGRPC: "OTLP_GRPC", Log: "LOG"}

func (e Exporter) String() string { return exporterNames[e] }

func (e Exporter) MarshalText() ([]byte, error) { return []byte(e.String()), nil }

// UnmarshalText accepts a name or, as Java does, a number.
func (e *Exporter) UnmarshalText(text []byte) error {
	switch string(text) {
	case "LOCAL":
		*e = Local
	case "DISABLE", "0":
		*e = Disable
	case "PROM", "2":
		*e = Prom
	case "OTLP_GRPC", "1":
		*e = OTLPGRPC
	case "LOG", "3":
		*e = Log
	default:
		return errors.New("must be PROM, OTLP_GRPC, LOG, LOCAL or DISABLE")
	}
	return nil
}

// ExporterConfig configures health checks and metrics over HTTP.
type ExporterConfig struct {
	// How health checks and metrics are exposed. `LOCAL`: over HTTP on the loopback address; `PROM`: over HTTP on
	// `metricsPromExporterHost`; `DISABLE`: not at all. `OTLP_GRPC` and `LOG`: like `LOCAL`, and metrics are also
	// pushed to an OpenTelemetry collector or written to a log file.
	MetricsExporterType Exporter `conf:"metricsExporterType,static"`
	// The address on which the metrics port listens with `PROM`. If empty, the server's own address.
	MetricsPromExporterHost string `conf:"metricsPromExporterHost,static"`
	// The HTTP port for metrics and health checks.
	MetricsPromExporterPort int32 `conf:"metricsPromExporterPort,static"`
	// `NAME:PASSWORD` required for `/metrics` (HTTP basic authentication). Health checks need no credentials.
	MetricsCredentials string `conf:"metricsCredentials,static"`
	// Require HTTPS on the metrics port. Only `/healthz` and `/readyz` are then served over plain HTTP. If client
	// certificates are required, `/metrics` needs HTTPS unless this key is set to `false` or `metricsCredentials` is set.
	HTTPSOnly bool `conf:"httpsOnly,static"`

	setsHTTPSOnly bool // the user has set the key

	// Extra labels for all metrics, as `label:value,label:value`.
	MetricsLabel string `conf:"metricsLabel,static"`
	// Maximum number of series per metric. Further series are dropped and counted in `rocketd_dropped_series`.
	MetricsSeriesLimit int32 `conf:"metricsOtelCardinalityLimit,static"`

	PushConfig
}

// DefaultExporterConfig returns the defaults: loopback only, on the Java Broker's metrics port.
func DefaultExporterConfig() ExporterConfig {
	return ExporterConfig{MetricsPromExporterPort: 5557, MetricsSeriesLimit: 50_000, PushConfig: defaultPushConfig()}
}

// Validate returns an error for the first invalid key.
func (c *ExporterConfig) Validate() error {
	switch name, password, _ := strings.Cut(c.MetricsCredentials, ":"); {
	case c.MetricsExporterType == Disable:
	case c.MetricsCredentials != "" && (name == "" || password == ""):
		return errors.New("metricsCredentials: NAME:PASSWORD is needed")
	case c.MetricsPromExporterPort < 1 || c.MetricsPromExporterPort > 65535:
		return fmt.Errorf("metricsPromExporterPort=%d: a port from 1 to 65535 is needed", c.MetricsPromExporterPort)
	case c.MetricsPromExporterHost != "" && !remoting.IsHost(c.MetricsPromExporterHost):
		return fmt.Errorf("metricsPromExporterHost=%q is neither an address nor a host name", c.MetricsPromExporterHost)
	case c.MetricsSeriesLimit < 1:
		return fmt.Errorf("metricsOtelCardinalityLimit=%d: at least 1 is needed", c.MetricsSeriesLimit)
	}
	return nil
}

// addr returns the listen address. own is the server's advertised address.
func (c *ExporterConfig) addr(own string) string {
	host := "127.0.0.1"
	if c.MetricsExporterType == Prom {
		if host = remoting.BareHost(c.MetricsPromExporterHost); host == "" {
			host = remoting.BareHost(own)
		}
	}
	return net.JoinHostPort(host, strconv.Itoa(int(c.MetricsPromExporterPort)))
}

// reservedLabels are the label names of built-in metrics. As in Java, metricsLabel cannot override them.
var reservedLabels = strings.Fields("cluster node_type node_id otel_scope_name topic consumer_group message_type is_system is_retry processor language version " +
	"consume_mode protocol_type request_code response_code result is_long_polling invocation_status storage_type storage_medium timer_bound_s " +
	"revive_message_type put_status queue_id lane slave port limit rule reason cause intended file_kind letter_state le quantile")

// Labels returns the labels common to all metrics of a server: cluster, node type, node ID and the pairs of
// metricsLabel. Like Java, it skips malformed pairs and replaces invalid characters in label names with '_'.
func (c *ExporterConfig) Labels(cluster, nodeType, nodeID string) prometheus.Labels {
	labels := prometheus.Labels{"cluster": cluster, "node_type": nodeType, "node_id": nodeID, "otel_scope_name": "broker-meter"}
	for pair := range strings.SplitSeq(c.MetricsLabel, ",") {
		name, value, ok := strings.Cut(pair, ":")
		if name = labelName(name); ok && name != "" && value != "" && !strings.Contains(value, ":") && !slices.Contains(reservedLabels, name) {
			labels[name] = strings.ToValidUTF8(value, "\uFFFD")
		}
	}
	return labels
}

// labelName converts text to a valid label name, or returns "". Names starting with "__" are reserved by Prometheus.
func labelName(text string) string {
	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, text)
	if name = strings.TrimLeft(name, "_"); name != "" && (len(name) < len(text) || name[0] <= '9') {
		name = "_" + name
	}
	return name
}
