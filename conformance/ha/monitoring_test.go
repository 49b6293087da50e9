// SPDX-License-Identifier: Apache-2.0

package ha

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
)

// metric returns the value of the Broker's first series with this name, or "" if there is none.
func metric(t *testing.T, s *target.Server, name string) string {
	t.Helper()
	r, err := http.Get((&target.Cluster{Broker: s}).MetricsURL())
	require.NoError(t, err)
	defer func() { _ = r.Body.Close() }()
	for lines := bufio.NewScanner(r.Body); lines.Scan(); {
		if series, value, _ := strings.Cut(lines.Text(), " "); strings.HasPrefix(series, name+"{") {
			return value
		}
	}
	return ""
}

// pairLines returns the replication messages in a Broker's server log, without timestamps and fields.
func pairLines(t *testing.T, home string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(home, "logs", "rocketmqlogs", "broker.log"))
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if match := pairLine.FindString(line); match != "" {
			lines = append(lines, match)
		}
	}
	return lines
}

var pairLine = regexp.MustCompile(`a slave connected|a slave disconnected|rejected a slave|this slave connected to the master|failed to replicate (the commit log|metadata)|resumed replicating metadata`)

// Metrics show the slave's replication lag, and the server logs have one line per connect and disconnect.
func TestReplicationMetricsAndLogs(t *testing.T) {
	t.Parallel()
	slow := map[string]string{"haFlowControlEnable": "true", "maxHaTransferByteInSecond": "100000", "haTransferBatchSize": "4096", "haMaxGapNotInSync": "50000"}
	p := &pair{Cluster: target.New(t, target.Binary, target.Options{Broker: slow}), t: t}
	for range 20 {
		require.Equal(t, protocol.Success, p.send(strings.Repeat("x", 30_000), ""))
	}
	require.Equal(t, "0", metric(t, p.Broker, "rocketd_slaves"))
	var err error
	p.slave, err = p.AddSlave(target.Binary, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.slave.Stop() })
	awaitMetric := func(s *target.Server, name, value string) {
		t.Helper()
		testkit.Eventually(t, func() bool { return regexp.MustCompile("^(" + value + ")$").MatchString(metric(t, s, name)) }, name+" is "+value)
	}
	const some = `[1-9].*`
	awaitMetric(p.Broker, "rocketd_slave_in_sync", "0")
	awaitMetric(p.Broker, "rocketd_slave_lag_bytes", some)
	awaitMetric(p.slave, "rocketd_replication_connected", "1")
	awaitMetric(p.slave, "rocketd_replication_lag_bytes", some)
	awaitMetric(p.Broker, "rocketd_slave_lag_bytes", "0")
	awaitMetric(p.Broker, "rocketd_slave_in_sync", "1")
	awaitMetric(p.Broker, "rocketd_slaves", "1")
	awaitMetric(p.slave, "rocketd_replication_lag_bytes", "0")

	require.NoError(t, p.slave.Kill())
	awaitMetric(p.Broker, "rocketd_slaves", "0")
	const copies, gone = "a slave connected", "a slave disconnected"
	const copying, away = "this slave connected to the master", "failed to replicate the commit log"
	awaitConnection := func(n int) { // the metric changes before the lines are written
		t.Helper()
		awaitMetric(p.slave, "rocketd_replication_connected", "1")
		for home, line := range map[string]string{p.Home: copies, filepath.Join(p.Home, "slave"): copying} {
			testkit.Eventually(t, func() bool { return strings.Count(fmt.Sprint(pairLines(t, home)), line) >= n }, line)
		}
	}
	require.NoError(t, p.slave.Start())
	awaitConnection(2)
	for i := range 2 {
		require.NoError(t, p.Broker.Kill())
		awaitMetric(p.slave, "rocketd_replication_connected", "0")
		require.NoError(t, p.Broker.Start())
		awaitConnection(3 + i)
	}
	require.Equal(t, fmt.Sprint([]string{copies, gone, copies, copies, copies}), fmt.Sprint(pairLines(t, p.Home)))
	require.Equal(t, fmt.Sprint([]string{copying, copying, away, copying, away, copying}), fmt.Sprint(pairLines(t, filepath.Join(p.Home, "slave"))))
}

// If a master starts with an empty store (say, its disk is not mounted) while its slave has messages, both log the
// problem.
func TestAMasterWithoutItsStoreIsReported(t *testing.T) {
	t.Parallel()
	p := &pair{Cluster: target.New(t, target.Binary, target.Options{}), t: t}
	require.Equal(t, protocol.Success, p.send("kept", ""))
	var err error
	p.slave, err = p.AddSlave(target.Binary, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.slave.Stop() })
	p.awaitReplicated()
	require.NoError(t, p.Broker.Stop())
	require.NoError(t, os.RemoveAll(p.StoreDir()))
	require.NoError(t, p.Broker.Start())
	awaitLog := func(home, what string) {
		t.Helper()
		testkit.Eventually(t, func() bool {
			text, err := os.ReadFile(filepath.Join(home, "logs", "rocketmqlogs", "broker.log"))
			return err == nil && strings.Contains(string(text), what)
		}, what)
	}
	awaitLog(p.Home, "a slave has more messages than this master")
	awaitLog(filepath.Join(p.Home, "slave"), "the master has lost messages, or has an older copy of its store")
}
