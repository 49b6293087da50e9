// SPDX-License-Identifier: Apache-2.0

//go:build !linux

// os_other.go: portable fallbacks for os_linux.go.

package vfs

import (
	"errors"
	"os"
)

func allocate(f *os.File, off, n int64) error { return writeZeros(f, off, n, true) }
func zero(f *os.File, off, n int64) error     { return writeZeros(f, off, n, false) }
func load([]byte)                             {}
func awaitWritable(*os.File)                  {}
func dropPages([]byte)                        {}
func hold([]byte) error                       { return nil }
func writesInPlace(*os.File) bool             { return true }
func readLost(*os.File, []byte, int64) int    { return 0 }
func evict(*os.File, int64, int64) error      { return nil }

func nextData(_ *os.File, off, end int64) (fileRange, bool) {
	return fileRange{from: off, to: end}, off < end
}

func (osFS) OpenVolume(string) (Volume, error) { return nil, errors.ErrUnsupported }
