// SPDX-License-Identifier: Apache-2.0

// pagecache_linux.go: PageCache for the mappings of OS. All calls are hints, so their errors are ignored.

package vfs

import (
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mincorePages is the number of pages that one system call checks.
const mincorePages = 256

// resident reports whether all of b, which must be page-aligned, is in the page cache. It returns ifUnknown if mincore
// fails, as under some seccomp profiles.
func resident(b []byte, ifUnknown bool) bool {
	var states [mincorePages]byte
	for chunk := range slices.Chunk(b, mincorePages*pageBytes) {
		pages := states[:(len(chunk)+pageBytes-1)/pageBytes]
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&chunk[0])), uintptr(len(chunk)), uintptr(unsafe.Pointer(&pages[0])))
		if errno != 0 {
			return ifUnknown
		}
		if slices.ContainsFunc(pages, func(p byte) bool { return p&1 == 0 }) {
			return false
		}
	}
	return true
}

func (m *osMapping) Cached(off, n int64) bool { return resident(m.pages(off, n), true) }

func (m *osMapping) StartRead(off, n int64) {
	_ = unix.Madvise(m.pages(off, n), unix.MADV_WILLNEED)
}

func (m *osMapping) Evict(off, n int64) {
	if b := m.pages(off, n); len(b) > 0 {
		_ = unix.Madvise(b, unix.MADV_PAGEOUT) // for mapped pages; MADV_DONTNEED would discard the copy that Hold has made
		_ = evict(m.f, off, n)
	}
}
