// SPDX-License-Identifier: Apache-2.0

package released

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/run"
	"rocketd/internal/base/vfs"
	"rocketd/internal/monitoring/web"
	"rocketd/namesrv"
	"rocketd/remoting/remotingtest"
)

// served runs both servers in memory and returns their metrics with labels, and their HTTP paths.
func served(t *testing.T) (lines []string) {
	network, port := new(remotingtest.Network), web.New(zerolog.Nop())
	require.NoError(t, port.Listen(web.DefaultExporterConfig(), "", network.Listen))
	registered := map[string]*described{"namesrv": {Registerer: port.Metrics()}, "broker": {Registerer: port.Metrics()}}
	namesCfg := namesrv.DefaultConfig()
	namesCfg.KVConfigPath = filepath.Join(t.TempDir(), "kvConfig.json")
	names, err := namesrv.New(namesCfg, namesrv.Deps{
		FS: vfs.OS, Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Metrics: registered["namesrv"], Listen: network.Listen,
	})
	require.NoError(t, err)
	cfg := broker.DefaultConfig()
	// in-memory files are not sparse
	cfg.StorePathRootDir, cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize = "/store", 1<<20, 20*1000
	cfg.MaxHashSlotNum, cfg.MaxIndexNum = 1000, 4000
	b, err := broker.New(cfg, broker.Deps{FS: vfs.NewMem(), Log: zerolog.Nop(), Metrics: registered["broker"], Listen: network.Listen, Dial: network.Dial})
	require.NoError(t, err)

	ctx, stop := context.WithCancel(t.Context())
	g := run.NewGroup(ctx)
	defer func() {
		stop()
		require.NoError(t, g.Wait())
	}()
	g.Go(0, "web", port.Run)
	g.Go(0, "namesrv", names.Run)
	<-names.Ready()
	g.Go(0, "broker", b.Run)
	<-b.Ready()

	client := http.Client{Transport: &http.Transport{DialContext: network.Dial, DisableKeepAlives: true}}
	get := func(page string) (status int, text string) {
		resp, err := client.Get("http://127.0.0.1:5557" + page)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, string(body)
	}
	_, list := get("/")
	for _, page := range regexp.MustCompile(`(?m)^/\w+`).FindAllString(list, -1) {
		if status, _ := get(page); status != http.StatusNotFound {
			lines = append(lines, "http "+page)
		}
	}
	for _, server := range []string{"namesrv", "broker"} {
		for _, metric := range registered[server].metrics {
			lines = append(lines, server+" metric "+metric)
		}
	}
	return lines
}

// Prometheus would drop a metric that has a duplicate label, and with it every other metric of its collector.
func TestMetricsLabelCannotOverrideABuiltInLabel(t *testing.T) {
	for _, line := range served(t) {
		words := strings.Fields(line)
		if len(words) < 4 {
			continue
		}
		label := words[3]
		cfg := web.ExporterConfig{MetricsLabel: label + ":mine"}
		require.NotEqual(t, "mine", cfg.Labels("c", "broker", "a")[label], line)
	}
}

// described records the metrics that the servers register, including those that have no samples yet.
type described struct {
	prometheus.Registerer
	metrics []string
}

var (
	description = regexp.MustCompile(`fqName: "(\w+)".* constLabels: {(.*)}, variableLabels: {(.*)}}`)
	constValue  = regexp.MustCompile(`="[^"]*"`)
)

func (d *described) Register(c prometheus.Collector) error {
	metrics := make(chan *prometheus.Desc, 100)
	c.Describe(metrics)
	close(metrics)
	for metric := range metrics {
		found := description.FindStringSubmatch(metric.String())
		for label := range strings.SplitSeq(constValue.ReplaceAllString(found[2], "")+","+found[3], ",") {
			d.metrics = append(d.metrics, strings.TrimSpace(found[1]+" "+label))
		}
	}
	return d.Registerer.Register(c)
}
