// SPDX-License-Identifier: Apache-2.0

// extents_linux.go: queries a file's extents (FIEMAP) to disambiguate ENOSPC and EIO errors.

package vfs

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

// extent is the kernel's struct fiemap_extent.
type extent struct {
	logical, _, length uint64
	_                  [2]uint64
	flags              uint32
	_                  [3]uint32
}

const (
	ioctlFiemap    = 0xc020660b // FS_IOC_FIEMAP
	extentDelalloc = 0x4        // delayed allocation: no blocks are allocated yet
	extentShared   = 0x2000     // copy-on-write: a write needs new blocks
)

// allExtents reports whether a range has no holes and match accepts the flags of each of its extents.
func allExtents(fd int, off, n int64, match func(flags uint32) bool) bool {
	for at, end := uint64(off), uint64(off+n); at < end; {
		m := struct { // struct fiemap
			start, length       uint64
			_, mapped, count, _ uint32
			extent              extent
		}{start: at, length: end - at, count: 1}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), ioctlFiemap, uintptr(unsafe.Pointer(&m)))
		e := m.extent
		if errno != 0 || m.mapped == 0 || e.logical > at || e.logical+e.length <= at || !match(e.flags) {
			return false
		}
		at = e.logical + e.length
	}
	return true
}

// hasBlocks reports whether a range can be written without allocating blocks.
func hasBlocks(fd int, off, n int64) bool {
	return allExtents(fd, off, n, func(flags uint32) bool { return flags&(extentDelalloc|extentShared) == 0 })
}

// readLostPage handles a read at off that failed with EIO. If the page was evicted after its writeback failed, it fills
// p with zeros up to the end of the page or file, and returns their number. Most file systems return zeros themselves,
// but ext4 in Linux 7.3 returns EIO, as for a bad sector. Unlike a bad sector, such a page has no allocated block.
func readLostPage(fd int, p []byte, off int64) int {
	page := int64(pageBytes)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || off >= st.Size || !allExtents(fd, off-off%page, page, func(flags uint32) bool { return flags&extentDelalloc != 0 }) {
		return 0
	}
	p = p[:min(page-off%page, st.Size-off, int64(len(p)))]
	if n, err := unix.Pread(fd, p, off); !errors.Is(err, unix.EIO) { // retry: the EIO may have come from a neighboring page
		return max(n, 0)
	}
	clear(p)
	return len(p)
}
