// SPDX-License-Identifier: Apache-2.0

// demand.go: remembers which pages were recently requested, to tell dense reads from sparse ones. It counts all consumers
// together: if 64 queues are replayed at once, each is sparse, but readahead serves them all.

package coldread

import (
	"math/bits"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	pageBytes     = 4 << 10
	pagesPerBlock = 64
	demandSlots   = 1 << 14 // 256 KiB for 4 GiB of the commit log
	demandTTL     = time.Minute
	// Readahead pays if one page in denseShare is requested. That is about the break-even point of a volume with 3,000 IOPS
	// and 125 MB/s.
	denseShare = 6
	// The share is measured over 1 to 32 MiB. In less, random neighbors would look dense. The first of many consumers needs
	// more, because it runs ahead of the others.
	minDenseBlocks, maxDenseBlocks = 4, 128
)

type demandSlot struct {
	block int64
	pages uint64 // a bit for each requested page
}

type demand struct {
	clock clockwork.Clock

	mu      sync.Mutex
	slots   []demandSlot // by block number modulo demandSlots; nil before the first add
	cleared time.Time
}

func (d *demand) add(records []Range) {
	now := d.clock.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.slots == nil || now.Sub(d.cleared) > demandTTL {
		d.slots, d.cleared = make([]demandSlot, demandSlots), now
	}
	for _, r := range records {
		for page := r.From / pageBytes; page*pageBytes < r.End; page++ {
			block := page / pagesPerBlock
			slot := &d.slots[block%demandSlots]
			if slot.block != block {
				*slot = demandSlot{block: block}
			}
			slot.pages |= 1 << (page % pagesPerBlock)
		}
	}
}

// isDense reports whether enough of the pages before phyOffset were requested.
func (d *demand) isDense(phyOffset int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	block, pages := phyOffset/pageBytes/pagesPerBlock, 0
	for n := 1; n <= maxDenseBlocks && block >= 0; n, block = n+1, block-1 {
		if slot := d.slots[block%demandSlots]; slot.block == block {
			pages += bits.OnesCount64(slot.pages)
		}
		if pages*denseShare >= max(n, minDenseBlocks)*pagesPerBlock {
			return true
		}
	}
	return false
}
