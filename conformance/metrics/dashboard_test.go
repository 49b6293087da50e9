// SPDX-License-Identifier: Apache-2.0

// dashboard_test.go runs the Grafana dashboard's queries against a Prometheus that scrapes a master and its slave.

package metrics

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

func TestEveryQueryOfTheDashboardFindsData(t *testing.T) {
	var board struct {
		Templating struct {
			List []struct{ Name, Query, AllValue string }
		}
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(textOf(t, "../../conf/monitoring/grafana.json")), &board))
	legends, variables := map[string]string{}, []string{"$__rate_interval", "5m", "$__range", "3h"}
	for _, v := range board.Templating.List[1:] { // the first variable is the data source
		parts := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(v.Query)
		legends[parts[1]], variables = "{{"+parts[2]+"}}", append(variables, "$"+v.Name, v.AllValue)
	}
	for _, p := range board.Panels {
		for _, q := range p.Targets {
			legends[q.Expr] += q.LegendFormat
		}
	}
	require.NotEmpty(t, board.Panels)
	legends[strings.Replace(autoscalerQuery(t, guides[0]), `="Billing"`, `!=""`, 1)] = ""

	c := runWorkload(t, target.Binary, map[string]string{}).c
	slave, err := c.AddSlave(target.Binary, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, slave.Kill()) })
	addr := startPrometheus(t, c, &target.Cluster{Broker: slave})
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		for expr, legend := range legends {
			found := query(t, addr, strings.NewReplacer(variables...).Replace(expr))
			require.NotEmpty(t, found, expr)
			for _, label := range regexp.MustCompile(`\{\{(\w+)`).FindAllStringSubmatch(legend, -1) {
				require.Contains(t, found[0].Metric, label[1], expr)
			}
		}
	}, target.WaitTimeout, 200*time.Millisecond)
}

// startPrometheus starts a Prometheus that scrapes the Brokers, and returns its address.
func startPrometheus(t *testing.T, brokers ...*target.Cluster) string {
	config := "scrape_configs:\n- job_name: rocketmq\n  scrape_interval: 1s\n  static_configs:\n"
	for _, b := range brokers {
		u, err := url.Parse(b.MetricsURL())
		require.NoError(t, err)
		config += fmt.Sprintf("  - targets: [%q]\n", u.Host)
	}
	port, err := target.FreePort()
	require.NoError(t, err)
	dir, addr := t.TempDir(), fmt.Sprintf("127.0.0.1:%d", port)
	file := filepath.Join(dir, "prometheus.yml")
	require.NoError(t, os.WriteFile(file, []byte(config), 0o600))
	cmd := prometheusCommand(t, "prometheus", "--config.file="+file, "--storage.tsdb.path="+dir, "--web.listen-address="+addr)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // killed by the test's context
	return addr
}

type result struct{ Metric map[string]string }

func query(t require.TestingT, addr, expr string) []result {
	r, err := http.PostForm("http://"+addr+"/api/v1/query", url.Values{"query": {expr}})
	require.NoError(t, err)
	defer func() { _ = r.Body.Close() }()
	var resp struct {
		Error string
		Data  struct{ Result []result }
	}
	require.NoError(t, json.NewDecoder(r.Body).Decode(&resp))
	require.Empty(t, resp.Error, expr)
	return resp.Data.Result
}
