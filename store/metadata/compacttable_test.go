// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/pairs"
)

func TestCompactTableBehavesLikeAMap(t *testing.T) {
	rng, table, want := rand.New(rand.NewPCG(1, 2)), newCompactTable(new(pairs.Index)), queueTable{}
	for range 3000 {
		key := offsetKey{topic: []string{"T", "%LMQ%a", "%LMQ%b"}[rng.IntN(3)], group: []string{"G", "%LMQ%G"}[rng.IntN(2)]}
		queueID, offset := rng.Int32N(5)/4, rng.Int64N(10)
		switch rng.IntN(6) {
		case 0:
			table.delete(key)
			delete(want, key)
		case 1:
			got, ok := table.take(key, queueID)
			old, existed := take(want, key, queueID)
			require.Equal(t, []any{old, existed}, []any{got, ok})
		default:
			table.set(key, queueID, offset)
			set(want, key, queueID, offset)
		}
		all := queueTable{}
		for key, queues := range table.all {
			all[key] = maps.Clone(queues)
		}
		require.Equal(t, want, all)
		require.Len(t, want, table.len())
		require.Equal(t, want[key], table.queues(key))
		got, ok := table.get(key, 1-queueID)
		other, exists := want[key][1-queueID]
		require.Equal(t, []any{other, exists}, []any{got, ok})
	}
}
