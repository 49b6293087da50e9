// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

// Both tools write the same metrics.json for exportMetrics. The script compares only what they print.
func TestExportedMetrics(t *testing.T) {
	target.Require(t, target.Java)
	r := newRun(t, target.New(t, target.Binary, target.Options{}), newDriver(t), "Exported")
	require.NoError(t, r.cluster.CreateTopic("ExportedOne", 2))
	require.NoError(t, online(r))
	words := []string{"exportMetrics", "-c", "DefaultCluster", "-f", r.words["dir"], "-n", r.words["ns"]}
	moving := regexp.MustCompile(`((?:Ratio|Tps)":\s*"?)[-\d.E]+`)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		written := func() string {
			file := filepath.Join(r.words["dir"], "metrics.json")
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			require.NoError(t, os.Remove(file))
			return moving.ReplaceAllString(target.MaskRelease(string(text)), "${1}0")
		}
		_, err := r.java.run(time.Minute, words...)
		require.NoError(t, err)
		java := written()
		require.Contains(t, java, "%V5_5_0", "a consumer")
		require.Empty(t, runTool(words...).err)
		require.JSONEq(t, java, written())
	}, target.WaitTimeout, time.Second)
}
