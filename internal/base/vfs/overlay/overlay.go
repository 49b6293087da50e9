// SPDX-License-Identifier: Apache-2.0

// Package overlay is a copy-on-write view of the real file system, for dry runs. Reads come from the disk; every change
// stays in memory. It never opens a real file for writing and never takes a lock.
//
// overlay.go: names and directories.
package overlay

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/vfs"
)

// FS implements vfs.FS. A change fails if the process lacks the permission or the space to make it on the disk.
type FS struct {
	opts Options

	mu      sync.Mutex
	nodes   map[string]map[string]*node // in-memory entries, by directory and then file name
	lastID  uint64
	written int64 // bytes of modified pages
	full    bool  // a write has exceeded MaxBytes

	partitions map[uint64]*partition // by device
}

// Options configure an FS.
type Options struct {
	Clock             clockwork.Clock // for modification times
	MaxBytes          int64           // memory limit for modified file contents
	Hidden            []string        // files and directories that appear not to exist
	IgnorePermissions bool            // allow changes to read-only files and directories
}

// node is a file or directory that was opened, created, renamed or removed.
type node struct {
	info    vfs.Info
	real    string // path of the file on the real disk; empty if it exists only in memory
	removed bool
	contents

	partition *partition  // see FS.partitionOf
	blocks    *allocation // see allocated
}

// New returns an overlay without changes.
func New(opts Options) *FS {
	o := &FS{opts: opts, nodes: map[string]map[string]*node{}, partitions: map[uint64]*partition{}}
	for _, name := range opts.Hidden {
		o.put(path.Clean(name), &node{removed: true})
	}
	return o
}

// LimitReached reports whether a write has failed because of Options.MaxBytes.
func (o *FS) LimitReached() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.full
}

func (o *FS) get(name string) *node { return o.nodes[path.Dir(name)][path.Base(name)] }

func (o *FS) put(name string, n *node) {
	dir := path.Dir(name)
	if o.nodes[dir] == nil {
		o.nodes[dir] = map[string]*node{}
	}
	n.info.Name = path.Base(name)
	o.nodes[dir][n.info.Name] = n
}

// find returns the node for a cleaned path. For a file that is only on the real disk, it returns a new, unregistered
// node.
func (o *FS) find(op, name string) (*node, error) {
	real := name
	for at := name; at != path.Dir(at); at = path.Dir(at) {
		n := o.get(at)
		if n == nil {
			continue
		}
		if at == name && !n.removed {
			return n, nil
		}
		if n.real == "" {
			return nil, &fs.PathError{Op: op, Path: name, Err: syscall.ENOENT}
		}
		real = n.real + name[len(at):]
		break
	}
	info, err := vfs.OS.Stat(real)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		failed.Op = op
	}
	return &node{info: info, real: real}, err
}

// checkWritable fails if the process may not change n on the disk. name is the path for the error.
func (o *FS) checkWritable(op, name string, n *node) error {
	if n.real == "" || o.opts.IgnorePermissions {
		return nil
	}
	if err := Writable(n.real); err != nil {
		return &fs.PathError{Op: op, Path: name, Err: err}
	}
	return nil
}

// checkParent fails if name cannot be created or removed.
func (o *FS) checkParent(op, name string) error {
	parent, err := o.find(op, path.Dir(name))
	if err != nil {
		return err
	}
	if !parent.info.Dir {
		return &fs.PathError{Op: op, Path: path.Dir(name), Err: syscall.ENOTDIR}
	}
	return o.checkWritable(op, name, parent)
}

func (o *FS) create(op, name string, dir bool) (*node, error) {
	if err := o.checkParent(op, name); err != nil {
		return nil, err
	}
	parent, err := o.find(op, path.Dir(name))
	if err != nil {
		return nil, err
	}
	p := o.partitionOf(parent)
	if parent.real != "" && o.get(name) == nil {
		err = checkDanglingLink(path.Join(parent.real, path.Base(name)), dir)
	}
	if err == nil && p.inodes <= 0 {
		err = syscall.ENOSPC
	}
	if err != nil {
		return nil, &fs.PathError{Op: op, Path: name, Err: err}
	}
	p.inodes--
	o.lastID++
	n := &node{partition: p, info: vfs.Info{Dir: dir, ModTimeMs: o.opts.Clock.Now().UnixMilli(), ID: vfs.FileID{Inode: o.lastID}}}
	o.put(name, n)
	return n, nil
}

// checkDanglingLink returns the system's error for creating name if that is a symbolic link without a target: mkdir
// does not follow the link, and open creates the target.
func checkDanglingLink(name string, dir bool) error {
	switch target, _ := os.Readlink(name); {
	case target == "":
		return nil
	case dir:
		return syscall.EEXIST
	case path.IsAbs(target):
		return Writable(path.Dir(target))
	default:
		return Writable(path.Dir(name) + "/" + path.Dir(target))
	}
}

func (o *FS) Open(name string, flag vfs.Flag) (vfs.File, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	name = path.Clean(name)
	n, err := o.find("open", name)
	switch {
	case errors.Is(err, fs.ErrNotExist) && flag != vfs.ReadOnly && flag != vfs.ReadWrite:
		n, err = o.create("open", name, false)
	case err != nil:
	case n.info.Dir:
		err = &fs.PathError{Op: "open", Path: name, Err: syscall.EISDIR}
	case flag != vfs.ReadOnly:
		err = o.checkWritable("open", name, n)
	}
	if err != nil {
		return nil, err
	}
	f := &file{fs: o, node: n, name: name}
	if err := f.openReal(); err != nil {
		return nil, err
	}
	o.put(name, n)
	if flag == vfs.Truncate || flag == vfs.Private {
		err = f.truncate(0)
	}
	return f, err
}

func (o *FS) WriteFileAt(name string, p []byte, off int64) error {
	f, err := o.Open(name, vfs.ReadWrite)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(p, off)
	return errors.Join(err, f.Close())
}

// Lock succeeds even if another process holds the lock.
func (o *FS) Lock(name string) (io.Closer, error) {
	f, err := o.Open(name, vfs.Create)
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt([]byte("lock"), 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (o *FS) Stat(name string) (vfs.Info, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find("stat", path.Clean(name))
	if err != nil {
		return vfs.Info{}, err
	}
	return n.info, nil
}

func (o *FS) Remove(name string) error {
	name = path.Clean(name)
	if children, err := o.List(name); err == nil && len(children) > 0 {
		return &fs.PathError{Op: "remove", Path: name, Err: syscall.ENOTEMPTY}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find("remove", name)
	if err != nil {
		return err
	}
	if err := o.checkParent("remove", name); err != nil {
		return err
	}
	o.free(n)
	o.put(name, &node{removed: true})
	return nil
}

func (o *FS) Rename(from, to string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	from, to = path.Clean(from), path.Clean(to)
	n, err := o.find("rename", from)
	if err == nil {
		err = errors.Join(o.checkParent("rename", from), o.checkParent("rename", to))
	}
	if err != nil {
		return err
	}
	o.put(from, &node{removed: true})
	if replaced, err := o.find("rename", to); err == nil {
		o.free(replaced)
	}
	o.put(to, n)
	if !n.info.Dir {
		return nil
	}
	for _, dir := range slices.Collect(maps.Keys(o.nodes)) {
		if dir == from || strings.HasPrefix(dir, from+"/") {
			o.nodes[to+dir[len(from):]] = o.nodes[dir]
			delete(o.nodes, dir)
		}
	}
	return nil
}

func (o *FS) MkdirAll(dir string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mkdirAll(path.Clean(dir))
}

func (o *FS) mkdirAll(dir string) error {
	n, err := o.find("mkdir", dir)
	switch {
	case err == nil && !n.info.Dir:
		return &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR}
	case !errors.Is(err, fs.ErrNotExist) || dir == path.Dir(dir):
		return err
	}
	if err := o.mkdirAll(path.Dir(dir)); err != nil {
		return err
	}
	_, err = o.create("mkdir", dir, true)
	return err
}

func (o *FS) List(dir string) ([]vfs.Info, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	dir = path.Clean(dir)
	n, err := o.find("open", dir)
	var infos []vfs.Info
	if err == nil && n.real != "" {
		infos, err = vfs.OS.List(n.real)
	}
	if err != nil {
		return nil, err
	}
	return merge(infos, o.nodes[dir], func(i vfs.Info) string { return i.Name }, func(i vfs.Info) vfs.Info { return i }), nil
}

// merge applies a directory's nodes to its entries on the disk, and sorts the result by name.
func merge[E any](entries []E, nodes map[string]*node, name func(E) string, entry func(vfs.Info) E) []E {
	entries = slices.DeleteFunc(entries, func(e E) bool { return nodes[name(e)] != nil })
	for _, n := range nodes {
		if !n.removed {
			entries = append(entries, entry(n.info))
		}
	}
	slices.SortFunc(entries, func(a, b E) int { return strings.Compare(name(a), name(b)) })
	return entries
}

// Usage reports the partition of dir or, if dir exists only in memory, of its nearest ancestor on the disk.
func (o *FS) Usage(dir string) (vfs.Usage, error) {
	for {
		if _, err := os.Stat(dir); err == nil || dir == path.Dir(dir) {
			return vfs.OS.Usage(dir)
		}
		dir = path.Dir(dir)
	}
}

func (o *FS) CopyMode(_, _ string) error            { return nil }
func (o *FS) SyncDir(string) error                  { return nil }
func (o *FS) OpenVolume(string) (vfs.Volume, error) { return nil, errors.ErrUnsupported }

// directory implements vfs.Dir.
type directory struct {
	fs   *FS
	name string
	real vfs.Dir // the directory on the real disk; nil if it exists only in memory
}

func (o *FS) OpenDir(name string) (vfs.Dir, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	d := &directory{fs: o, name: path.Clean(name)}
	n, err := o.find("open", d.name)
	if err == nil && n.real != "" {
		d.real, err = vfs.OS.OpenDir(n.real)
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

func (d *directory) Entries() (entries []vfs.Entry, err error) {
	if d.real != nil {
		if entries, err = d.real.Entries(); err != nil {
			return nil, err
		}
	}
	d.fs.mu.Lock()
	defer d.fs.mu.Unlock()
	return merge(entries, d.fs.nodes[d.name], func(e vfs.Entry) string { return e.Name },
		func(i vfs.Info) vfs.Entry { return vfs.Entry{Name: i.Name, Dir: i.Dir, Regular: !i.Dir} }), nil
}

func (d *directory) Head(name string, p []byte) (vfs.Head, error) {
	d.fs.mu.Lock()
	onlyOnDisk := d.real != nil && d.fs.nodes[d.name][name] == nil
	d.fs.mu.Unlock()
	if onlyOnDisk {
		return d.real.Head(name, p)
	}
	f, err := d.fs.Open(path.Join(d.name, name), vfs.ReadOnly)
	if err != nil {
		return vfs.Head{}, err
	}
	size, _ := f.Size() // Size never fails for an overlay file
	n, err := f.ReadAt(p[:min(int64(len(p)), size)], 0)
	return vfs.Head{N: n, Size: size, Rest: size > int64(n)}, errors.Join(err, f.Close())
}

func (d *directory) OpenDir(name string) (vfs.Dir, error) {
	return d.fs.OpenDir(path.Join(d.name, name))
}
func (d *directory) Sync() error { return nil }

func (d *directory) Close() error {
	if d.real == nil {
		return nil
	}
	return d.real.Close()
}
