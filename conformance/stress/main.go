// SPDX-License-Identifier: Apache-2.0

// Command stress repeats the new and changed tests with the race detector, to find flaky tests before they land. It runs
// in the root of the repository, through `make stress`, and exits with 1 if any round fails.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// raceSkipFile lists the packages and tests that run without the race detector.
const raceSkipFile = ".ci/race-skip.txt"

// workers is more than the cores of a small machine, so that the tests also run while others compete for the CPU.
const workers = 3

var skippedTest = regexp.MustCompile(`(?m)^ *--- SKIP: (\S+)`)

type options struct {
	base   string
	rounds int
	limit  time.Duration
}

// job is a set of tests that one test binary runs.
type job struct {
	dir     string
	race    bool
	tests   []string
	program string

	// The scheduler's mutex guards these.
	running bool
	failed  bool
	passed  int // rounds
	spent   time.Duration
	skipped []string // the tests that the first round skipped
}

func main() {
	var o options
	flag.StringVar(&o.base, "base", "HEAD", "repeat the tests that differ from this commit")
	flag.IntVar(&o.rounds, "rounds", 50, "how often to run each test")
	flag.DurationVar(&o.limit, "time", 10*time.Minute, "start no further round after this time; every test runs at least once")
	flag.Parse()
	if err := stress(os.Stdout, o); err != nil {
		fmt.Fprintln(os.Stderr, "stress:", err)
		os.Exit(1)
	}
}

func stress(out io.Writer, o options) error {
	jobs, err := plan(o.base)
	if err != nil {
		return err
	}
	if len(jobs) == 0 {
		fmt.Fprintf(out, "No test has changed since %s, so nothing was run.\n", o.base)
		return nil
	}
	programs, err := os.MkdirTemp("", "stress")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(programs) }()
	for i, j := range jobs {
		fmt.Fprintf(out, "Compiling %s\n", j)
		j.program = filepath.Join(programs, fmt.Sprint(i, ".test"))
		if err := j.compile(); err != nil {
			return err
		}
	}
	s := scheduler{out: out, rounds: o.rounds, deadline: time.Now().Add(o.limit), jobs: jobs}
	var all sync.WaitGroup
	for range workers {
		all.Go(s.work)
	}
	all.Wait()
	for _, j := range jobs {
		fmt.Fprintf(out, "%s: %d of %d rounds passed\n", j, j.passed, o.rounds)
		if len(j.skipped) > 0 {
			fmt.Fprintf(out, "  skipped, so not tested: %s\n", strings.Join(j.skipped, ", "))
		}
		if j.failed {
			err = errors.Join(err, fmt.Errorf("%s: round %d failed", j, j.passed+1))
		}
	}
	return err
}

// plan returns up to two jobs for each package. Conformance tests run without the race detector, because their servers
// are other processes and rocketmq-client-go has data races of its own.
func plan(base string) ([]*job, error) {
	changed, err := changedTests(base)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(raceSkipFile)
	if err != nil {
		return nil, err
	}
	exceptions := append(strings.Split(string(text), "\n"), "rocketd/conformance")
	var jobs []*job
	for _, dir := range slices.Sorted(maps.Keys(changed)) {
		with, without := &job{dir: dir, race: true}, &job{dir: dir}
		for _, test := range changed[dir] {
			exempts := func(line string) bool { return line == test || strings.HasPrefix("rocketd/"+dir+"/", line+"/") }
			if slices.ContainsFunc(exceptions, exempts) {
				without.tests = append(without.tests, test)
			} else {
				with.tests = append(with.tests, test)
			}
		}
		jobs = append(jobs, with, without)
	}
	return slices.DeleteFunc(jobs, func(j *job) bool { return len(j.tests) == 0 }), nil
}

func (j *job) String() string {
	if j.race {
		return fmt.Sprintf("%s (%d tests)", j.dir, len(j.tests))
	}
	return fmt.Sprintf("%s (%d tests, without the race detector)", j.dir, len(j.tests))
}

func (j *job) compile() error {
	cmd := exec.Command("go", "-C", j.dir, "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", j.program)
	if j.race {
		cmd.Args = append(cmd.Args, "-race")
		cmd.Env = append(os.Environ(), "CGO_ENABLED=1")
	}
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compiling %s: %w\n%s", j.dir, err, text)
	}
	return nil
}

// scheduler gives each job the same share of the time, so that a slow package does not take the rounds of a quick one.
type scheduler struct {
	rounds   int
	deadline time.Time

	mu   sync.Mutex
	out  io.Writer
	jobs []*job
}

func (s *scheduler) work() {
	for j := s.next(); j != nil; j = s.next() {
		began := time.Now()
		cmd := exec.Command(j.program, "-test.v", "-test.paniconexit0", "-test.timeout=25m", "-test.parallel=4",
			"-test.run=^("+strings.Join(j.tests, "|")+")$")
		cmd.Dir = j.dir
		text, err := cmd.CombinedOutput()
		s.finish(j, time.Since(began), text, err)
	}
}

// next claims the job that has had the least time. It returns nil if no idle job needs another round.
func (s *scheduler) next() *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortStableFunc(s.jobs, func(a, b *job) int { return cmp.Compare(a.spent, b.spent) })
	rounds := s.rounds
	if time.Now().After(s.deadline) {
		rounds = 1
	}
	for _, j := range s.jobs {
		if !j.running && !j.failed && j.passed < rounds {
			j.running = true
			return j
		}
	}
	return nil
}

func (s *scheduler) finish(j *job, took time.Duration, output []byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	j.running = false
	j.spent += took
	if err != nil {
		j.failed = true
		fmt.Fprintf(s.out, "%s: round %d failed: %v\n%s\n", j, j.passed+1, err, output)
		return
	}
	j.passed++
	if j.passed == 1 {
		for _, match := range skippedTest.FindAllSubmatch(output, -1) {
			j.skipped = append(j.skipped, string(match[1]))
		}
		fmt.Fprintf(s.out, "%s: the first round passed in %.1f s\n", j, took.Seconds())
	}
}
