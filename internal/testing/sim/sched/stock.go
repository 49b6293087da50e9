// SPDX-License-Identifier: Apache-2.0

//go:build !sim

// stock.go: builds with the unchanged runtime.

package sched

// Deterministic reports whether the runtime is patched.
const Deterministic = false

// Simulate runs f in virtual time, with a schedule that depends only on the seed.
func Simulate(uint64, func()) {
	panic("the simulator needs its own runtime: use sh internal/testing/sim/run")
}

// CollectGarbage frees memory without an effect on the schedule.
func CollectGarbage() {}

// Process is a set of goroutines and timers. Each belongs to the process of the goroutine that created it.
type Process struct{}

// Do calls f as a part of the process.
func (*Process) Do(f func()) { f() }

// SetWallOffset sets by how many nanoseconds the process's wall clock is ahead. Its monotonic clock is unaffected.
func (*Process) SetWallOffset(int64) {}

// Pause stops scheduling the process, like SIGSTOP.
func (*Process) Pause() {}

// Resume ends a pause.
func (*Process) Resume() {}

// Kill pauses the process forever. A caller within the process continues until it blocks.
func (*Process) Kill() {}
