// SPDX-License-Identifier: Apache-2.0

// move.go: moves files and directories, also between file systems. A move that was interrupted can be repeated.

package convert

import (
	"bytes"
	"errors"
	"path"
	"syscall"

	"rocketd/internal/base/vfs"
)

// move renames a file or directory. A directory that exists at the target or cannot be renamed is merged into it. The
// caller must fsync both parents.
func move(fsys vfs.FS, from, to string) error {
	info, err := fsys.Stat(from)
	if err != nil {
		return err
	}
	if !info.Dir {
		if err := fsys.Rename(from, to); !errors.Is(err, syscall.EXDEV) {
			return err
		}
		if err := copyFile(fsys, from, to, info.Size); err != nil {
			return err
		}
		return fsys.Remove(from)
	}
	if exists, err := vfs.Exists(fsys, to); err != nil || !exists && fsys.Rename(from, to) == nil {
		return err
	}
	if err := moveContents(fsys, from, to); err != nil {
		return err
	}
	if err := fsys.Remove(from); !errors.Is(err, syscall.EBUSY) { // a mount point stays
		return err
	}
	return nil
}

// moveContents durably moves the entries of a directory.
func moveContents(fsys vfs.FS, from, to string) error {
	infos, err := fsys.List(from)
	if err := errors.Join(err, vfs.MkdirAllSync(fsys, to)); err != nil {
		return err
	}
	for _, info := range infos {
		if info.Name == "lost+found" {
			continue
		}
		if err := move(fsys, path.Join(from, info.Name), path.Join(to, info.Name)); err != nil {
			return err
		}
	}
	return errors.Join(fsys.SyncDir(to), fsys.SyncDir(from))
}

// copyFile durably copies a file. It skips blocks of zeros, which are most of a consume queue file.
func copyFile(fsys vfs.FS, from, to string, size int64) (err error) {
	src, err := fsys.Open(from, vfs.ReadOnly)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // opened read-only
	dst, err := fsys.Open(to, vfs.Private)
	if err != nil {
		return err
	}
	err = dst.Truncate(size)
	buf, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for at := int64(0); at < size && err == nil; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), size-at)]
		if _, err = src.ReadAt(b, at); err == nil && !bytes.Equal(b, zeros[:len(b)]) {
			_, err = dst.WriteAt(bytes.TrimRight(b, "\x00"), at)
		}
	}
	return errors.Join(err, fsys.CopyMode(from, to), dst.Sync(), dst.Close(), fsys.SyncDir(path.Dir(to)))
}

// syncDirs fsyncs a directory and depth levels of directories below it.
func syncDirs(fsys vfs.FS, dir string, depth int) error {
	if depth > 0 {
		infos, err := fsys.List(dir)
		for _, info := range infos {
			if info.Dir && err == nil {
				err = syncDirs(fsys, path.Join(dir, info.Name), depth-1)
			}
		}
		if err != nil {
			return err
		}
	}
	return fsys.SyncDir(dir)
}
