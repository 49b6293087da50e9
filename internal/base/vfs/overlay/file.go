// SPDX-License-Identifier: Apache-2.0

// file.go: file contents as modified pages on top of the real file, and private memory mappings that show them.

package overlay

import (
	"errors"
	"io"
	"maps"
	"os"
	"slices"

	"rocketd/internal/base/vfs"
)

const pageBytes = 4096

var errLimit = errors.New("the dry run has reached its memory limit")

// contents is a file's data: modified in-memory pages on top of the first realBytes of the real file, then zeros.
type contents struct {
	pages     map[int64][]byte // modified pages, by page number
	realBytes int64
	modified  bool
	mappings  []*mapping
}

// file implements vfs.File.
type file struct {
	fs   *FS
	node *node
	name string
	disk *os.File // the real file, opened read-only; nil if the file exists only in memory
}

// openReal opens the real file. An unmodified node takes its current size, because another process may be writing it.
func (f *file) openReal() (err error) {
	n := f.node
	if n.real == "" {
		return nil
	}
	if f.disk, err = os.Open(n.real); err != nil || n.modified {
		return err
	}
	info, err := f.disk.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	n.info.Size, n.realBytes = info.Size(), info.Size()
	return nil
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	n := int(max(min(int64(len(p)), f.node.info.Size-off), 0))
	if err := f.read(p[:n], off); err != nil {
		return 0, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) read(p []byte, off int64) error {
	clear(p)
	if n := min(int64(len(p)), f.node.realBytes-off); n > 0 {
		if _, err := f.disk.ReadAt(p[:n], off); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	for at := off; at < off+int64(len(p)); at += pageBytes - at%pageBytes {
		if page := f.node.pages[at/pageBytes]; page != nil {
			copy(p[at-off:], page[at%pageBytes:])
		}
	}
	return nil
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.write(p, off); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *file) write(p []byte, off int64) error {
	if err := f.reserve("write", off, int64(len(p))); err != nil {
		return err
	}
	return f.store(p, off)
}

// store changes the contents without taking disk space.
func (f *file) store(p []byte, off int64) error {
	n := f.node
	f.touch()
	for at := off; at < off+int64(len(p)); at += pageBytes - at%pageBytes {
		page := n.pages[at/pageBytes]
		if page == nil {
			if f.fs.written += pageBytes; f.fs.written > f.fs.opts.MaxBytes {
				f.fs.full = true
				return errLimit
			}
			page = make([]byte, pageBytes)
			if err := f.read(page, at-at%pageBytes); err != nil {
				return err
			}
			n.pages[at/pageBytes] = page
		}
		copy(page[at%pageBytes:], p[at-off:])
	}
	n.info.Size = max(n.info.Size, off+int64(len(p)))
	for _, m := range n.mappings {
		if err := m.update(p, off); err != nil {
			return err
		}
	}
	return nil
}

func (f *file) touch() {
	n := f.node
	if !n.modified {
		n.modified, n.pages = true, map[int64][]byte{}
	}
	n.info.ModTimeMs = f.fs.opts.Clock.Now().UnixMilli()
}

func (f *file) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.node.info.Size, nil
}

func (f *file) Truncate(size int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.truncate(size)
}

func (f *file) truncate(size int64) error {
	if size == 0 {
		f.fs.freeBlocks(f.node)
	}
	f.node.info.Size = size
	return f.zeroFrom(size)
}

func (f *file) Zero(off, length int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if off+length >= f.node.info.Size {
		return f.zeroFrom(off)
	}
	return f.store(make([]byte, length), off)
}

// zeroFrom zeroes everything from off on without using memory for it: that can be most of a 1 GiB commit log segment.
func (f *file) zeroFrom(off int64) error {
	n := f.node
	f.touch()
	n.realBytes = min(n.realBytes, off)
	maps.DeleteFunc(n.pages, func(number int64, _ []byte) bool { return number*pageBytes >= off })
	if page := n.pages[off/pageBytes]; page != nil {
		clear(page[off%pageBytes:])
	}
	for _, m := range n.mappings {
		if err := m.showZerosFrom(off); err != nil {
			return err
		}
	}
	return nil
}

func (f *file) Allocate(off, length int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.reserve("fallocate", off, length)
}

func (f *file) Sync() error                      { return nil }
func (f *file) Renew(_, _ int64, _ string) error { return nil }

func (f *file) Close() error {
	if f.disk == nil {
		return nil
	}
	return f.disk.Close()
}

// mapping implements vfs.Mapping with private memory, whose changes never reach the disk.
type mapping struct {
	*file    // a separate handle, because a mapping stays valid after its file is closed
	data     []byte
	writable bool // the memory protection allows writes
}

func (f *file) Map(size int64, _ bool) (vfs.Mapping, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	n := f.node
	m := &mapping{file: &file{fs: f.fs, node: n, name: f.name}}
	if size == 0 {
		return m, nil
	}
	var err error
	if m.data, err = mapPrivate(f.disk, min(size, n.realBytes), size); err != nil {
		return nil, &os.PathError{Op: "mmap", Path: n.info.Name, Err: err}
	}
	n.mappings = append(n.mappings, m)
	if n.modified {
		err = m.showZerosFrom(n.realBytes)
	}
	for number, page := range n.pages {
		err = errors.Join(err, m.update(page, number*pageBytes))
	}
	return m, err
}

// update copies p into the mapping at offset off. Bytes beyond the end of the mapping are ignored.
func (m *mapping) update(p []byte, off int64) error {
	if off >= int64(len(m.data)) {
		return nil
	}
	if !m.writable { // only on the first write, so that the OS need not reserve memory for every mapped file
		if err := makeWritable(m.data); err != nil {
			return err
		}
		m.writable = true
	}
	return vfs.Guard(func() error { copy(m.data[off:], p); return nil })
}

func (m *mapping) showZerosFrom(off int64) error {
	osPage := int64(os.Getpagesize())
	aligned := (off + osPage - 1) / osPage * osPage
	if err := m.update(make([]byte, aligned-off), off); err != nil || aligned >= int64(len(m.data)) {
		return err
	}
	return replaceWithZeros(m.data[aligned:])
}

func (m *mapping) Store(off int64, b []byte) error {
	m.fs.mu.Lock()
	defer m.fs.mu.Unlock()
	if m.disk == nil {
		if err := m.openReal(); err != nil {
			return err
		}
	}
	return m.write(b, off)
}

func (m *mapping) Bytes() []byte         { return m.data }
func (m *mapping) Load(_, _ int64)       {}
func (m *mapping) Hold(_, _ int64) error { return nil }

func (m *mapping) Close() error {
	m.fs.mu.Lock()
	defer m.fs.mu.Unlock()
	if m.data == nil {
		return nil
	}
	m.node.mappings = slices.DeleteFunc(m.node.mappings, func(other *mapping) bool { return other == m })
	data := m.data
	m.data = nil
	return errors.Join(unmap(data), m.file.Close())
}
