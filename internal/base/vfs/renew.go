// SPDX-License-Identifier: Apache-2.0

// renew.go: rewrites data that an earlier fsync may have failed to write. ext4 keeps such pages cached and marks them
// clean. If their blocks were preallocated, it also loses later writes to these pages. Writes work again once the pages
// have been evicted.

package vfs

import (
	"bytes"
	"errors"
	"io"
)

// renewBytes is the size of the chunks that are rewritten one at a time. The kernel evicts pages in folios of up to 2
// MiB, so no folio spans two chunks.
const renewBytes = 4 << 20

// fileRange is a part of a file that may hold data. A cacheOnly range is only in the page cache; the disk has a hole
// there.
type fileRange struct {
	from, to  int64
	cacheOnly bool
}

func (f *osFile) Renew(off, n int64, spare string) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	synced := false
	for end := min(off+n, size); off < end; off += renewBytes - off%renewBytes {
		chunk := off - off%renewBytes
		first, more := nextData(f.f, off, min(chunk+renewBytes, size))
		if !more {
			continue
		}
		if !synced {
			_ = f.Sync() // flush first, as only clean pages can be evicted; pages that fail are rewritten below
			synced = true
		}
		if err := f.renewChunk(chunk, first, min(chunk+renewBytes, size), spare); err != nil {
			return err
		}
	}
	return nil
}

// renewChunk rewrites the data ranges of one chunk, starting with first.
func (f *osFile) renewChunk(chunk int64, first fileRange, end int64, spare string) error {
	var ranges, parts []fileRange
	for r, more := first, true; more; r, more = nextData(f.f, r.to, end) {
		ranges = append(ranges, r)
	}
	all := make([]byte, ranges[len(ranges)-1].to-first.from) // sized to the data, which is often just one page of the chunk
	for _, r := range ranges {
		b := all[r.from-first.from : r.to-first.from]
		if n, err := f.ReadAt(b, r.from); err != nil && (n < len(b) || !errors.Is(err, io.EOF)) {
			return err
		}
		part := r
		if r.cacheOnly {
			part.to = r.from + int64(len(bytes.TrimRight(b, "\x00")))
		}
		if part.from < part.to {
			parts = append(parts, part)
		}
	}
	if len(parts) == 0 {
		return nil
	}
	all = all[:parts[len(parts)-1].to-first.from]
	write := func() error {
		for _, p := range parts {
			if _, err := f.f.WriteAt(all[p.from-first.from:p.to-first.from], p.from); err != nil {
				return err
			}
		}
		return nil
	}
	evictAndWrite := func() error {
		if err := evict(f.f, chunk, renewBytes); err != nil {
			return err
		}
		return write()
	}
	if err := withSpare(OS, spare, f.f.Name(), first.from, all, evictAndWrite); !errors.Is(err, errNoSpare) || !Full(err) {
		return err
	}
	// There is no space for a backup. Go on without one, so that the Broker starts on a full disk.
	if !writesInPlace(f.f) {
		// An overwrite may need space here, so try it while the page cache still has the data. A copy-on-write file system then
		// has the data on disk. Others, such as overlayfs on ext4, still need the eviction.
		if err := errors.Join(write(), f.Sync()); err != nil {
			return err
		}
	}
	return evictAndWrite()
}
