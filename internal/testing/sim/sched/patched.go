// SPDX-License-Identifier: Apache-2.0

//go:build sim

// patched.go: builds with the patched runtime. stock.go documents the names.

package sched

import (
	_ "crypto/rand" // links the target of SetCryptoSource
	"io"
	"runtime"
	_ "unsafe" // for go:linkname
)

const Deterministic = true

type Process = runtime.SimProcess

func Simulate(seed uint64, f func()) { runtime.Simulate(seed, f) }

func CollectGarbage() { runtime.SimCollect() }

//go:linkname SetCryptoSource crypto/internal/rand.SetTestingReader
func SetCryptoSource(io.Reader)
