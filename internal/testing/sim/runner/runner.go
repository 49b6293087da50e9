// SPDX-License-Identifier: Apache-2.0

// Package runner is the simulator's command: it runs plans in parallel processes, and reports and shrinks failures.
package runner

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"rocketd/internal/testing/sim/check"
	"rocketd/internal/testing/sim/plan"
)

const (
	replayCommand    = "sh internal/testing/sim/run -shrink 0 "
	progressInterval = 30 * time.Second
	maxTimelineLines = 80
)

type runner struct {
	options
	command []string

	mu        sync.Mutex
	out       io.Writer
	summary   *summary
	explained map[check.Kind]bool
}

// Main runs a command line, and returns 0, 1 after a violation, or 2 after another error. command starts a worker.
func Main(command, args []string, out io.Writer) int {
	o, err := parseOptions(args, out)
	r := &runner{options: o, command: command, out: out, summary: newSummary(), explained: map[check.Kind]bool{}}
	if err == nil {
		err = r.sweep()
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
	case err != nil:
		fmt.Fprintln(out, "sim:", err)
		return 2
	case !r.printPlans:
		r.summary.print(out)
	}
	if unreached := r.summary.unreached(); r.ci && r.runs == 0 && len(unreached) > 0 {
		fmt.Fprintln(out, "FAIL: the fixed seeds no longer reach these paths; add a regression plan for each:", unreached)
		return 1
	}
	if rare := r.rareChecks(); len(rare) > 0 {
		fmt.Fprintln(out, "FAIL: these checks hardly apply:", strings.Join(rare, "; "))
		return 1
	}
	return min(r.summary.total.failed, 1)
}

// rareChecks describes the checks that should have applied more often in this sweep.
func (r *runner) rareChecks() []string {
	const minRuns = 100
	defaultPlans := r.pinFlags == "" && r.planFile == "" && !r.regressions && !r.ci
	switch {
	case r.isRepresentative():
		return r.summary.counts.Rare()
	case defaultPlans && r.summary.total.runs >= minRuns:
		return r.summary.counts.RareSends()
	}
	return nil
}

// isRepresentative reports whether the sweep has run the plans in which every check must apply.
func (r *runner) isRepresentative() bool {
	const minSeeds = 25
	complete := r.pinFlags == "" && r.duration == 0 && !r.printPlans && r.summary.total.failed == 0
	return r.ci && complete && (r.runs == 0 || r.runs >= minSeeds)
}

func (r *runner) printf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, format, args...)
}

func (r *runner) sweep() error {
	var running sync.WaitGroup
	defer running.Wait()
	terminated := make(chan os.Signal, 1)
	if r.duration > 0 { // SIGTERM ends a timed sweep early, with its summary
		signal.Notify(terminated, syscall.SIGTERM)
		defer signal.Stop(terminated)
	}
	slots, start, reported := make(chan struct{}, r.workers), time.Now(), time.Now()
	return r.eachJob(func(j job) bool {
		if r.printPlans {
			r.printf("%s", j.plan.JSON())
			return r.duration == 0
		}
		slots <- struct{}{}
		r.mu.Lock()
		total := r.summary.total
		r.mu.Unlock()
		if len(terminated) > 0 || r.failFast && total.failed > 0 || r.duration > 0 && time.Since(start) > r.duration {
			return false
		}
		if time.Since(reported) > progressInterval {
			reported = time.Now()
			r.printf("%v: %d runs, %d faults, %d failed; next is %s\n", time.Since(start).Round(time.Second), total.runs, total.faults, total.failed, j.name)
		}
		running.Go(func() { r.run(j); <-slots })
		return true
	})
}

func (r *runner) run(j job) {
	req := request{Plan: j.plan, Log: r.log, Subject: r.subject}
	if r.cpuProfile != "" {
		req.CPUProfile = r.cpuProfile + j.name
	}
	if r.histories != "" {
		req.History = filepath.Join(r.histories, j.name+".history")
	}
	o := r.execute(req)
	if r.subject != "" {
		r.printf("%s", o.Timelines[r.subject])
	}
	if j.twice {
		if again := r.execute(request{Plan: j.plan}); again.Hash != o.Hash {
			j.flags += " -twice"
			o.Violations = append(o.Violations, check.Violation{Kind: notReplayed, Text: fmt.Sprintf("the hashes of two runs are %x and %x", o.Hash, again.Hash)})
		}
	}
	r.mu.Lock()
	r.summary.add(j, o)
	first := slices.IndexFunc(o.Violations, func(v check.Violation) bool { return !r.explained[v.Kind] })
	if first >= 0 {
		r.explained[o.Violations[first].Kind] = true
	}
	r.mu.Unlock()
	if len(o.Violations) > 0 {
		r.report(j, o)
	}
	if first >= 0 {
		r.explain(j, o, o.Violations[first])
	}
}

func label(v check.Violation) string { return strings.TrimSuffix(string(v.Kind)+"/"+v.Workload, "/") }

func describe(v check.Violation) string {
	return fmt.Sprintf("  %s at %.3f: %s\n", label(v), v.At.Seconds(), v.Text)
}

// report prints a failure, and saves its plan and timelines.
func (r *runner) report(j job, o outcome) {
	var list, timelines string
	for _, v := range o.Violations {
		list += describe(v)
		timelines += describe(v) + o.Timelines[v.Subject] + "\n"
	}
	r.save(j.name+".json", j.plan.JSON())
	file := r.save(j.name+".txt", []byte(timelines))
	r.printf("FAIL %s (%s, %s): %s\n%s", j.name, j.plan.Mode, file, replayCommand+j.flags, list)
}

// explain prints the shrunk plan and the timeline of a violation.
func (r *runner) explain(j job, o outcome, v check.Violation) {
	heading := "Timeline of " + j.name + ":\n"
	if r.shrinkRuns > 0 && v.Kind != notReplayed && v.Kind != overLimit && v.Kind != busyLoop {
		shrunk := plan.Shrink(j.plan, r.shrinkRuns, func(p plan.Plan) bool {
			next := r.execute(request{Plan: p})
			i := slices.IndexFunc(next.Violations, func(other check.Violation) bool { return label(other) == label(v) })
			if i >= 0 {
				o, v = next, next.Violations[i]
			}
			return i >= 0
		}).JSON()
		heading = fmt.Sprintf("Shrunk plan of %s: %s-plan %s\n%s", j.name, replayCommand, r.save(j.name+"-shrunk.json", shrunk), shrunk)
	}
	lines := slices.Collect(strings.Lines(o.Timelines[v.Subject]))
	if len(lines) > maxTimelineLines {
		lines = slices.Replace(lines, maxTimelineLines/2, len(lines)-maxTimelineLines/2, "...\n")
	}
	r.printf("%s%s%s\n", heading, describe(v), strings.Join(lines, ""))
}

func (r *runner) save(name string, data []byte) (file string) {
	file = filepath.Join(r.dir, name)
	if err := errors.Join(os.MkdirAll(r.dir, 0o755), os.WriteFile(file, data, 0o644)); err != nil {
		r.printf("sim: %v\n", err)
	}
	return file
}
