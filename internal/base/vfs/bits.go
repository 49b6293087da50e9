// SPDX-License-Identifier: Apache-2.0

//go:build 386 || arm || mips || mipsle

// bits.go: fails the build on 32-bit systems, whose address space is too small to map the whole commit log.

package vfs

var _ = rocketd_needs_a_64_bit_system
