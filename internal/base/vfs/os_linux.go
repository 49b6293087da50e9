// SPDX-License-Identifier: Apache-2.0

// os_linux.go: the Linux system calls behind OS: fallocate, hole punching, fdatasync, page-in, eviction and SEEK_DATA.

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

func unsupported(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EINVAL)
}

// onDescriptor runs a system call on a file that another goroutine may close concurrently. In that case it returns
// fs.ErrClosed, and never uses a descriptor number that was reused for another file.
func onDescriptor(f *os.File, op string, call func(fd int) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	err = conn.Control(func(fd uintptr) {
		for {
			if result = call(int(fd)); !errors.Is(result, unix.EINTR) {
				return
			}
		}
	})
	if err != nil {
		return &os.PathError{Op: op, Path: f.Name(), Err: fs.ErrClosed}
	}
	if result != nil {
		return &os.PathError{Op: op, Path: f.Name(), Err: result}
	}
	return nil
}

func allocate(f *os.File, off, n int64) error {
	err := onDescriptor(f, "fallocate", func(fd int) error {
		err := unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, off, n)
		if Full(err) && hasBlocks(fd, off, n) {
			return nil // XFS checks free space and quota even if the blocks are already allocated
		}
		return err
	})
	if unsupported(err) {
		return writeZeros(f, off, n, true)
	}
	return err
}

// readLost calls readLostPage (a read of a page that failed with EIO) on a file that may be closed concurrently.
func readLost(f *os.File, p []byte, off int64) (n int) {
	_ = onDescriptor(f, "fiemap", func(fd int) error { // a closed file yields 0 bytes
		n = readLostPage(fd, p, off)
		return nil
	})
	return n
}

func zero(f *os.File, off, n int64) error {
	punch := func(fd int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	}
	err := onDescriptor(f, "fallocate", punch)
	if errors.Is(err, unix.EIO) || errors.Is(err, unix.ENOSPC) {
		err = onDescriptor(f, "fallocate", punch) // retry: btrfs reports an earlier write error once on this call
	}
	if unsupported(err) {
		return writeZeros(f, off, n, false)
	}
	return err
}

// load pages in mapped bytes; b must be page-aligned. The pages are usually resident, and checking that with mincore is
// cheaper than populating them. Before Linux 5.14 load has no effect.
func load(b []byte) {
	for chunk := range slices.Chunk(b, mincorePages*pageBytes) {
		if !resident(chunk, false) {
			_ = unix.Madvise(chunk, unix.MADV_POPULATE_READ) // an unreadable page faults later, when it is accessed
		}
	}
}

// dropPages removes the pages of a shared file mapping from the process's page table. They stay in the page cache.
func dropPages(b []byte) {
	_ = unix.Madvise(b, unix.MADV_DONTNEED) // it fails for locked memory, and is only an optimization
}

// awaitWritable writes zero bytes, which waits for a frozen file system like any other write.
func awaitWritable(f *os.File) {
	_ = onDescriptor(f, "pwrite", func(fd int) error { // the real write reports any error
		_, err := unix.Pwrite(fd, nil, 0)
		return err
	})
}

// dataSync calls fdatasync, which skips access and modification times but writes a changed size.
func dataSync(f *os.File) error {
	return onDescriptor(f, "fdatasync", unix.Fdatasync)
}

// hold replaces mapped pages with private in-memory copies, so that they survive eviction from the page cache. It skips
// unreadable pages, which may become readable later. (XFS fails all reads after a journal write has failed.)
func hold(b []byte) error {
	load(b) // page in first: a page fault would block a Go scheduler thread, and so the garbage collector
	for len(b) > 0 {
		n := readablePrefix(b)
		if n > 0 {
			if err := replace(b[:n]); err != nil {
				return err
			}
		}
		b = b[min(n+pageBytes, len(b)):]
	}
	return nil
}

// readablePrefix returns the number of mapped bytes before the first unreadable page.
func readablePrefix(b []byte) (n int) {
	_ = Guard(func() error {
		for ; n < len(b); n += pageBytes {
			Touch(b[n : n+1])
		}
		return nil
	})
	return min(n, len(b))
}

// replace atomically replaces mapped pages with an anonymous copy, so that readers always see the same bytes.
func replace(b []byte) error {
	size := uintptr(len(b))
	private, err := unix.MmapPtr(-1, 0, nil, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	copied := unsafe.Slice((*byte)(private), len(b))
	if err = Guard(func() error { copy(copied, b); return nil }); err == nil {
		err = os.NewSyscallError("mprotect", unix.Mprotect(copied, unix.PROT_READ))
	}
	if err == nil {
		_, err = unix.MremapPtr(private, size, unsafe.Pointer(unsafe.SliceData(b)), size, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED)
		err = os.NewSyscallError("mremap", err)
	}
	if err != nil {
		_ = unix.MunmapPtr(private, size) // ignore this error in favor of the earlier one
	}
	return err
}

// hasData returns false if the file is known to be all zeros from off on: it has no blocks and no cached pages there.
func hasData(fd int, off, size int64) bool {
	if off >= size {
		return false
	}
	_, err := unix.Seek(fd, off, unix.SEEK_DATA)
	if !errors.Is(err, unix.ENXIO) {
		return true
	}
	_, cached := cachedIn(fd, off, size)
	return cached
}

// nextData finds the next range below end that is not a hole.
func nextData(f *os.File, off, end int64) (r fileRange, more bool) {
	err := onDescriptor(f, "seek", func(fd int) (err error) {
		if r.from, err = unix.Seek(fd, off, unix.SEEK_DATA); err == nil {
			r.to, err = unix.Seek(fd, r.from, unix.SEEK_HOLE)
		}
		if err != nil && !errors.Is(err, unix.ENXIO) { // the file system does not support SEEK_DATA
			r = fileRange{from: off, to: end}
			return nil
		}
		if err != nil {
			r = fileRange{from: end, to: end}
		}
		if cached, more := cachedIn(fd, off, min(r.from, end)); more {
			r = cached
		}
		return nil
	})
	if err != nil {
		r = fileRange{from: off, to: end}
	}
	r.to = min(r.to, end)
	return r, r.from < r.to
}

// writesInPlace returns false if overwriting an allocated block may fail for lack of space, as on btrfs.
func writesInPlace(f *os.File) (inPlace bool) {
	err := onDescriptor(f, "statfs", func(fd int) error {
		inPlace = seekDataSeesCache(fd)
		return nil
	})
	return err == nil && inPlace
}

// seekDataSeesCache reports whether SEEK_DATA also finds data that is only in the page cache.
func seekDataSeesCache(fd int) bool {
	var st unix.Statfs_t
	err := unix.Fstatfs(fd, &st)
	return err == nil && (uint32(st.Type) == unix.EXT4_SUPER_MAGIC || uint32(st.Type) == unix.XFS_SUPER_MAGIC)
}

// cachedIn finds the next cached range below end, in a region where SEEK_DATA found nothing. ext4 and XFS report all
// cached pages as data. Others, such as btrfs, omit pages that an fsync failed to write.
func cachedIn(fd int, off, end int64) (r fileRange, more bool) {
	if seekDataSeesCache(fd) {
		return r, false
	}
	page := int64(pageBytes)
	from := off / page * page
	if from >= end {
		return r, false
	}
	size := uintptr(end - from)
	b, err := unix.MmapPtr(fd, from, nil, size, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return fileRange{from: off, to: end, cacheOnly: true}, true // unknown, so assume that the whole range is cached
	}
	defer func() { _ = unix.MunmapPtr(b, size) }() // nothing can be done about a failed unmap
	resident := make([]byte, (end-from+page-1)/page)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(b), size, uintptr(unsafe.Pointer(&resident[0]))); errno != 0 {
		return fileRange{from: off, to: end, cacheOnly: true}, true
	}
	isResident := func(p byte) bool { return p&1 != 0 }
	first := slices.IndexFunc(resident, isResident)
	if first < 0 {
		return r, false
	}
	last := first + 1
	for last < len(resident) && isResident(resident[last]) {
		last++
	}
	return fileRange{from: max(off, from+int64(first)*page), to: min(end, from+int64(last)*page), cacheOnly: true}, true
}

// evict drops the clean pages of a range from the page cache.
func evict(f *os.File, off, n int64) error {
	return onDescriptor(f, "fadvise", func(fd int) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) })
}
