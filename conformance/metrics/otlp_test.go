// SPDX-License-Identifier: Apache-2.0

//go:build linux

// otlp_test.go tests the export of metrics to an OpenTelemetry collector and to a log file.

package metrics

import (
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	data "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/encoding/protojson"

	"rocketd/conformance/target"
	"rocketd/internal/monitoring/otlp/otlptest"
	"rocketd/internal/testing/testkit"
)

// The test compares delta temporality, whose sums also verify the totals. OTLP_DELTA=false compares cumulative
// temporality instead.
func TestACollectorGetsWhatJavaSends(t *testing.T) {
	target.Require(t, target.Java)
	start := func(kind target.Kind) *otlptest.Collector {
		collector := otlptest.Start(t)
		runWorkload(t, kind, map[string]string{
			"metricsExporterType": "OTLP_GRPC", "metricsGrpcExporterTarget": "http://" + collector.Addr, "metricsGrpcExporterHeader": "Tenant:a b,no pair",
			"metricGrpcExporterIntervalInMills": "2000", "metricGrpcExporterTimeOutInMills": "60000", "metricsInDelta": fmt.Sprint(os.Getenv("OTLP_DELTA") != "false"),
		})
		return collector
	}
	java, rocketd := start(target.Java), start(target.Binary)
	before := java.Received().Requests
	testkit.Eventually(t, func() bool { return java.Received().Requests > before+1 }, "Java has exported the workload's metrics")
	var found []string
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(100 * time.Millisecond) {
		if found = seriesDifferences(java.Received().Series, rocketd.Received().Series); len(found) == 0 || time.Now().After(deadline) {
			break
		}
	}
	require.Empty(t, strings.Join(found, "\n"))
	t.Logf("%d series", len(java.Received().Series))
	require.Greater(t, len(java.Received().Series), 80)
	for _, c := range []*otlptest.Collector{java, rocketd} {
		require.Equal(t, []string{"a b"}, c.Received().Header["tenant"])
	}
}

func seriesDifferences(java, rocketd map[string]otlptest.Series) (found []string) {
	for name, want := range java {
		switch got, ok := rocketd[name]; {
		// rocketd has no POP buffer to scan
		case !ok && strings.HasPrefix(name, "rocketmq_pop_buffer_scan") && strings.Contains(want.Shape, "delta"):
		case !ok:
			found = append(found, name+" is missing")
		case got.Shape != want.Shape, got.Value != want.Value && !volatile.MatchString(name):
			found = append(found, fmt.Sprintf("%s is %v, and should be %v", name, got, want))
		}
	}
	slices.Sort(found)
	return found
}

func logOf(c *target.Cluster, file string) string {
	// the file does not exist until its first line is written
	text, _ := os.ReadFile(filepath.Join(c.Home, "logs", "rocketmqlogs", file))
	return string(text)
}

func TestACollectorWithTLS(t *testing.T) {
	web := httptest.NewTLSServer(nil) // only used for its certificate
	web.Close()
	collector := otlptest.Start(t, grpc.Creds(credentials.NewServerTLSFromCert(&web.TLS.Certificates[0])))
	keys := map[string]string{"metricsExporterType": "OTLP_GRPC", "metricsGrpcExporterTarget": collector.Addr, "metricGrpcExporterIntervalInMills": "200", "metricGrpcExporterTimeOutInMills": "60000"}
	c := target.New(t, target.Binary, target.Options{Broker: keys})
	testkit.Eventually(t, func() bool { return strings.Contains(logOf(c, "broker.log"), "unknown authority") }, "the Broker rejects the untrusted collector")
	newDriver(t, c).send("the Broker works all the same", 0)
	require.Zero(t, collector.Received().Requests)

	trusted := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(trusted, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600))
	t.Setenv("SSL_CERT_FILE", trusted)
	target.New(t, target.Binary, target.Options{Broker: keys})
	testkit.Eventually(t, func() bool { return collector.Received().Requests > 0 }, "a trusted collector gets the metrics")
}

// The export interval is longer than the test, so the metrics are written only once, at shutdown.
func TestMetricsInTheLog(t *testing.T) {
	port, err := target.FreePort()
	require.NoError(t, err)
	c := target.New(t, target.Binary, target.Options{
		Broker: map[string]string{"metricsExporterType": "LOG", "metricLoggingExporterIntervalInMills": "3600000"},
		Names:  map[string]string{"metricsExporterType": "OTLP_GRPC", "metricsPromExporterPort": fmt.Sprint(port)},
	})
	require.Contains(t, logOf(c, "namesrv.log"), "metrics are not exported: metricsGrpcExporterTarget must be")
	newDriver(t, c).send("one", 0)
	require.Contains(t, scrape(t, c), "rocketd_ready", "local scrapes still work")
	require.NoError(t, c.Broker.Stop())
	_, line, _ := strings.Cut(logOf(c, "broker_metrics.log"), " - ")
	var logged data.ResourceMetrics
	require.NoError(t, protojson.Unmarshal([]byte(line), &logged))
	var sent int64
	for _, m := range logged.ScopeMetrics[0].Metrics {
		for _, p := range m.GetSum().GetDataPoints() {
			if m.Name == "rocketmq_messages_in_total" {
				sent += p.GetAsInt()
			}
		}
	}
	require.EqualValues(t, 1, sent)
}
