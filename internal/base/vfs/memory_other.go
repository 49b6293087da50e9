// SPDX-License-Identifier: Apache-2.0

//go:build !linux

// memory_other.go: fallbacks for memory_linux.go on other systems.

package vfs

// PhysicalMemory assumes 8 GiB on systems other than Linux.
func PhysicalMemory() int64 { return 8 << 30 }

// BootID returns "": the boot id is unknown on systems other than Linux.
func BootID() string { return "" }
