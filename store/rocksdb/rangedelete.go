// SPDX-License-Identifier: Apache-2.0

// rangedelete.go: finds the newest range deletion that covers a key.

package rocksdb

import (
	"bytes"
	"slices"
	"sort"

	"rocketd/internal/base/minheap"
)

// span deletes the entries in [from, to) that have a lower sequence number.
type span struct {
	from, to []byte
	sequence uint64
}

type newestSpanFirst struct{ minheap.Unindexed[span] }

func (newestSpanFirst) Less(a, b *span) bool { return a.sequence > b.sequence }

// deletedRanges are sorted and do not overlap.
type deletedRanges []span

func newDeletedRanges(spans []span) (ranges deletedRanges) {
	var bounds [][]byte
	for _, s := range spans {
		bounds = append(bounds, s.from, s.to)
	}
	slices.SortFunc(bounds, bytes.Compare)
	bounds = slices.CompactFunc(bounds, bytes.Equal)
	slices.SortFunc(spans, func(a, b span) int { return bytes.Compare(a.from, b.from) })
	var active minheap.Heap[span, newestSpanFirst]
	for i, from := range bounds {
		for ; len(spans) > 0 && bytes.Equal(spans[0].from, from); spans = spans[1:] {
			active.Push(spans[0])
		}
		for len(active) > 0 && bytes.Compare(active[0].to, from) <= 0 {
			active.Pop()
		}
		if len(active) > 0 {
			ranges = append(ranges, span{from, bounds[i+1], active[0].sequence})
		}
	}
	return ranges
}

func (r deletedRanges) covers(e *entry) bool {
	i := sort.Search(len(r), func(i int) bool { return bytes.Compare(r[i].to, e.key) > 0 })
	return i < len(r) && r[i].sequence > e.sequence && bytes.Compare(r[i].from, e.key) <= 0
}
