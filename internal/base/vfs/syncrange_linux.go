// SPDX-License-Identifier: Apache-2.0

// syncrange_linux.go: RangeSyncer for the mappings of OS.

package vfs

import "golang.org/x/sys/unix"

// SyncRange calls msync on a temporary mapping, which Linux implements as an fdatasync of that range of the file.
// sync_file_range would flush neither the journal nor the disk's cache.
func (m *osMapping) SyncRange(off, n int64) error {
	from := off - off%int64(pageBytes)
	return onDescriptor(m.f, "msync", func(fd int) error {
		b, err := unix.Mmap(fd, from, int(off+n-from), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return unix.Fdatasync(fd)
		}
		defer func() { _ = unix.Munmap(b) }() // nothing can be done about a failed unmap
		return unix.Msync(b, unix.MS_SYNC)
	})
}
