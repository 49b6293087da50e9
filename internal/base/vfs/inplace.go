// SPDX-License-Identifier: Apache-2.0

// inplace.go: tells file systems that overwrite disk blocks from those that allocate new ones for every write.

package vfs

import "runtime"

// WritesInPlace reports whether the file of m is known to keep its disk blocks when it is overwritten: on ext4, XFS and Mem.
func WritesInPlace(m Mapping) bool {
	switch m := m.(type) {
	case *osMapping:
		return runtime.GOOS == "linux" && writesInPlace(m.f)
	case *memMapping:
		return true
	}
	return false
}
