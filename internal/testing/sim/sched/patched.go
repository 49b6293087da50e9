// SPDX-License-Identifier: Apache-2.0

//go:build sim

// patched.go: builds with the patched runtime. stock.go documents the names.

package sched

import "runtime"

const Deterministic = true

type Process = runtime.SimProcess

func Simulate(seed uint64, f func()) { runtime.Simulate(seed, f) }

func CollectGarbage() { runtime.SimCollect() }
