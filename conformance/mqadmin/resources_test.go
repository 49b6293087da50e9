// SPDX-License-Identifier: Apache-2.0

package mqadmin

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
)

func TestResourcesAreAppliedToEachTarget(t *testing.T) {
	kinds, err := target.Chosen()
	require.NoError(t, err)
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			c, file := target.New(t, kind, target.Options{}), filepath.Join(t.TempDir(), "resources.yaml")
			resources := func(words string) string {
				p := runTool(append([]string{"resources", "-n", c.Names.Addr, "-f", file}, strings.Fields(words)...)...)
				return p.out + p.err
			}
			for _, step := range [][2]string{
				{"topics: [{name: Orders, queues: 2, type: FIFO, attributes: {queue.type: SimpleCQ}}]\ngroups: [{name: Billing, ordered: true}]", "Created: 2"},
				{"topics: [{name: Orders, queues: 4, type: NORMAL}]\ngroups: [{name: Billing, retryPolicy: {type: CUSTOMIZED, nextMs: [1000]}}]", "updated: 2"},
			} {
				require.NoError(t, os.WriteFile(file, []byte(step[0]), 0o600))
				require.Contains(t, resources("apply"), step[1])
				require.Contains(t, resources("diff --prune topics,groups"), "No differences")
			}
			resources("export")
			exported, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Contains(t, string(exported), "ordered: true")
			require.Contains(t, resources("diff --prune topics,groups"), "No differences")
		})
	}
}
