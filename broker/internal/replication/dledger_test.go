// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/raft/election"
)

func TestDLedgerLogsDivergeWhereTheirCommonTermEnds(t *testing.T) {
	history := func(termsAndStarts ...int64) (h election.Epochs) {
		for pair := range slices.Chunk(termsAndStarts, 2) {
			h = append(h, election.EpochEntry{Epoch: pair[0], PhyOffset: pair[1]})
		}
		return h
	}
	for name, c := range map[string]struct {
		own, master election.Epochs
		want        int64
	}{
		"a former leader's tail":        {history(1, 0), history(1, 0, 2, 500), 500},
		"a term that the master lacks":  {history(1, 0, 2, 400), history(1, 0, 3, 500), 400},
		"different retention":           {history(3, -1), history(2, -1, 3, 100, 5, 900), 900},
		"an epoch without entries":      {history(1, 0, 3, 500), history(1, 0, 2, 500, 3, 500, 4, 800), 800},
		"nothing was ever replicated":   {history(1, 0), history(2, 0), 0},
		"the common term is not listed": {history(1, 0), history(7, -1, 8, 900), math.MaxInt64},
	} {
		require.Equal(t, c.want, partedByTerm(c.own, c.master), name)
	}
}
