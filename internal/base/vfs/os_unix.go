// SPDX-License-Identifier: Apache-2.0

//go:build unix

// os_unix.go: the system calls behind OS that every Unix has: disk usage, locks and mappings.

package vfs

import (
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func openFile(name string, mode int, perm os.FileMode) (*os.File, error) {
	return os.OpenFile(name, mode, perm)
}

func idOf(fi os.FileInfo) FileID {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return FileID{}
	}
	return FileID{uint64(st.Dev), st.Ino} //nolint:unconvert // its type differs between systems
}

func (osFS) Usage(dir string) (Usage, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return Usage{}, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	block := int64(st.Bsize) //nolint:unconvert // its type differs between systems
	// Blocks reserved for root count as neither used nor free, as in df and Java.
	used := int64(st.Blocks) - int64(st.Bfree)
	return Usage{Total: (used + int64(st.Bavail)) * block, Free: int64(st.Bavail) * block, Inodes: int64(st.Files), FreeInodes: int64(st.Ffree)}, nil
}

// lockFirstByte returns ErrLocked without waiting if another process holds the lock.
func lockFirstByte(f *os.File) error {
	l := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: 0, Len: 1}
	err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &l)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return ErrLocked
	}
	return err
}

func mapFile(f *os.File, size int64, writable bool) ([]byte, error) {
	prot := unix.PROT_READ
	if writable {
		prot |= unix.PROT_WRITE
	}
	return unix.Mmap(int(f.Fd()), 0, int(size), prot, unix.MAP_SHARED)
}

func unmapFile(b []byte) error { return unix.Munmap(b) }
