// SPDX-License-Identifier: Apache-2.0

// Package faultydisk simulates bad sectors on the real file system, for tests. Reading a bad page fails with EIO, and
// accessing it through a memory mapping raises SIGBUS. As on a real disk, zeroing a whole page remaps it to a good
// sector.
package faultydisk

import (
	"errors"
	"os"
	"path"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"rocketd/internal/base/vfs"
)

// Disk behaves like vfs.OS, except for pages marked with MarkBad.
type Disk struct {
	vfs.FS

	mu    sync.Mutex
	pages map[string]map[int64]bool // bad page numbers by file name
	maps  map[string][]vfs.Mapping
}

// New returns a disk without bad sectors.
func New() *Disk {
	return &Disk{FS: vfs.OS, pages: map[string]map[int64]bool{}, maps: map[string][]vfs.Mapping{}}
}

// MarkBad makes the page that contains offset off of a file unreadable.
func (d *Disk) MarkBad(name string, off int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	name = path.Clean(name)
	if d.pages[name] == nil {
		d.pages[name] = map[int64]bool{}
	}
	d.pages[name][off/pageBytes()] = true
	for _, m := range d.maps[name] {
		if b := m.Bytes(); len(b) > 0 { // an empty mapping is already closed
			poisonPage(b[off/pageBytes()*pageBytes():])
		}
	}
}

func pageBytes() int64 { return int64(os.Getpagesize()) }

// Open implements vfs.FS.
func (d *Disk) Open(name string, flag vfs.Flag) (vfs.File, error) {
	f, err := d.FS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return &file{File: f, disk: d, name: path.Clean(name)}, nil
}

// Remove implements vfs.FS. A new file with the same name has no bad pages.
func (d *Disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.pages, path.Clean(name))
	delete(d.maps, path.Clean(name))
	return d.FS.Remove(name)
}

// Rename implements vfs.FS.
func (d *Disk) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	from, to = path.Clean(from), path.Clean(to)
	d.pages[to], d.maps[to] = d.pages[from], d.maps[from]
	delete(d.pages, from)
	delete(d.maps, from)
	return d.FS.Rename(from, to)
}

type file struct {
	vfs.File
	disk *Disk
	name string
}

// bad returns the unreadable pages in a byte range.
func (f *file) bad(off, n int64) (pages []int64) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	for page := range f.disk.pages[f.name] {
		if at := page * pageBytes(); at < off+n && at+pageBytes() > off {
			pages = append(pages, page)
		}
	}
	return pages
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if len(f.bad(off, int64(len(p)))) > 0 {
		return 0, &os.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
	}
	return f.File.ReadAt(p, off)
}

func (f *file) Zero(off, n int64) error {
	for _, page := range f.bad(off, n) {
		if at := page * pageBytes(); at < off || at+pageBytes() > off+n {
			return &os.PathError{Op: "fallocate", Path: f.name, Err: syscall.EIO}
		}
		f.disk.mu.Lock()
		delete(f.disk.pages[f.name], page)
		f.disk.mu.Unlock()
	}
	return f.File.Zero(off, n)
}

func (f *file) Map(size int64, writable bool) (vfs.Mapping, error) {
	m, err := f.File.Map(size, writable)
	if err != nil {
		return nil, err
	}
	for _, page := range f.bad(0, size) {
		poisonPage(m.Bytes()[page*pageBytes():])
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.maps[f.name] = append(f.disk.maps[f.name], m)
	return m, nil
}

// poisonPage maps an empty file over the first page of b, so that any access to it raises SIGBUS.
func poisonPage(b []byte) {
	empty, err := os.CreateTemp("", "faultydisk")
	if err == nil {
		_, err = unix.MmapPtr(int(empty.Fd()), 0, unsafe.Pointer(&b[0]), uintptr(pageBytes()), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_FIXED)
		err = errors.Join(err, empty.Close(), os.Remove(empty.Name())) // the mapping outlives the file
	}
	if err != nil {
		panic(err)
	}
}
