// SPDX-License-Identifier: Apache-2.0

package resources

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/memlimit"
)

func limitMemory(t *testing.T, bytes int64) {
	memlimit.Set(bytes)
	t.Cleanup(func() { memlimit.Set(0) })
}

func numbered(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestAliasesExpandToTwoMillionValuesWithLittleMemory(t *testing.T) {
	limitMemory(t, 256<<20)
	first := "users:\n- name: first\n  policies: &all\n  - actions: [Sub]\n    resources:\n" + numbered("    - Topic:T%d\n", 1000)
	const user = "- {name: u%d, policies: *all}\n"
	f, err := load(t, first+numbered(user, 1980))
	require.NoError(t, err)
	require.Len(t, f.Users[1980].Policies[0].Resources, 1000)
	_, err = load(t, first+numbered(user, 2000))
	require.ErrorContains(t, err, "more than 2000000 values")
}

func TestLargeFileNeedsOnlyMoreMemory(t *testing.T) {
	text := "groups:\n" + numbered("- {name: G%d, retryPolicy: {type: CUSTOMIZED, nextMs: ["+strings.Repeat("1000, ", 17)+"1000]}}\n", 10_000)
	f, err := load(t, text+strings.Repeat("#", 3<<20))
	require.NoError(t, err)
	require.Len(t, f.Groups, 10_000)
	limitMemory(t, 256<<20)
	_, err = load(t, text)
	require.ErrorContains(t, err, "raise the memory limit")
}
