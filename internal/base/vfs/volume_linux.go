// SPDX-License-Identifier: Apache-2.0

// volume_linux.go: syncfs, on kernels and file systems where it reports every failure.

package vfs

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// OpenVolume requires a syncfs that reports every failure. Since Linux 5.8 it reports failed writes, if the descriptor
// was opened before them; since 5.17 also failures of the file system's own sync. On a stacked file system such as
// overlayfs it may report nothing.
func (osFS) OpenVolume(dir string) (Volume, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return nil, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
	default:
		return nil, errors.ErrUnsupported
	}
	if !kernelSince(5, 17) {
		return nil, errors.ErrUnsupported
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	return &osVolume{f}, nil
}

// kernelSince reports whether the kernel has at least this version; false if its version cannot be read.
func kernelSince(major, minor int) bool {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return false
	}
	return releaseSince(unix.ByteSliceToString(u.Release[:]), major, minor)
}

func releaseSince(release string, major, minor int) bool {
	var isMajor, isMinor int
	// ignores the patch level and the distribution's suffix
	if n, _ := fmt.Sscanf(release, "%d.%d", &isMajor, &isMinor); n < 2 {
		return false
	}
	return isMajor > major || isMajor == major && isMinor >= minor
}

type osVolume struct{ f *os.File }

func (v *osVolume) Sync() error  { return onDescriptor(v.f, "syncfs", unix.Syncfs) }
func (v *osVolume) Close() error { return v.f.Close() }
