// SPDX-License-Identifier: Apache-2.0

package replicator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASuggestedCommandQuotesTheTopic(t *testing.T) {
	for key, want := range map[string]string{"lost:hz:ns%orders": "lost:hz:ns%orders", "lost:hz:a|id": "'lost:hz:a|id'", "lost:hz:';id": `'lost:hz:'\'';id'`} {
		require.Equal(t, want, shellWord(key))
	}
}
