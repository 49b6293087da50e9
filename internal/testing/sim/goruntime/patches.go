// SPDX-License-Identifier: Apache-2.0

// patches.go: the changes to Go's sources. Any change here recompiles every package of the simulator.

package goruntime

// patch replaces the only occurrence of pattern in a file below GOROOT/src. In the replacement, @ stands for the pattern.
type patch struct{ file, pattern, replacement string }

var patches = []patch{
	// The seed decides random numbers, map order, the choice of select, and the order of simultaneous timers.
	{"runtime/rand.go", "func rand() uint64 {", "@ if simSeeded() && getg() == getg().m.curg { return simNext(simValues) }"},
	{"internal/runtime/maps/runtime_alg.go", "hashkey[i] = uintptr(bootstrapRand())", "hashkey[i] = uintptr(uint64(i+1) * 0x9e3779b97f4a7c15)"},
	{"internal/runtime/maps/runtime_alg.go", "key[i] = bootstrapRand()", "key[i] = uint64(i+1) * 0x9e3779b97f4a7c15"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "simChoice() % uint32(norder+1)"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = simChoice()"},
	{"runtime/proc.go", "close(mainInitDoneChan)", "@; simInitialized = true"},

	// Real time preempts nothing, and the seed decides whether a woken goroutine runs next or last.
	{"runtime/proc.go", "func retake(now int64) uint32 {", "@ if simRunning { return 0 }"},
	{"runtime/proc.go", "pp.schedtick%61 == 0", "!simRunning && @"},
	{"runtime/proc.go", "randomizeScheduler && next && randn(2) == 0", "simRunning && next && (gp.bubble == nil || simNext(simQueue)&1 == 0) || @"},
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "@ if simRunning { return time_runtimeNano() }"},

	// Goroutines and timers belong to a process, which has its own wall clock and can be paused or killed.
	{"runtime/runtime2.go", "bubble  *synctestBubble", "@; simProcess *SimProcess"},
	{"runtime/proc.go", "newg.bubble = callergp.bubble", "@; newg.simProcess = callergp.simProcess"},
	{"runtime/proc.go", "gp.bubble = nil", "@; gp.simProcess = nil"},
	{"runtime/proc.go", "if tryWakeP {", "if simHold(gp) { goto top }; @"},
	{"runtime/time.go", "type timer struct {", "@ simProcess *SimProcess"},
	{"runtime/time.go", "t := new(timeTimer)", "@; t.simProcess = getg().simProcess"},
	{"runtime/time.go", "if t.period > 0 {", "if t.period > 0 && (t.simProcess == nil || !t.simProcess.killed) {"},
	{"runtime/time.go", "gp.bubble = bubble", "@; gp.simProcess = t.simProcess"},
	{"runtime/time.go", "gp.bubble = nil", "@; gp.simProcess = nil"},
	{"runtime/time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64) {", "@ if simSeeded() { return simNow() }"},
	{"time/time.go", "var startNano int64 = runtimeNano() - 1", "var startNano int64"},

	// A context cancels its children in the order of their creation. That of its map depends on their addresses.
	{"context/context.go", `"sync/atomic"`, `@; "maps"; "slices"`},
	{"context/context.go", "children map[canceler]struct{}", "simChildren int; children map[canceler]int"},
	{"context/context.go", "make(map[canceler]struct{})", "map[canceler]int{}"},
	{"context/context.go", "p.children[child] = struct{}{}", "p.simChildren++; p.children[child] = p.simChildren"},
	{"context/context.go", "for child := range c.children {",
		"for _, child := range slices.SortedFunc(maps.Keys(c.children), func(a, b canceler) int { return c.children[a] - c.children[b] }) {"},

	// Speed only: a run lasts a second, so page faults and stack growth would take much of its time.
	{"runtime/mem_linux.go", "if debug.disablethp != 0 {", "sysHugePageOS(v, n); @"},
	{"runtime/stack.go", "var startingStackSize uint32 = fixedStack", "var startingStackSize uint32 = 16 << 10"},
	{"runtime/proc.go", "newg = malg(stackMin)", "newg = malg(int32(startingStackSize))"},
}
