// SPDX-License-Identifier: Apache-2.0

// Package vfs is the file system abstraction of the message store and the metadata tables. OS is the real file system,
// Mem is an in-memory one that simulates crashes, and Log records the operations of another FS. Every write, including
// stores through a mapping, is a call in this package, so that Mem and Log see all of them.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"syscall"
)

// Flag selects the mode of Open.
type Flag int

const (
	ReadOnly  Flag = iota // read only; the file must exist
	ReadWrite             // read and write; the file must exist
	Create                // read and write, created if missing
	Truncate              // read and write, created if missing, truncated
	Private               // like Truncate, but a new file gets mode 0600
)

// ErrLocked is returned by Lock if another process holds the lock.
var ErrLocked = errors.New("locked by another process")

// Info describes a file or directory. ModTimeMs is in Unix milliseconds.
type Info struct {
	Name      string
	Size      int64
	Dir       bool
	ModTimeMs int64
	ID        FileID
}

// FileID distinguishes a file from its copies, until the next reboot.
type FileID struct{ Device, Inode uint64 }

// Usage is the total and free space of a partition, in bytes.
type Usage struct {
	Total, Free int64
	// Inodes and FreeInodes count files and directories. Both are 0 if the file system has no such limit.
	Inodes, FreeInodes int64
}

// UsedRatio returns the used fraction of the partition, from 0 to 1.
func (u Usage) UsedRatio() float64 {
	if u.Total <= 0 {
		return 0
	}
	return float64(u.Total-u.Free) / float64(u.Total)
}

// FS is a file system. Paths use '/'. With errors.Is, a missing file matches fs.ErrNotExist and a full disk
// syscall.ENOSPC.
type FS interface {
	Open(name string, flag Flag) (File, error)
	// WriteFileAt is a cheaper equivalent of Open with ReadWrite, WriteAt and Close.
	WriteFileAt(name string, p []byte, off int64) error
	Remove(name string) error
	Rename(from, to string) error
	// CopyMode gives the second file the permission bits of the first.
	CopyMode(from, to string) error
	List(dir string) ([]Info, error) // sorted by name; a missing directory is an error
	OpenDir(dir string) (Dir, error)
	Stat(name string) (Info, error)
	MkdirAll(dir string) error
	// SyncDir fsyncs dir, if the file system supports that, which makes creations, removals and renames in it durable.
	SyncDir(dir string) error
	// OpenVolume opens the file system that contains dir. It returns errors.ErrUnsupported if syncfs would not report
	// every failed write.
	OpenVolume(dir string) (Volume, error)
	// Lock takes an exclusive lock on byte 0 of a file, which it creates if necessary. If the lock is held, it returns
	// ErrLocked without waiting.
	Lock(name string) (io.Closer, error)
	Usage(dir string) (Usage, error)
}

// File is an open file. ReadAt and WriteAt may be called from several
// goroutines at once.
type File interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	Truncate(size int64) error
	// Allocate preallocates disk blocks for [off, off+n) without changing the contents, and fails on a full disk. The
	// range must lie within the file.
	Allocate(off, n int64) error
	// Zero makes [off, off+n) read as zeros, and may free its blocks.
	Zero(off, n int64) error
	Sync() error
	// Renew rewrites the contents of [off, off+n), so that the next Sync makes them durable. After a failed fsync, in
	// any process, the page cache may hold bytes that the disk lacks and that no later fsync writes. During the call
	// the file must not be written, the range must not be mapped except with Mapping.Hold, and the data before off must
	// be durable. spare is the path of a temporary backup file. If the process is killed during the call, the next
	// process must restore that backup with PutBack; if spare is empty, the bytes may be lost.
	Renew(off, n int64, spare string) error
	// Map maps the first size bytes; the file must be at least that large. Store requires a writable mapping.
	Map(size int64, writable bool) (Mapping, error)
	Close() error
}

// Volume is a whole file system, which can be flushed with a single syncfs.
type Volume interface {
	// Sync makes all files of the file system durable, including sizes and names. An error may concern another
	// program's file, and may have occurred at any time since OpenVolume.
	Sync() error
	Close() error
}

// Mapping is a mapped file. It stays valid when the File is closed.
type Mapping interface {
	// Bytes returns the mapped contents, which must not be modified directly.
	Bytes() []byte
	// Store copies b into the mapping at off, and returns a memory fault as an error. The range must be allocated: on a
	// full disk, a store to a hole faults and may write only a part of b.
	Store(off int64, b []byte) error
	// Load pages in [off, off+n), if the system supports that. It waits for the disk in a system call, whereas a page
	// fault would block a Go scheduler thread until the disk responds.
	Load(off, n int64)
	// Hold copies [off, off+n) of the mapping into private memory until Close. Otherwise a page that a failed fsync did
	// not write may be evicted and revert to the disk's contents. Later writes to the file may not be visible in the
	// range.
	Hold(off, n int64) error
	Close() error
}

// PageCache controls which parts of a mapped file are in memory. The mappings of OS implement it on Linux.
type PageCache interface {
	// Cached reports whether [off, off+n) can be read without waiting for the disk.
	Cached(off, n int64) bool
	// StartRead starts to read the missing pages of the range, without readahead. Mapping.Load waits for them. The kernel
	// may ignore what exceeds one disk request.
	StartRead(off, n int64)
	// Evict drops the clean pages of the range.
	Evict(off, n int64)
}

// RangeSyncer fsyncs a part of a mapped file. The mappings of Mem implement it, and those of OS on Linux.
type RangeSyncer interface {
	// SyncRange is File.Sync for [off, off+n), which may extend beyond the mapping. An error may concern any part of the
	// file, and File.Sync does not report it again.
	SyncRange(off, n int64) error
}

// ReadFile returns the contents of a file.
func ReadFile(fsys FS, name string) ([]byte, error) {
	f, err := fsys.Open(name, ReadOnly)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // a Close error does not matter for a read-only file
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b, nil
}

// writeFileAt implements WriteFileAt with separate calls.
func writeFileAt(fsys FS, name string, p []byte, off int64) error {
	f, err := fsys.Open(name, ReadWrite)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(p, off)
	return errors.Join(err, f.Close())
}

// WriteFile overwrites a file in place and fsyncs it.
func WriteFile(fsys FS, name string, b []byte) error { return writeFile(fsys, name, "", b) }

// writeFile overwrites and fsyncs a file. If like names a file, its permissions are copied before any data is written.
func writeFile(fsys FS, name, like string, b []byte) error {
	f, err := fsys.Open(name, Truncate)
	if err != nil {
		return err
	}
	if like != "" {
		if err := fsys.CopyMode(like, name); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// WriteFileAtomic replaces a file atomically: it writes and fsyncs a temporary file, then renames it. A crash leaves
// either the old or the new contents.
func WriteFileAtomic(fsys FS, name string, b []byte) error { return WriteFileLike(fsys, name, "", b) }

// WriteFileLike replaces a file atomically, as WriteFileAtomic does. If like names a file, which may be the one being
// replaced, the new file gets its permissions.
func WriteFileLike(fsys FS, name, like string, b []byte) error {
	tmp := name + ".tmp"
	if err := writeFile(fsys, tmp, like, b); err != nil {
		_ = fsys.Remove(tmp)
		return err
	}
	err := fsys.Rename(tmp, name)
	if errors.Is(err, syscall.EBUSY) { // a file that is bind-mounted into a container cannot be replaced by a rename
		err = errors.Join(WriteFile(fsys, name, b), fsys.Remove(tmp))
	}
	if err != nil {
		return err
	}
	return fsys.SyncDir(path.Dir(name))
}

// Edit replaces the contents of an existing file with the result of edit, and keeps the old contents as name.bak. Both
// files get the old permissions.
func Edit(fsys FS, name string, edit func(old []byte) []byte) error {
	old, err := ReadFile(fsys, name)
	if err != nil {
		return err
	}
	if err := WriteFileLike(fsys, name+".bak", name, old); err != nil {
		return err
	}
	return WriteFileLike(fsys, name, name, edit(old))
}

// MkdirAllSync durably creates directories and their missing parents, with one fsync per modified parent.
func MkdirAllSync(fsys FS, dirs ...string) error {
	var changed []string // parent directories to fsync, deepest first
	for _, dir := range dirs {
		for d := path.Clean(dir); ; d = path.Dir(d) {
			if ok, err := Exists(fsys, d); err != nil {
				return err
			} else if ok {
				break
			}
			if parent := path.Dir(d); !slices.Contains(changed, parent) {
				changed = append(changed, parent)
			}
		}
		if err := fsys.MkdirAll(dir); err != nil {
			return err
		}
	}
	for _, dir := range slices.Backward(changed) {
		if err := fsys.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// Exists reports whether a file or directory exists.
func Exists(fsys FS, name string) (bool, error) {
	_, err := fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// RemoveAll removes a file, or a directory with its contents. A missing path is not an error.
func RemoveAll(fsys FS, name string) error {
	info, err := fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Dir {
		entries, err := fsys.List(name)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := RemoveAll(fsys, path.Join(name, e.Name)); err != nil {
				return err
			}
		}
	}
	return fsys.Remove(name)
}
