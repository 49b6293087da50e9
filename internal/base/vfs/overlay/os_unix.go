// SPDX-License-Identifier: Apache-2.0

//go:build unix

// os_unix.go: the system calls for private mappings, write permissions, lock queries and disk space.

package overlay

import (
	"errors"
	"io"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Supported reports whether this package works on this operating system.
const Supported = true

// mapPrivate returns a read-only mapping of size bytes: the first fileBytes of f, followed by zeros.
func mapPrivate(f *os.File, fileBytes, size int64) ([]byte, error) {
	data, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil || fileBytes == 0 {
		return data, err
	}
	if _, err := unix.MmapPtr(int(f.Fd()), 0, unsafe.Pointer(&data[0]), uintptr(fileBytes), unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_FIXED); err != nil {
		return nil, errors.Join(err, unmap(data))
	}
	return data, nil
}

// replaceWithZeros maps zero pages over b, which must start at a page boundary.
func replaceWithZeros(b []byte) error {
	_, err := unix.MmapPtr(-1, 0, unsafe.Pointer(&b[0]), uintptr(len(b)), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_FIXED)
	return err
}

func makeWritable(b []byte) error { return unix.Mprotect(b, unix.PROT_READ|unix.PROT_WRITE) }
func unmap(b []byte) error        { return unix.Munmap(b) }

// Writable fails if the process may not write to a file or directory on the disk.
func Writable(name string) error { return unix.Access(name, unix.W_OK) }

// Locked reports whether another process holds the lock of vfs.FS.Lock on a file. It does not take the lock.
func Locked(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // a Close error does not matter for a read-only file
	query := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Len: 1}
	return unix.FcntlFlock(f.Fd(), unix.F_GETLK, &query) == nil && query.Type != unix.F_UNLCK
}

// HardLinked reports whether a file has more than one name.
func HardLinked(info os.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Nlink > 1
}

// freeSpace returns what this process may still use on the partition of name.
func freeSpace(name string) *partition {
	p := unlimited()
	var st unix.Statfs_t
	if unix.Statfs(name, &st) != nil {
		return p
	}
	blocks := int64(st.Bavail)
	if os.Geteuid() == 0 { // root may use the reserved blocks
		blocks = int64(st.Bfree)
	}
	if st.Blocks > 0 {
		p.pages = blocks * int64(st.Bsize) / pageBytes //nolint:unconvert // its type differs between systems
	}
	if st.Files > 0 {
		p.inodes = int64(st.Ffree)
	}
	return p
}

// dataRanges calls data for each range of f that is not a hole, and returns the number of bytes allocated to f.
func dataRanges(f *os.File, data func(from, to int64)) (allocated int64) {
	for at := int64(0); ; {
		from, dataErr := f.Seek(at, unix.SEEK_DATA)
		to, holeErr := f.Seek(from, unix.SEEK_HOLE)
		if dataErr != nil || holeErr != nil || to <= at {
			break
		}
		data(from, to)
		at = to
	}
	var st unix.Stat_t
	_ = unix.Fstat(int(f.Fd()), &st) // on an error the file counts as sparse
	return st.Blocks * 512
}
