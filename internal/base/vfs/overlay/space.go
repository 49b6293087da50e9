// SPDX-License-Identifier: Apache-2.0

// space.go: counts the disk blocks and inodes that the changes would take, so that they fail on a full partition as the
// real ones would. Quotas and the file system's own metadata are not counted.

package overlay

import (
	"io/fs"
	"math"
	"os"
	"syscall"
)

// partition is the free space that would remain on a file system.
type partition struct{ pages, inodes int64 }

// unlimited is for a file system that reports no limits. It leaves room for adding freed space.
func unlimited() *partition { return &partition{pages: math.MaxInt64 / 2, inodes: math.MaxInt64 / 2} }

// allocation records the disk blocks of a file.
type allocation struct {
	bitmap map[int64]uint64 // the pages that are known to have a block, by page number / 64
	known  int64            // number of pages in bitmap
	total  int64            // at least known; the rest is preallocated, which the system reports as holes
}

func (a *allocation) has(page int64) bool { return a.bitmap[page/64]&(1<<(page%64)) != 0 }

func (a *allocation) add(from, to int64) {
	for page := from / pageBytes; page*pageBytes < to; page++ {
		if !a.has(page) {
			a.bitmap[page/64] |= 1 << (page % 64)
			a.known++
		}
	}
	a.total = max(a.total, a.known)
}

func (o *FS) partitionOf(n *node) *partition {
	if n.partition == nil { // only a node of the real disk has none yet
		device := n.info.ID.Device
		if o.partitions[device] == nil {
			o.partitions[device] = freeSpace(n.real)
		}
		n.partition = o.partitions[device]
	}
	return n.partition
}

func (n *node) allocated() *allocation {
	if n.blocks != nil {
		return n.blocks
	}
	n.blocks = &allocation{bitmap: map[int64]uint64{}}
	if n.real == "" || n.info.Dir {
		return n.blocks
	}
	if f, err := os.Open(n.real); err == nil {
		pages := dataRanges(f, n.blocks.add) / pageBytes
		n.blocks.total = max(n.blocks.total, pages)
		_ = f.Close() // opened read-only
	}
	return n.blocks
}

// reserve takes the blocks that a range of the file lacks.
func (f *file) reserve(op string, off, length int64) error {
	a, p := f.node.allocated(), f.fs.partitionOf(f.node)
	needed := a.known - a.total
	for page := off / pageBytes; page*pageBytes < off+length; page++ {
		if !a.has(page) {
			needed++
		}
	}
	if needed > p.pages {
		return &fs.PathError{Op: op, Path: f.name, Err: syscall.ENOSPC}
	}
	p.pages -= max(needed, 0)
	a.add(off, off+length)
	return nil
}

// freeBlocks returns all blocks of a file to its partition.
func (o *FS) freeBlocks(n *node) {
	o.partitionOf(n).pages += n.allocated().total
	n.blocks = &allocation{bitmap: map[int64]uint64{}}
}

// free returns the blocks and the inode of a removed file to its partition.
func (o *FS) free(n *node) {
	o.freeBlocks(n)
	o.partitionOf(n).inodes++
}
