// SPDX-License-Identifier: Apache-2.0

package election

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEpochsShowWhereLogsDiverge(t *testing.T) {
	h := func(pairs ...int64) (h Epochs) {
		for i := 0; i < len(pairs); i += 2 {
			h = append(h, EpochEntry{pairs[i], pairs[i+1]})
		}
		return h
	}
	for _, c := range []struct {
		name string
		a, b Epochs
		want int64
	}{
		{"the same", h(1, 0, 2, 100), h(1, 0, 2, 100), math.MaxInt64},
		{"one missed the last epoch", h(1, 0), h(1, 0, 2, 100), 100},
		{"different last epochs", h(1, 0, 2, 100), h(1, 0, 3, 120), 100},
		{"and the other way round", h(1, 0, 2, 120), h(1, 0, 3, 100), 100},
		{"an epoch that only one has", h(1, 0, 2, 100, 3, 200), h(1, 0, 3, 150), 100},
		{"one has dropped the oldest epoch", h(1, 0, 2, 100, 3, 200), h(2, 100, 3, 200, 4, 300), 300},
		{"a log from before the first epoch", nil, h(1, 50), 50},
	} {
		require.Equal(t, c.want, c.a.Parted(c.b), c.name)
		require.Equal(t, c.want, c.b.Parted(c.a), c.name)
	}
	long := Epochs{}
	for epoch := range int64(2 * maxEpochs) {
		long = long.With(EpochEntry{epoch, epoch * 10})
	}
	require.Len(t, long, maxEpochs)
	require.Equal(t, int64(2*maxEpochs-1), long.Last())
}
