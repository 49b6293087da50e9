// SPDX-License-Identifier: Apache-2.0

// memfile.go: the File and Mapping implementations of Mem.

package vfs

import (
	"fmt"
	"io"
	"io/fs"
	"syscall"
)

type memFile struct {
	m        *Mem
	n        *memNode
	name     string
	writable bool
}

func (f *memFile) fail(op string, err error) error {
	return &fs.PathError{Op: op, Path: f.name, Err: err}
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.m.inject(Op{Kind: "read", Name: f.name, Off: off, N: int64(len(p))}); err != nil {
		return 0, err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if off >= f.n.size {
		return 0, io.EOF
	}
	data := &f.n.data
	if len(f.n.evicted) > 0 {
		data = f.n.contents()
	}
	n := int(min(int64(len(p)), f.n.size-off))
	data.read(p[:n], off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt writes only a part of p if a fault is injected; a Cut error sets how many bytes.
func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	fault := f.m.inject(Op{Kind: "write", Name: f.name, Off: off, N: int64(len(p)), Data: p})
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if !f.writable {
		return 0, f.fail("write", syscall.EBADF)
	}
	p = written(p, fault)
	if err := f.m.allocate(f.n, off, int64(len(p))); err != nil {
		return 0, f.fail("write", err)
	}
	if end := off + int64(len(p)); end > f.n.size {
		f.m.resize(f.n, end)
	}
	f.n.write(off, p)
	return len(p), fault
}

// write modifies the file, and saves the old contents of each page so that a simulated crash can restore them.
func (n *memNode) write(off int64, p []byte) {
	for page := off / memPage; page*memPage < off+int64(len(p)); page++ {
		n.saveUndo(page)
	}
	if len(n.evicted) > 0 {
		n.writeEvicted(off, p)
	}
	n.data.write(p, off)
}

func (n *memNode) saveUndo(page int64) {
	if _, ok := n.undo[page]; !ok {
		if old, gone := n.evicted[page]; gone {
			n.undo[page] = old
			return
		}
		n.undo[page] = n.data.copyOf(page*memPage, memPage)
	}
}

// allocate allocates blocks for a range, or fails if the capacity is exhausted.
func (m *Mem) allocate(n *memNode, off, length int64) error {
	if length == 0 {
		return nil
	}
	for page := off / memPage; page*memPage < off+length; page++ {
		if n.allocated[page] {
			continue
		}
		if m.capacity > 0 && m.used+memPage > m.capacity {
			return syscall.ENOSPC
		}
		n.allocated[page] = true
		m.used += memPage
	}
	return nil
}

// resize grows or truncates a file. It panics if a mapped file outgrows its buffer.
func (m *Mem) resize(n *memNode, size int64) {
	if size < n.size {
		for page := size / memPage; page*memPage < n.size; page++ {
			n.saveUndo(page)
			if page*memPage >= size && n.allocated[page] {
				delete(n.allocated, page)
				m.used -= memPage
				n.redirty(page)
			}
		}
		n.data.zero(size, n.size)
	}
	if size > n.data.length {
		if n.mapped > 0 {
			panic("vfs: a mapped file grows")
		}
		n.data.grow(size)
	}
	n.size = size
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return f.n.size, nil
}

func (f *memFile) Truncate(size int64) error {
	if err := f.m.inject(Op{Kind: "truncate", Name: f.name, N: size}); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if !f.writable {
		return f.fail("truncate", syscall.EBADF)
	}
	f.m.resize(f.n, size)
	return nil
}

func (f *memFile) Allocate(off, n int64) error {
	if err := f.m.inject(Op{Kind: "allocate", Name: f.name, Off: off, N: n}); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if off+n > f.n.size {
		return f.fail("allocate", fmt.Errorf("range ends at %d, file at %d", off+n, f.n.size))
	}
	if err := f.m.allocate(f.n, off, n); err != nil {
		return f.fail("allocate", err)
	}
	return nil
}

func (f *memFile) Zero(off, n int64) error {
	if err := f.m.inject(Op{Kind: "zero", Name: f.name, Off: off, N: n}); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	end := min(off+n, f.n.size)
	for page := off / memPage; page*memPage < end; page++ {
		f.n.saveUndo(page)
		if page*memPage >= off && (page+1)*memPage <= end && f.n.allocated[page] {
			delete(f.n.allocated, page)
			f.m.used -= memPage
			f.n.redirty(page)
		}
	}
	if off < end {
		f.n.data.zero(off, end)
	}
	return nil
}

// Sync behaves like Linux when a fault is injected: the pages are marked clean, and no later Sync writes them.
func (f *memFile) Sync() error {
	fault := f.m.inject(Op{Kind: "sync", Name: f.name})
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.n.sync(fault == nil)
	return fault
}

// redirty makes the next Sync write a page that an earlier Sync failed to write.
func (n *memNode) redirty(page int64) {
	delete(n.evicted, page)
	if old, lost := n.lost[page]; lost {
		n.undo[page] = old
		delete(n.lost, page)
	}
}

// sync marks all pages clean. If written is false, the fsync failed, and the dirty pages are recorded as lost.
func (n *memNode) sync(written bool) {
	if written {
		clear(n.undo)
		n.synced = n.size
		return
	}
	if n.lost == nil {
		n.lost = map[int64][]byte{}
	}
	for page, old := range n.undo {
		if _, ok := n.lost[page]; !ok {
			n.lost[page] = old
		}
	}
	n.undo = map[int64][]byte{}
}

func (f *memFile) Close() error { return nil }

func (f *memFile) Map(size int64, writable bool) (Mapping, error) {
	if err := f.m.inject(Op{Kind: "map", Name: f.name, N: size}); err != nil {
		return nil, err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if size > f.n.size {
		return nil, f.fail("map", fmt.Errorf("%d bytes requested, file has %d", size, f.n.size))
	}
	f.n.mapped++
	return &memMapping{f: f, size: size, writable: writable, b: f.n.data.flatten()[:size:size]}, nil
}

type memMapping struct {
	f        *memFile
	b        []byte
	size     int64
	writable bool
	closed   bool
}

func (m *memMapping) Bytes() []byte { return m.b }

// Store writes through the mapping. It panics on an unallocated page, where a real disk may raise SIGBUS. If a fault is
// injected, nothing is written.
func (m *memMapping) Store(off int64, b []byte) error {
	fault := m.f.m.inject(Op{Kind: "store", Name: m.f.name, Off: off, N: int64(len(b))})
	if fault != nil {
		return fault
	}
	m.f.m.mu.Lock()
	defer m.f.m.mu.Unlock()
	if !m.writable || m.closed || off+int64(len(b)) > m.size {
		panic("vfs: store outside a writable mapping of " + m.f.name)
	}
	for page := off / memPage; page*memPage < off+int64(len(b)); page++ {
		if !m.f.n.allocated[page] {
			panic(fmt.Sprintf("vfs: store over a hole at byte %d of %s", off, m.f.name))
		}
	}
	m.f.n.write(off, b)
	return nil
}

// SyncRange loses all dirty pages of the file if a fault is injected, as Sync does.
func (m *memMapping) SyncRange(off, n int64) error {
	f := m.f
	fault := f.m.inject(Op{Kind: "sync", Name: f.name, Off: off, N: n})
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if fault != nil {
		f.n.sync(false)
		return fault
	}
	for page := off / memPage; page*memPage < off+n; page++ {
		delete(f.n.undo, page)
	}
	f.n.synced = f.n.size
	return nil
}

func (m *memMapping) Load(int64, int64) {}

func (m *memMapping) Hold(off, n int64) error {
	m.f.m.mu.Lock()
	defer m.f.m.mu.Unlock()
	if m.f.n.pinned == nil {
		m.f.n.pinned = map[int64]bool{}
	}
	for page := off / memPage; page*memPage < min(off+n, m.size); page++ {
		m.f.n.pinned[page] = true
	}
	return nil
}

func (m *memMapping) Close() error {
	m.f.m.mu.Lock()
	defer m.f.m.mu.Unlock()
	if !m.closed {
		m.closed = true
		m.f.n.mapped--
	}
	if m.f.n.mapped == 0 {
		if len(m.f.n.evicted) > 0 {
			m.f.n.data = *m.f.n.contents()
		}
		m.f.n.pinned, m.f.n.evicted = nil, nil
	}
	return nil
}
