// SPDX-License-Identifier: Apache-2.0

package dedup

import (
	"math/rand/v2"
	"slices"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
)

func (t *table) bytes() (n int) {
	for i := range t.shards {
		n += cap(t.shards[i].slots) * int(unsafe.Sizeof(entry{}))
	}
	return n
}

func TestKeysStayForTheirTime(t *testing.T) {
	tb, random := table{maxKeys: func() int { return 1 << 20 }}, rand.New(rand.NewPCG(1, 2))
	var all []entry
	for now := second(1); now < 30; now++ {
		for range 3000 {
			e := entry{tb.mix(int32(len(all) / 2)), now + 1 + second(random.IntN(10)), int64(len(all))}
			tb.add(e, maxPerHash, now)
			all = append(all, e)
		}
		for _, e := range all {
			if slices.Contains(tb.offsets(nil, e.hash, now), e.offset) != (e.until > now) {
				t.Fatalf("%+v in second %d", e, now)
			}
		}
	}
	require.Zero(t, tb.sweep(40))
	require.Zero(t, tb.bytes())
}

func TestMemoryStaysWithinTheLimit(t *testing.T) {
	const maxKeys = 100_000
	for name, nth := range map[string]func(i int32) (hash int32, offset int64){
		"different keys": func(i int32) (int32, int64) { return i, int64(i) },
		"equal keys":     func(i int32) (int32, int64) { return 7, int64(i) },
		"reused keys":    func(i int32) (int32, int64) { return i, reused },
	} {
		tb := table{maxKeys: func() int { return maxKeys }}
		for i := range int32(1_000_000) {
			hash, offset := nth(i)
			tb.add(entry{tb.mix(hash), 2, offset}, maxPerHash, 1)
		}
		require.LessOrEqual(t, tb.bytes(), 24*maxKeys+32<<10, name)
		require.LessOrEqual(t, len(tb.offsets(nil, tb.mix(7), 1)), maxPerHash+1, name)
	}
}
