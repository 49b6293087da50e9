// SPDX-License-Identifier: Apache-2.0

//go:build !amd64 && !arm64

// prefetch_other.go: the fallback for prefetch.go on other architectures.

package vfs

// Prefetch does nothing on this architecture.
func Prefetch(*byte) {}
