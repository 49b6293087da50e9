// SPDX-License-Identifier: Apache-2.0

package election

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVotersAreReadAndChecked(t *testing.T) {
	voters, err := ParseVoters(" 1@a:1; 2@b:1 ;0@c:1;")
	require.NoError(t, err)
	require.Equal(t, []Voter{{1, "a:1"}, {2, "b:1"}, {0, "c:1"}}, voters)
	for list, reason := range map[string]string{
		"":                   "0 voters",
		"1@a:1;2@b:1":        "2 voters",
		"1@a:1;2@b:1;1@c:1":  "another voter",
		"1@a:1;2@b:1;3@b:1":  "another voter",
		"1@a:1;2@b:1;a:1":    "id@host:port",
		"1@a:1;2@b:1;3@a":    "id@host:port",
		"1@a:1;2@b:1;-3@c:1": "id@host:port",
		"1@a:1;2@b:1;3@c:x":  "id@host:port",
		"1@a:1;2@b:1;3@:1":   "id@host:port",
	} {
		_, err := ParseVoters(list)
		require.ErrorContains(t, err, reason, list)
	}
}
