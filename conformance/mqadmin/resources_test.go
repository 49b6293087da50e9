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
	userStores := map[string]string{
		"authenticationMetadataProvider": "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
		"authorizationMetadataProvider":  "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider",
	}
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			c, file := target.New(t, kind, target.Options{Broker: userStores}), filepath.Join(t.TempDir(), "resources.yaml")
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
			for _, user := range []string{
				"password: one, policies: [{resources: ['Topic:Orders', 'Group:*'], actions: [Pub, Sub], sourceIps: [10.0.0.0/8]}]",
				"password: two, status: disable, policies: [{resources: ['Topic:Orders'], actions: [All], decision: Deny}]",
			} {
				require.NoError(t, os.WriteFile(file, []byte("users: [{name: shop, "+user+"}]"), 0o600))
				require.Contains(t, resources("apply --prune policies"), "differences kept: 0")
				require.Contains(t, resources("diff"), "No differences")
			}
			resources("export")
			exported, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Contains(t, string(exported), "ordered: true")
			require.Contains(t, resources("diff --prune topics,groups"), "No differences")
		})
	}
}
