// SPDX-License-Identifier: Apache-2.0

package web

import (
	"io"
	"net/http"
	"regexp"
	"testing"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
)

// Strict OpenMetrics parsers reject a response with a duplicate metric family.
func TestOpenMetricsHasEachFamilyOnce(t *testing.T) {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, serve(t, New(zerolog.Nop()))+"/metrics", nil)
	require.NoError(t, err)
	r.Header.Set("Accept", "application/openmetrics-text;version=1.0.0")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Contains(t, string(text), "\n# EOF")
	require.Regexp(t, `(?m)^go_memstats_alloc_bytes_total \d`, string(text))
	seen := map[string]bool{}
	for _, family := range regexp.MustCompile(`(?m)^# TYPE (\S+)`).FindAllStringSubmatch(string(text), -1) {
		require.False(t, seen[family[1]], family[1])
		seen[family[1]] = true
	}
}
