// SPDX-License-Identifier: Apache-2.0

// footprint.go: limits the page cache that cold reads occupy. Otherwise the kernel would make room for a backlog by evicting
// the recent messages that other consumers are about to read.

package coldread

import "sync"

// chunkBytes is the unit of eviction. The kernel evicts folios of up to 2 MiB, so none spans two chunks.
const chunkBytes = 4 << 20

type footprint struct {
	limit int64

	mu    sync.Mutex
	bytes map[int64]int64 // what was read from the disk, by chunk number
	order []int64         // the keys of bytes, oldest first
	total int64
}

func wholeChunks(r Range) Range { return Range{r.From - r.From%chunkBytes, roundUp(r.End, chunkBytes)} }

// add records that r is read from the disk, and returns the ranges to evict.
func (f *footprint) add(r Range) (evict []Range) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bytes == nil {
		f.bytes = map[int64]int64{}
	}
	for chunk := r.From / chunkBytes; chunk*chunkBytes < r.End; chunk++ {
		if f.bytes[chunk] == 0 {
			f.order = append(f.order, chunk)
		}
		from, end := max(r.From-r.From%pageBytes, chunk*chunkBytes), min(roundUp(r.End, pageBytes), (chunk+1)*chunkBytes)
		added := min(end-from, chunkBytes-f.bytes[chunk])
		f.bytes[chunk] += added
		f.total += added
	}
	for f.total > f.limit {
		chunk := f.order[0]
		f.order, f.total = f.order[1:], f.total-f.bytes[chunk]
		delete(f.bytes, chunk)
		evict = append(evict, Range{chunk * chunkBytes, (chunk + 1) * chunkBytes})
	}
	return evict
}

// continues reports whether r enters a chunk that follows one that was read whole.
func (f *footprint) continues(r Range) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for chunk := r.From / chunkBytes; chunk*chunkBytes < r.End; chunk++ {
		if f.bytes[chunk-1] == chunkBytes && f.bytes[chunk] < chunkBytes {
			return true
		}
	}
	return false
}
