// SPDX-License-Identifier: Apache-2.0

package run

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoffDoublesUpToItsMaximumAndStartsAgainAfterAReset(t *testing.T) {
	b := Backoff{Min: 3, Max: 20}
	for _, want := range []time.Duration{3, 6, 12, 20, 20} {
		require.Equal(t, want, b.Peek())
		require.Equal(t, want, b.Next())
	}
	b.Reset()
	require.Equal(t, time.Duration(3), b.Next())
}
