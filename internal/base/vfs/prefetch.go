// SPDX-License-Identifier: Apache-2.0

//go:build amd64 || arm64

// prefetch.go: CPU cache prefetch, implemented in assembly for each architecture.

package vfs

// Prefetch asks the CPU to load a mapped byte into its cache asynchronously. It cannot fault, so it needs no Guard, and
// has no effect if the page is not resident.
//
//go:noescape
func Prefetch(at *byte)
