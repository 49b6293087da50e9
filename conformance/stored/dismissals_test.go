// SPDX-License-Identifier: Apache-2.0

// The state of a NameServer with dismissed findings, which 0.3.0 stores under other types than mqadmin doctor shows.

package stored

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
	"rocketd/tools/mqadmin"
)

// decommissioned is the finding about a slave that was removed.
var decommissioned = "broker-unavailable/broker-a/" + serverAddr(2)

// storedFindings maps the key that 0.3.0 stores to the ID of the finding.
var storedFindings = map[string]string{
	"names-silent/NameServer":     "all-nameservers-down/NameServer",
	"producers-gone/deciders":     "no-producers/deciders",
	"stands-still/patient":        "queue-stalled/patient",
	"lag-old/patient":             "lag-high/patient",
	"lag-grows/patient":           "lag-growing/patient",
	"offset-beyond/patient/Plain": "offset-out-of-range/patient/Plain",
	"route-trouble/hz":            "route-stalled/hz",
}

// writeDismissals decommissions a slave with the release's mqadmin. The other findings would each need a fault, so they are
// stored with the request that mqadmin sends.
func (w *writer) writeDismissals(p peer) {
	for id := range 3 {
		w.start(id)
	}
	w.awaitSaved(1, "config/slaves.json", serverAddr(2))
	w.kill(2)
	in := w.Installation
	in.Home = w.homes
	w.await("the dismissal", func() bool {
		return in.Command("mqadmin", "--strict", "doctor", "-n", serverAddr(0), "--dismiss", decommissioned).Run() == nil
	})
	p.addr = serverAddr(0)
	for key := range storedFindings {
		value := fmt.Sprintf(`{"by":"operator","atMs":%d,"level":"wrong"}`, time.Now().UnixMilli())
		p.call(protocol.PutKVConfig, nil, "namespace", "ROCKETD_DISMISSED", "key", key, "value", value)
	}
	w.stop(1)
	w.end((*target.Process).Stop)
}

// doctor runs mqadmin doctor, and returns its output.
func (w *testbed) doctor(args ...string) []byte {
	var out, problems bytes.Buffer
	setup := mqadmin.Setup{Out: &out, Err: &problems, Env: func(string) string { return "" }, Clock: clockwork.NewRealClock(), Dial: w.network.Dial}
	mqadmin.Run(w.t.Context(), setup, append([]string{"doctor", "--output", "json", "-n", serverAddr(0)}, args...))
	require.NotEmpty(w.t, out.String(), problems.String())
	return out.Bytes()
}

// dismissed returns the IDs of the dismissed findings, and whether the removed slave is reported.
func (w *testbed) dismissed() (ids []string, reportsSlave bool) {
	var diagnosis struct {
		Findings, Dismissed []struct{ FindingID string }
	}
	text := w.doctor()
	require.NoError(w.t, json.Unmarshal(text, &diagnosis), "%s", text)
	for _, d := range diagnosis.Dismissed {
		ids = append(ids, d.FindingID)
	}
	for _, f := range diagnosis.Findings {
		reportsSlave = reportsSlave || strings.HasSuffix(f.FindingID, serverAddr(2))
	}
	return ids, reportsSlave
}

func (w *testbed) requireDismissals() {
	w.clock.Advance(5 * time.Minute) // a NameServer that has just started reports no Broker as missing
	w.startWithoutSlave(1)
	want := append(slices.Collect(maps.Values(storedFindings)), decommissioned)
	ids, reportsSlave := w.dismissed()
	require.ElementsMatch(w.t, want, ids)
	require.False(w.t, reportsSlave)
	for _, id := range want {
		w.doctor("--undismiss", id)
	}
	ids, reportsSlave = w.dismissed()
	require.Empty(w.t, ids)
	require.True(w.t, reportsSlave)
}
