// SPDX-License-Identifier: Apache-2.0

// os.go: the portable part of OS, the real file system.

package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// OS is the operating system's file system.
var OS FS = osFS{}

type osFS struct{}

func (osFS) Open(name string, flag Flag) (File, error) {
	mode, perm := os.O_RDWR, os.FileMode(0o644)
	switch flag {
	case ReadOnly:
		mode = os.O_RDONLY
	case Create:
		mode |= os.O_CREATE
	case Truncate:
		mode |= os.O_CREATE | os.O_TRUNC
	case Private:
		mode, perm = mode|os.O_CREATE|os.O_TRUNC, 0o600
	}
	f, err := openFile(name, mode, perm)
	if err != nil {
		return nil, err
	}
	return &osFile{f: f}, nil
}

func (osFS) Remove(name string) error     { return os.Remove(name) }
func (osFS) Rename(from, to string) error { return os.Rename(from, to) }

func (osFS) CopyMode(from, to string) error {
	fi, err := os.Stat(from)
	if err != nil {
		return err
	}
	return os.Chmod(to, fi.Mode().Perm())
}

func (osFS) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o755) }

func (osFS) List(dir string) ([]Info, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	infos := make([]Info, 0, len(entries))
	for _, e := range entries {
		fi, err := e.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue // the file was removed after the directory was read
		}
		if err != nil {
			return nil, err
		}
		infos = append(infos, infoOf(fi))
	}
	return infos, nil
}

func (osFS) Stat(name string) (Info, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return Info{}, err
	}
	return infoOf(fi), nil
}

func infoOf(fi os.FileInfo) Info {
	return Info{Name: fi.Name(), Size: fi.Size(), Dir: fi.IsDir(), ModTimeMs: fi.ModTime().UnixMilli(), ID: idOf(fi)}
}

func (osFS) SyncDir(dir string) error { return syncDir(OS, dir) }

// locks holds the files that this process has locked. POSIX record locks do not exclude their own process, so a second
// Lock within the process must be rejected explicitly.
var locks = struct {
	sync.Mutex
	held map[string]bool
}{held: map[string]bool{}}

type osLock struct {
	f    *os.File
	name string
}

// Lock locks byte 0 like Java's FileChannel.tryLock(0, 1, false), on Unix with a POSIX record lock, and writes "lock"
// to the file as Java does. Nothing else in the process may open the file: closing any of its descriptors would release
// the lock.
func (osFS) Lock(name string) (io.Closer, error) {
	abs, err := filepath.Abs(name)
	if err != nil {
		return nil, err
	}
	locks.Lock()
	defer locks.Unlock()
	if locks.held[abs] {
		return nil, fmt.Errorf("%s: %w", name, ErrLocked)
	}
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := lockFirstByte(f); err != nil {
		_ = f.Close() // ignore a Close error and return the lock error
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if _, err := f.WriteAt([]byte("lock"), 0); err != nil {
		_ = f.Close() // ignore a Close error and return the write error
		return nil, err
	}
	locks.held[abs] = true
	return &osLock{f: f, name: abs}, nil
}

func (l *osLock) Close() error {
	locks.Lock()
	defer locks.Unlock()
	delete(locks.held, l.name)
	return l.f.Close()
}

type osFile struct{ f *os.File }

// ReadAt returns zeros, on every file system, for a page that was evicted after its writeback failed.
func (f *osFile) ReadAt(p []byte, off int64) (int, error) {
	for done := 0; ; {
		n, err := f.f.ReadAt(p[done:], off+int64(done))
		done += n
		if !errors.Is(err, syscall.EIO) {
			return done, err
		}
		if n = readLost(f.f, p[done:], off+int64(done)); n == 0 {
			return done, err
		}
		done += n
	}
}

func (f *osFile) WriteAt(p []byte, off int64) (int, error) { return f.f.WriteAt(p, off) }
func (f *osFile) Truncate(size int64) error                { return f.f.Truncate(size) }
func (f *osFile) Close() error                             { return f.f.Close() }
func (f *osFile) Sync() error                              { return dataSync(f.f) }
func (f *osFile) Allocate(off, n int64) error              { return allocate(f.f, off, n) }
func (f *osFile) Zero(off, n int64) error                  { return zero(f.f, off, n) }

func (f *osFile) Size() (int64, error) {
	fi, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

// writeZeros is the portable fallback for Zero. With keep it serves Allocate, and rewrites the existing bytes instead.
func writeZeros(f *os.File, off, n int64, keep bool) error {
	buf := make([]byte, 64<<10)
	for n > 0 {
		p := buf[:min(n, int64(len(buf)))]
		_, err := f.ReadAt(p, off)
		switch {
		case keep && err == nil:
			_, err = f.WriteAt(p, off)
		case !keep && (err != nil || bytes.Count(p, []byte{0}) < len(p)): // writing to a hole would need disk space
			clear(p)
			_, err = f.WriteAt(p, off)
		}
		if err != nil {
			return err
		}
		off, n = off+int64(len(p)), n-int64(len(p))
	}
	return nil
}

type osMapping struct {
	f        *os.File
	b        []byte
	writable bool
}

func (f *osFile) Map(size int64, writable bool) (Mapping, error) {
	if size == 0 {
		return &osMapping{}, nil
	}
	b, err := mapFile(f.f, size, writable)
	if err != nil {
		return nil, &os.PathError{Op: "mmap", Path: f.f.Name(), Err: err}
	}
	mappings.add(b, f.f.Name())
	return &osMapping{f: f.f, b: b, writable: writable}, nil
}

func (m *osMapping) Bytes() []byte { return m.b }

func (m *osMapping) Store(off int64, b []byte) error {
	if !m.writable {
		panic("vfs: store through a read-only mapping")
	}
	return Guard(func() error {
		copy(m.b[off:off+int64(len(b))], b)
		return nil
	})
}

func (m *osMapping) Load(off, n int64) { load(m.pages(off, n)) }

// pages returns the mapped part of [off, off+n), extended to the start of its first page.
func (m *osMapping) pages(off, n int64) []byte {
	from := off - off%int64(pageBytes)
	if to := min(off+n, int64(len(m.b))); from >= 0 && from < to {
		return m.b[from:to]
	}
	return nil
}

// AwaitWritable blocks while the file system of m is frozen for a snapshot. Call it before writing through the mapping: a
// goroutine that waits in a page fault cannot be preempted, so the next garbage collection would stop the whole process.
func AwaitWritable(m Mapping) {
	if m, ok := m.(*osMapping); ok {
		awaitWritable(m.f)
	}
}

// PrepareSync makes the next fsync cheaper for a file with many pages changed through the writable mapping m. The kernel
// would write-protect them one by one, and interrupt the process's other CPUs for each. PrepareSync unmaps them all at
// once; the next access maps them again.
//
// It must not run concurrently with Store or Close, or after Hold, whose private copy it would discard. The mapped range
// must have been allocated with File.Allocate. Many kernels lose changes to huge pages otherwise: those of a concurrent
// Store, and on tmpfs all changes to a page that was first read (Linux commit fe6cf984939d).
func PrepareSync(m Mapping) {
	if m, ok := m.(*osMapping); ok && m.writable && m.b != nil {
		dropPages(m.b)
	}
}

// Hold copies a range of the mapping into private memory. It rounds the range to whole chunks (renewBytes), because
// Renew cannot evict a chunk from the page cache while any of its pages is mapped.
func (m *osMapping) Hold(off, n int64) error {
	from, to := off/renewBytes*renewBytes, min((off+n+renewBytes-1)/renewBytes*renewBytes, int64(len(m.b)))
	if from >= to {
		return nil
	}
	return hold(m.b[from:to])
}

func (m *osMapping) Close() error {
	if m.b == nil {
		return nil
	}
	b := m.b
	m.b = nil
	mappings.remove(b)
	return unmapFile(b)
}
