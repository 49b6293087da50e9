// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/store/metadata"
)

func TestAnUnreturnedPopLimitsTheOffsetUntilTheMasterHasPassedAllOfIt(t *testing.T) {
	features := Features{{Unreturned: func(add func(metadata.Offset, int64)) { add(metadata.Offset{Topic: "T", Group: "G", Offset: 64}, 95) }}}
	for masterOffset, want := range map[int64]int64{10: 64, 64: 64, 74: 74, 95: 95, 96: 200} {
		limited := features.unreturned().limit(metadata.Offset{Topic: "T", Group: "G", Offset: 200}, masterOffset)
		require.Equal(t, want, limited.Offset, "the master is at %d", masterOffset)
	}
}

func TestATakeoverAlsoReturnsWhatWasBufferedMeanwhile(t *testing.T) {
	buffered := 2
	s := &slave{staticRole: staticRole{new(node)}}
	s.features = Features{{
		Return: func(context.Context, string) error {
			buffered--
			return nil
		},
		Unreturned: func(add func(metadata.Offset, int64)) {
			for range buffered {
				add(metadata.Offset{Topic: "T", Group: "G"}, 0)
			}
		},
	}}
	require.NoError(t, s.returnToMaster(t.Context(), "master"))
	require.Zero(t, buffered)
}
