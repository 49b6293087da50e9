// SPDX-License-Identifier: Apache-2.0

// os_windows.go: the Windows system calls behind OS, and its directories.

package vfs

import (
	"errors"
	"io"
	"os"
	"path"
	"unsafe"

	"golang.org/x/sys/windows"
)

// openFile is like os.OpenFile, but allows the file to be removed or renamed while it is open.
func openFile(name string, mode int, _ os.FileMode) (*os.File, error) {
	text, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return nil, err
	}
	access, how := uint32(windows.GENERIC_READ), uint32(windows.OPEN_EXISTING)
	if mode&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	switch {
	case mode&os.O_TRUNC != 0:
		how = windows.CREATE_ALWAYS
	case mode&os.O_CREATE != 0:
		how = windows.OPEN_ALWAYS
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	file, err := windows.CreateFile(text, access, share, nil, how, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(file), name), nil
}

// idOf returns no id, because Windows provides one only for an open file.
func idOf(os.FileInfo) FileID { return FileID{} }

func (osFS) Usage(dir string) (Usage, error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return Usage{}, err
	}
	var free, total uint64
	if err := windows.GetDiskFreeSpaceEx(name, &free, &total, nil); err != nil {
		return Usage{}, &os.PathError{Op: "free space", Path: dir, Err: err}
	}
	return Usage{Total: int64(total), Free: int64(free)}, nil
}

// lockFirstByte returns ErrLocked without waiting if another process holds the lock.
func lockFirstByte(f *os.File) error {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}

func mapFile(f *os.File, size int64, writable bool) ([]byte, error) {
	protect, access := uint32(windows.PAGE_READONLY), uint32(windows.FILE_MAP_READ)
	if writable {
		protect, access = windows.PAGE_READWRITE, windows.FILE_MAP_READ|windows.FILE_MAP_WRITE
	}
	section, err := windows.CreateFileMapping(windows.Handle(f.Fd()), nil, protect, uint32(size>>32), uint32(size), nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = windows.CloseHandle(section) }() // the mapped view stays valid after its handle is closed
	at, err := windows.MapViewOfFile(section, access, 0, 0, uintptr(size))
	if err != nil {
		return nil, err
	}
	return unsafe.Slice(*(**byte)(unsafe.Pointer(&at)), size), nil // not Go memory, so it never moves
}

func unmapFile(b []byte) error {
	return windows.UnmapViewOfFile(uintptr(unsafe.Pointer(unsafe.SliceData(b))))
}

// dataSync also flushes the file's mappings, which an fsync on Windows does not cover.
func dataSync(f *os.File) error {
	err := mappings.each(f.Name(), func(first *byte, size int) error {
		return windows.FlushViewOfFile(uintptr(unsafe.Pointer(first)), uintptr(size))
	})
	return errors.Join(err, f.Sync())
}

// each calls do for each mapping of a file, and prevents their removal meanwhile.
func (t *mappingTable) each(name string, do func(first *byte, size int) error) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for first, file := range t.files {
		if file.name == name {
			err = errors.Join(err, do(first, file.size))
		}
	}
	return err
}

func (osFS) WriteFileAt(name string, p []byte, off int64) error { return writeFileAt(OS, name, p, off) }

type osDir string

func (osFS) OpenDir(name string) (Dir, error) {
	info, err := OS.Stat(name)
	if err == nil && !info.Dir {
		err = &os.PathError{Op: "open", Path: name, Err: windows.ERROR_DIRECTORY}
	}
	return osDir(name), err
}

func (d osDir) Entries() ([]Entry, error) {
	found, err := os.ReadDir(string(d))
	entries := make([]Entry, len(found))
	for i, e := range found {
		entries[i] = Entry{Name: e.Name(), Dir: e.IsDir(), Regular: e.Type().IsRegular()}
	}
	return entries, err
}

func (d osDir) OpenDir(name string) (Dir, error) { return OS.OpenDir(path.Join(string(d), name)) }

func (d osDir) Head(name string, p []byte) (h Head, err error) {
	f, err := OS.Open(path.Join(string(d), name), ReadOnly)
	if err != nil {
		return h, err
	}
	defer func() { _ = f.Close() }() // a Close error does not matter for a read-only file
	if h.Size, err = f.Size(); err != nil {
		return h, err
	}
	if h.N, err = f.ReadAt(p, 0); err != nil && !errors.Is(err, io.EOF) {
		return h, err
	}
	h.Rest = int64(h.N) < h.Size
	return h, nil
}

func (osDir) Sync() error  { return errors.ErrUnsupported }
func (osDir) Close() error { return nil }
