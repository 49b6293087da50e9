// SPDX-License-Identifier: Apache-2.0

// mem.go: an in-memory file system that models durability, for crash tests. It keeps the old contents of pages written
// since the last Sync, and the order of directory changes since the last SyncDir. CrashClone picks a random state that
// a power loss could leave; Reclaim evicts pages that a failed Sync did not write.

package vfs

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

const (
	memPage   = 4096
	memSector = 512
)

// Mem is an in-memory file system. Create it with NewMem.
type Mem struct {
	mu       sync.Mutex
	dirs     map[string]bool
	files    map[string]*memNode // the files that the process sees
	durable  map[string]*memNode // the files that survive a crash
	durDirs  map[string]bool     // the directories that survive a crash
	pending  map[string][]memOp  // directory -> changes since its last SyncDir
	locked   map[string]bool
	created  uint64 // number of files created; the source of file ids
	capacity int64  // bytes that may be allocated; 0 for no limit
	used     int64
	fault    atomic.Pointer[func(op Op) error]
}

// memOp is one directory change: a name removed, a name added, or both (a rename).
type memOp struct {
	remove string
	add    string
	node   *memNode // the added file; nil if a directory is added
}

type memNode struct {
	id        uint64
	data      memData          // file contents; only the first size bytes are valid
	size      int64            // current size of the file
	synced    int64            // size at the last Sync
	undo      map[int64][]byte // page -> its contents at the last Sync
	lost      map[int64][]byte // page -> its durable contents, for pages that a failed Sync marked clean without writing
	allocated map[int64]bool   // pages for which disk space is allocated
	mapped    int
	pinned    map[int64]bool   // pages pinned in memory by Mapping.Hold
	evicted   map[int64][]byte // pinned page -> the file's contents there, if they differ from the mapping's
}

// NewMem returns an empty file system.
func NewMem() *Mem {
	return &Mem{
		dirs: map[string]bool{"/": true, ".": true}, files: map[string]*memNode{}, durable: map[string]*memNode{},
		durDirs: map[string]bool{"/": true, ".": true},
		pending: map[string][]memOp{}, locked: map[string]bool{},
	}
}

// SetCapacity limits how many bytes may be allocated; 0 removes the limit.
func (m *Mem) SetCapacity(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = bytes
}

// Used returns the number of allocated bytes.
func (m *Mem) Used() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}

func notExist(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
}

func (m *Mem) Open(name string, flag Flag) (File, error) {
	if err := m.injectOpen(name, flag); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	name = path.Clean(name)
	if m.dirs[name] {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EISDIR}
	}
	n := m.files[name]
	if n == nil {
		if flag == ReadOnly || flag == ReadWrite || !m.dirs[path.Dir(name)] {
			return nil, notExist("open", name)
		}
		m.created++
		n = &memNode{id: m.created, undo: map[int64][]byte{}, allocated: map[int64]bool{}}
		m.change(memOp{add: name, node: n})
	}
	f := &memFile{m: m, n: n, name: name, writable: flag != ReadOnly}
	if flag == Truncate || flag == Private {
		m.resize(n, 0)
	}
	return f, nil
}

// change applies a directory operation and keeps it pending until SyncDir.
func (m *Mem) change(op memOp) {
	apply(m.files, m.dirs, op)
	dir := path.Dir(op.add)
	if op.add == "" {
		dir = path.Dir(op.remove)
	}
	m.pending[dir] = append(m.pending[dir], op)
}

func apply(files map[string]*memNode, dirs map[string]bool, op memOp) {
	if op.remove != "" {
		delete(files, op.remove)
		delete(dirs, op.remove)
	}
	switch {
	case op.add == "":
	case op.node == nil:
		dirs[op.add] = true
	default:
		files[op.add] = op.node
	}
}

func (m *Mem) WriteFileAt(name string, p []byte, off int64) error {
	return writeFileAt(m, name, p, off)
}

func (m *Mem) Remove(name string) error {
	if err := m.inject(Op{Kind: "remove", Name: name}); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	name = path.Clean(name)
	if n := m.files[name]; n != nil {
		m.used -= int64(len(n.allocated)) * memPage
		m.change(memOp{remove: name})
		return nil
	}
	if !m.dirs[name] {
		return notExist("remove", name)
	}
	if len(m.list(name)) > 0 {
		return &fs.PathError{Op: "remove", Path: name, Err: syscall.ENOTEMPTY}
	}
	m.change(memOp{remove: name})
	return nil
}

func (m *Mem) Rename(from, to string) error {
	if err := m.inject(Op{Kind: "rename", Name: from, To: to}); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	from, to = path.Clean(from), path.Clean(to)
	n := m.files[from]
	if n == nil || !m.dirs[path.Dir(to)] {
		return notExist("rename", from)
	}
	if old := m.files[to]; old != nil && old != n {
		m.used -= int64(len(old.allocated)) * memPage
	}
	m.change(memOp{remove: from, add: to, node: n})
	return nil
}

// CopyMode does nothing, because Mem has no permissions.
func (m *Mem) CopyMode(string, string) error { return nil }

func (m *Mem) list(dir string) []Info {
	dir = path.Clean(dir)
	var infos []Info
	for name, n := range m.files {
		if (dir == "." || strings.HasPrefix(name, dir)) && path.Dir(name) == dir {
			infos = append(infos, Info{Name: path.Base(name), Size: n.size})
		}
	}
	for name := range m.dirs {
		if name != dir && path.Dir(name) == dir {
			infos = append(infos, Info{Name: path.Base(name), Dir: true})
		}
	}
	slices.SortFunc(infos, func(a, b Info) int { return strings.Compare(a.Name, b.Name) })
	return infos
}

func (m *Mem) List(dir string) ([]Info, error) {
	if err := m.inject(Op{Kind: "list", Name: dir}); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirs[path.Clean(dir)] {
		return nil, notExist("list", dir)
	}
	return m.list(dir), nil
}

func (m *Mem) Stat(name string) (Info, error) {
	if err := m.inject(Op{Kind: "stat", Name: name}); err != nil {
		return Info{}, err
	}
	return m.stat(name)
}

func (m *Mem) stat(name string) (Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = path.Clean(name)
	if n := m.files[name]; n != nil {
		return Info{Name: path.Base(name), Size: n.size, ID: FileID{1, n.id}}, nil
	}
	if m.dirs[name] {
		return Info{Name: path.Base(name), Dir: true}, nil
	}
	return Info{}, notExist("stat", name)
}

func (m *Mem) MkdirAll(dir string) error {
	if m.isDir(dir) {
		return nil
	}
	if err := m.inject(Op{Kind: "mkdir", Name: dir}); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var missing []string
	for dir = path.Clean(dir); !m.dirs[dir]; dir = path.Dir(dir) {
		if m.files[dir] != nil {
			return &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR}
		}
		missing = append(missing, dir)
	}
	for _, dir := range slices.Backward(missing) {
		m.change(memOp{add: dir})
	}
	return nil
}

func (m *Mem) isDir(dir string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.dirs[path.Clean(dir)]
}

func (m *Mem) SyncDir(dir string) error { return syncDir(m, dir) }

func (m *Mem) syncDir(dir string) {
	for _, op := range m.pending[dir] {
		apply(m.durable, m.durDirs, op)
	}
	delete(m.pending, dir)
}

func (m *Mem) Usage(string) (Usage, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.capacity == 0 {
		return Usage{Total: 1 << 50, Free: 1<<50 - m.used}, nil
	}
	return Usage{Total: m.capacity, Free: max(m.capacity-m.used, 0)}, nil
}

type memLock struct {
	m    *Mem
	name string
}

func (m *Mem) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name = path.Clean(name)
	if m.locked[name] {
		return nil, fmt.Errorf("%s: %w", name, ErrLocked)
	}
	if m.files[name] == nil {
		if !m.dirs[path.Dir(name)] {
			return nil, notExist("lock", name)
		}
		n := &memNode{data: memData{length: 4, flat: []byte("lock")}, size: 4, synced: 4, undo: map[int64][]byte{}, allocated: map[int64]bool{}}
		m.change(memOp{add: name, node: n})
	}
	m.locked[name] = true
	return &memLock{m, name}, nil
}

func (l *memLock) Close() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	delete(l.m.locked, l.name)
	return nil
}

// Clone returns the file system as a killed process leaves it: all writes are visible and no locks are held. Unsynced
// data remains unsynced, so that a power loss can be simulated afterwards.
func (m *Mem) Clone() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := NewMem()
	c.capacity, c.used, c.created = m.capacity, m.used, m.created
	c.dirs, c.durDirs = maps.Clone(m.dirs), maps.Clone(m.durDirs)
	copies := map[*memNode]*memNode{nil: nil} // copy each file once, although several maps may refer to it
	copyOf := func(n *memNode) *memNode {
		if copies[n] == nil && n != nil {
			copies[n] = n.clone()
		}
		return copies[n]
	}
	for name, n := range m.files {
		c.files[name] = copyOf(n)
	}
	for name, n := range m.durable {
		c.durable[name] = copyOf(n)
	}
	for dir, ops := range m.pending {
		ops = slices.Clone(ops)
		for i := range ops {
			ops[i].node = copyOf(ops[i].node)
		}
		c.pending[dir] = ops
	}
	return c
}

// clone returns an unmapped copy of the file. The pages in undo and lost are immutable, so they are shared.
func (n *memNode) clone() *memNode {
	c := *n
	c.data, c.mapped, c.pinned, c.evicted = *n.contents(), 0, nil, nil
	c.undo, c.lost, c.allocated = maps.Clone(n.undo), maps.Clone(n.lost), maps.Clone(n.allocated)
	return &c
}

// CrashClone returns a random state that a power loss could leave. A prefix of each directory's changes since its last
// SyncDir survives; each page written since the file's last Sync is new, old, or torn at sector boundaries.
func (m *Mem) CrashClone(rng *rand.Rand) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	files, dirs := maps.Clone(m.durable), maps.Clone(m.durDirs)
	for _, dir := range sortedKeys(m.pending) {
		ops := m.pending[dir]
		for _, op := range ops[:rng.Intn(len(ops)+1)] {
			apply(files, dirs, op)
		}
	}
	for _, dir := range sortedKeys(dirs) {
		if !dirs[path.Dir(dir)] { // a directory is lost together with its parent
			delete(dirs, dir)
		}
	}
	maps.DeleteFunc(files, func(name string, _ *memNode) bool { return !dirs[path.Dir(name)] })
	return m.afterCrash(files, dirs, rng)
}

// Peek returns a range of a file without injecting faults, or nil if there is no such range. With synced it returns what
// a crash would leave at worst.
func (m *Mem) Peek(name string, off, length int64, synced bool) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.files[name]
	if n == nil || off < 0 || length < 0 || off+length > n.size || synced && (m.durable[name] != n || off+length > n.synced) {
		return nil
	}
	b := make([]byte, length)
	n.data.read(b, off)
	for page := off / memPage; synced && page*memPage < off+length; page++ {
		at := max(page*memPage, off)
		for _, old := range [][]byte{n.undo[page], n.lost[page]} {
			copy(b[at-off:], old[min(at-page*memPage, int64(len(old))):])
		}
	}
	return b
}

// Reclaim evicts random pages that a failed Sync did not write, as a kernel does under memory pressure. Reads then
// return the disk's old contents, except through a mapping that holds the page.
func (m *Mem) Reclaim(rng *rand.Rand) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range sortedKeys(m.files) {
		n := m.files[name]
		for _, page := range sortedKeys(n.lost) {
			if _, dirty := n.undo[page]; !dirty && rng.Intn(3) > 0 {
				n.drop(page)
			}
		}
	}
}

func (n *memNode) crash(rng *rand.Rand) (memData, int64) {
	data, size := n.contents(), n.size
	if n.synced != n.size && rng.Intn(2) == 0 {
		size = n.synced
	}
	undo := n.undo
	if len(n.lost) > 0 {
		undo = maps.Clone(n.undo)
		maps.Copy(undo, n.lost)
	}
	for _, page := range sortedKeys(undo) {
		old, at := undo[page], page*memPage
		switch rng.Intn(3) {
		case 0:
			data.write(old, at)
		case 1:
			for s := 0; s < len(old); s += memSector {
				if rng.Intn(2) == 0 {
					data.write(old[s:min(s+memSector, len(old))], at+int64(s))
				}
			}
		}
	}
	data.zero(size, data.length)
	return *data, size
}

func sortedKeys[K int64 | string, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// afterCrash builds the file system as found after a reboot, in which everything is durable.
func (m *Mem) afterCrash(files map[string]*memNode, dirs map[string]bool, rng *rand.Rand) *Mem {
	c := NewMem()
	c.capacity, c.created = m.capacity, m.created
	c.dirs, c.durDirs = maps.Clone(dirs), maps.Clone(dirs)
	for _, name := range sortedKeys(files) {
		n := files[name]
		data, size := n.crash(rng)
		copied := &memNode{id: n.id, data: data, size: size, synced: size, undo: map[int64][]byte{}, allocated: maps.Clone(n.allocated)}
		c.used += int64(len(copied.allocated)) * memPage
		c.files[name], c.durable[name] = copied, copied
	}
	return c
}
