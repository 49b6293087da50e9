// SPDX-License-Identifier: Apache-2.0

// summary.go: the totals of a sweep.

package runner

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/internal/testing/sim/check"
)

const maxExamples = 6

type totals struct {
	runs, failed, faults int
	simulated, cpu       time.Duration
}

func (t totals) plus(o outcome) totals {
	for _, n := range o.Faults {
		t.faults += n
	}
	return totals{t.runs + 1, t.failed + min(len(o.Violations), 1), t.faults, t.simulated + o.Duration, t.cpu + o.cpu}
}

type summary struct {
	total                     totals
	rows                      map[string]totals
	faults, paths, operations map[string]int
	violations                map[string][]string // the names of the runs, by kind and workload
	counts                    check.Counts
	twice                     int
}

func newSummary() *summary {
	return &summary{rows: map[string]totals{}, faults: map[string]int{}, paths: map[string]int{}, operations: map[string]int{},
		violations: map[string][]string{}, counts: check.NewCounts()}
}

func (s *summary) add(j job, o outcome) {
	s.total = s.total.plus(o)
	rows := []string{"mode " + string(j.plan.Mode), fmt.Sprint("Brokers: ", j.plan.Groups*j.plan.Replicas)}
	if j.plan.Defaults {
		rows = append(rows, "defaults")
	}
	for _, name := range j.plan.Workloads {
		rows = append(rows, "workload "+name)
	}
	for _, row := range rows {
		s.rows[row] = s.rows[row].plus(o)
	}
	addCounts(s.faults, o.Faults)
	s.counts.Add(o.Counts)
	addCounts(s.paths, o.Paths)
	addCounts(s.operations, o.Operations)
	for _, v := range o.Violations {
		s.violations[label(v)] = append(s.violations[label(v)], j.name)
	}
	if j.twice {
		s.twice++
	}
}

func addCounts(sum, counts map[string]int) {
	for name, n := range counts {
		sum[name] += n
	}
}

func (s *summary) unreached() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.paths)), func(name string) bool { return s.paths[name] > 0 })
}

func (s *summary) print(w io.Writer) {
	fmt.Fprintf(w, "%-26s %6s %6s %7s %12s %8s %13s\n", "", "runs", "failed", "faults", "simulated s", "CPU s", "faults/CPU s")
	row := func(name string, t totals) {
		fmt.Fprintf(w, "%-26s %6d %6d %7d %12.0f %8.1f %13.1f\n", name, t.runs, t.failed, t.faults, t.simulated.Seconds(), t.cpu.Seconds(), float64(t.faults)/t.cpu.Seconds())
	}
	if s.total.runs > 1 {
		for _, name := range slices.Sorted(maps.Keys(s.rows)) {
			row(name, s.rows[name])
		}
	}
	row("total", s.total)
	fmt.Fprintf(w, "Faults:%s\nPaths:%s\nOperations:%s\n", check.FormatCounts(s.faults), check.FormatCounts(s.paths), check.FormatCounts(s.operations))
	fmt.Fprintln(w, s.counts)
	if s.twice > 0 {
		fmt.Fprintf(w, "Plans that ran twice: %d\n", s.twice)
	}
	for _, name := range slices.Sorted(maps.Keys(s.violations)) {
		runs := s.violations[name]
		fmt.Fprintf(w, "Violation %s (%d): %s\n", name, len(runs), strings.Join(runs[:min(len(runs), maxExamples)], " "))
	}
}
