// SPDX-License-Identifier: Apache-2.0

// segment.go: one file of the commit log. It is memory-mapped for readers, which pin it, and its disk blocks are
// preallocated in steps ahead of the writes. Java: DefaultMappedFile.

package store

import (
	"errors"
	"fmt"
	"path"
	"sync"
	"sync/atomic"

	"rocketd/internal/base/invariant"
	"rocketd/internal/base/vfs"
)

type segment struct {
	base   int64
	size   int64
	name   string
	frame  framing
	file   vfs.File
	m      vfs.Mapping
	mapped []byte // the memory-mapped file; read it through the data method

	allocated int64        // under the append lock: length of the prefix that has disk blocks
	dirSynced atomic.Bool  // the directory entry is durable
	id        vfs.FileID   // device and inode at open, to detect that the file was replaced; zeros if unknown
	deleting  atomic.Bool  // retention is deleting the file
	refs      atomic.Int64 // reference count: 1 for the commit log plus 1 per reader; 0 once unmapped
	held      atomic.Bool  // after a failed fsync, the mapping may hold data that the file has lost

	boundaries knownBoundaries
}

// segmentFile wraps a segment's file. After a failed fsync it reads from the mapping.
type segmentFile struct {
	vfs.File
	s *segment

	syncing sync.Mutex
	failure error // the first fsync error
}

// Sync keeps returning the first fsync error. The kernel reports an error to only one call, but the flusher and an
// append may both be waiting for the result.
func (f *segmentFile) Sync() error {
	f.syncing.Lock()
	defer f.syncing.Unlock()
	if f.failure == nil {
		f.failure = f.File.Sync()
	}
	return f.failure
}

func (f *segmentFile) ReadAt(p []byte, off int64) (n int, err error) {
	if !f.s.held.Load() {
		return f.File.ReadAt(p, off)
	}
	err = vfs.Guard(func() error {
		n = copy(p, f.s.data()[off:])
		return nil
	})
	return n, err
}

// hold copies a range into private memory, so that it stays readable whatever happens to the file.
func (s *segment) hold(pos, n int64) error {
	if err := s.m.Hold(pos, n); err != nil {
		return err
	}
	s.held.Store(true)
	return nil
}

func segmentName(base int64) string { return fmt.Sprintf("%020d", base) }

// createSegment creates a sparse file of full size.
func createSegment(fsys vfs.FS, dir string, base, size int64) (*segment, error) {
	name := path.Join(dir, segmentName(base))
	f, err := fsys.Open(name, vfs.Create)
	if errors.Is(err, errGone) {
		if file, err := fsys.Stat(name); err == nil && file.Size == 0 {
			_ = fsys.Remove(name) // another store was mounted here, and would take this empty file for a lost segment
		}
	}
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(size); err != nil {
		_ = f.Close() // report the first error
		return nil, err
	}
	s, err := mapSegment(fsys, f, name, base, size)
	if err != nil {
		_ = fsys.Remove(name) // a leftover file would later be mistaken for a segment of another store
	}
	return s, err
}

// openSegment opens an existing file, whose size has been checked.
func openSegment(fsys vfs.FS, name string, base, size int64, readOnly bool) (*segment, error) {
	flag := vfs.ReadWrite
	if readOnly {
		flag = vfs.ReadOnly
	}
	f, err := fsys.Open(name, flag)
	if err != nil {
		return nil, err
	}
	s, err := mapSegment(fsys, f, name, base, size)
	if err != nil {
		return nil, err
	}
	s.dirSynced.Store(true)
	return s, nil
}

func mapSegment(fsys vfs.FS, f vfs.File, name string, base, size int64) (*segment, error) {
	m, err := f.Map(size, false)
	if err != nil {
		_ = f.Close() // report the first error
		return nil, err
	}
	s := &segment{base: base, size: size, name: name, m: m, mapped: m.Bytes()}
	s.file = &segmentFile{File: f, s: s}
	if info, err := fsys.Stat(name); err == nil {
		s.id = info.ID
	}
	s.refs.Store(1)
	return s, nil
}

// data returns the mapped bytes. Read them only below the published end and inside vfs.Guard; builds with invariant
// checks enforce the latter.
func (s *segment) data() []byte {
	if invariant.On {
		invariant.Check(vfs.Guarded(), "%s is read outside vfs.Guard", s.name)
	}
	return s.mapped
}

// reserve allocates disk blocks for [0, end), so that a full disk causes an error here instead of a fault during a
// write.
func (s *segment) reserve(end, step int64) error {
	for s.allocated < end {
		n := min(step-s.allocated%step, s.size-s.allocated)
		if err := s.file.Allocate(s.allocated, n); err != nil {
			return err
		}
		s.allocated += n
	}
	return nil
}

// pin keeps the segment mapped until unpin. It returns false if the segment is already unmapped.
func (s *segment) pin() bool {
	for {
		n := s.refs.Load()
		if n == 0 {
			return false
		}
		if s.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (s *segment) unpin() {
	if s.refs.Add(-1) == 0 {
		_ = s.m.Close() // nothing can be done about a failed unmap
		_ = s.file.Close()
	}
}
