// SPDX-License-Identifier: Apache-2.0

// memfault.go: fault injection for Mem. A test hook sees each operation before it runs, and can fail it or snapshot the
// disk at that point.

package vfs

import (
	"errors"
	"io/fs"
	"path"
	"syscall"
)

// Op describes an operation that is about to run. Kind is one of open, create, read, write, store, truncate, allocate,
// zero, renew, sync, map, remove, rename, mkdir, syncdir, syncfs, list and stat.
type Op struct {
	Kind   string
	Name   string
	To     string // target of a rename
	Off, N int64
	Data   []byte // data of a write
}

// Cut is an injected error that makes a write fail after Bytes bytes. Any other error makes it fail halfway.
type Cut struct {
	Bytes int64
	Err   error
}

func (c *Cut) Error() string { return c.Err.Error() }

func (c *Cut) Unwrap() error { return c.Err }

// written returns the part of p that is written before the injected fault, or all of p if fault is nil.
func written(p []byte, fault error) []byte {
	var cut *Cut
	switch {
	case fault == nil:
		return p
	case errors.As(fault, &cut):
		return p[:min(cut.Bytes, int64(len(p)))]
	}
	return p[:len(p)/2]
}

// Changes reports whether the operation modifies the disk or makes data durable.
func (op Op) Changes() bool {
	switch op.Kind {
	case "open", "read", "map", "list", "stat":
		return false
	}
	return true
}

// Syncs reports whether the operation is an fsync of a file or directory, or a syncfs.
func (op Op) Syncs() bool { return op.Kind == "sync" || op.Kind == "syncdir" || op.Kind == "syncfs" }

// SetFault makes Mem call fn before each operation. If fn returns an error, the operation fails with it. fn may read
// the disk, clone it, and call SetFault. A nil fn removes the hook.
func (m *Mem) SetFault(fn func(op Op) error) {
	if fn == nil {
		m.fault.Store(nil)
		return
	}
	m.fault.Store(&fn)
}

func (m *Mem) inject(op Op) error {
	fn := m.fault.Load()
	if fn == nil {
		return nil
	}
	op.Name = path.Clean(op.Name)
	if err := (*fn)(op); err != nil {
		return &fs.PathError{Op: op.Kind, Path: op.Name, Err: err}
	}
	return nil
}

func (m *Mem) injectOpen(name string, flag Flag) error {
	kind := "open"
	if flag == Create || flag == Truncate || flag == Private {
		if _, err := m.stat(name); err != nil || flag != Create {
			kind = "create"
		}
	}
	return m.inject(Op{Kind: kind, Name: name})
}

// FullDisk is a fault injection hook for Mem.SetFault that simulates a full disk.
func FullDisk(op Op) error {
	switch op.Kind {
	case "create", "write", "allocate", "mkdir":
		return syscall.ENOSPC
	}
	return nil
}

// ReadOnlyDisk is a hook for Mem.SetFault that simulates a file system remounted read-only after an error.
func ReadOnlyDisk(op Op) error {
	if op.Changes() && op.Kind != "store" && !op.Syncs() { // mapped pages can still be modified
		return syscall.EROFS
	}
	return nil
}

// GoneDisk is a fault injection hook for Mem.SetFault that fails every operation with EIO.
func GoneDisk(Op) error { return syscall.EIO }
