// SPDX-License-Identifier: Apache-2.0

//go:build unix && !linux

// os_bsd.go: fallbacks for os_linux.go on macOS and the BSDs; os_other.go has those shared with Windows.

package vfs

import "os"

func dataSync(f *os.File) error           { return f.Sync() }
func hasData(_ int, off, size int64) bool { return off < size }

func readLostPage(int, []byte, int64) int { return 0 }
