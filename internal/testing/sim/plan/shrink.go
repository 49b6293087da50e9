// SPDX-License-Identifier: Apache-2.0

// shrink.go: removes the parts of a failing plan that the failure does not need.

package plan

import "slices"

// schedulesPerCandidate is above 1 because each removal shifts the timing, which can hide the failure.
const schedulesPerCandidate = 2

// Shrink returns a smaller plan for which fails has returned true, or p. It calls fails at most maxRuns times.
func Shrink(p Plan, maxRuns int, fails func(Plan) bool) Plan {
	try := func(candidate Plan, schedules int) bool {
		for ; schedules > 0 && maxRuns > 0 && candidate.validate() == nil; schedules-- {
			if maxRuns--; fails(candidate) {
				p = candidate
				return true
			}
			candidate.Schedule++
		}
		return false
	}
	// Cutting the end leaves the timing of the rest unchanged, so one schedule is enough.
	for needed := 0; needed < len(p.Faults); {
		if half := (needed + len(p.Faults)) / 2; !try(p.withoutFaults(half, len(p.Faults)), 1) {
			needed = half + 1
		}
	}
	for i := range slices.Backward(p.Workloads) {
		candidate := p
		candidate.Workloads = slices.Delete(slices.Clone(p.Workloads), i, i+1)
		try(candidate, schedulesPerCandidate)
	}
	for step := len(p.Faults) - 1; step > 0; step /= 2 {
		for end := len(p.Faults) - 1; end > 0; end -= step {
			try(p.withoutFaults(max(end-step, 0), end), schedulesPerCandidate)
		}
	}
	if candidate := p; p.ClockSkewMs > 0 {
		candidate.ClockSkewMs = 0
		try(candidate, schedulesPerCandidate)
	}
	return p
}

// withoutFaults removes a range of faults. The later ones keep their times.
func (p Plan) withoutFaults(from, end int) Plan {
	removed := p.Faults[from:end]
	if p.Faults = slices.Concat(p.Faults[:from], p.Faults[end:]); from < len(p.Faults) {
		for _, f := range removed {
			p.Faults[from].AfterMs += f.AfterMs
		}
	}
	return p
}
