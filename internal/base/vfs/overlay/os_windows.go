// SPDX-License-Identifier: Apache-2.0

// os_windows.go: Windows is not supported, because it reserves swap space for the whole of every copy-on-write mapping.

package overlay

import (
	"errors"
	"os"
)

// Supported reports whether this package works on this operating system.
const Supported = false

func mapPrivate(*os.File, int64, int64) ([]byte, error) { return nil, errors.ErrUnsupported }
func replaceWithZeros([]byte) error                     { return errors.ErrUnsupported }
func makeWritable([]byte) error                         { return errors.ErrUnsupported }
func unmap([]byte) error                                { return errors.ErrUnsupported }

// Writable is not supported on Windows.
func Writable(string) error { return errors.ErrUnsupported }

// Locked is not supported.
func Locked(string) bool { return false }

// HardLinked is not supported.
func HardLinked(os.FileInfo) bool { return false }

func freeSpace(string) *partition                     { return unlimited() }
func dataRanges(*os.File, func(from, to int64)) int64 { return 0 }
