// SPDX-License-Identifier: Apache-2.0

// worker.go: runs one plan in a child process, so that it starts from the same state every time and can crash or hang.

package runner

import (
	"bytes"
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/pprof"
	"strings"
	"syscall"
	"time"

	"rocketd/internal/testing/sim/check"
	"rocketd/internal/testing/sim/cluster"
	"rocketd/internal/testing/sim/plan"
)

// WorkerEnv is set in a child process, which must then call Work.
const WorkerEnv = "ROCKETD_SIM_WORKER"

// startMs is the wall time at which every simulation starts.
const startMs = 1_800_000_000_000

// The kinds of violations that the parent finds.
const (
	busyLoop    check.Kind = "busy-loop"
	overLimit   check.Kind = "over-limit"
	notReplayed check.Kind = "not-replayed"
)

type request struct {
	Plan       plan.Plan
	Log        bool
	History    string // the file in which the history is saved, if any
	Subject    string // of the timeline; empty for that of each violation
	CPUProfile string
}

type outcome struct {
	cluster.Result
	Timelines map[string]string // by subject
	cpu       time.Duration
}

// Work reads a request from standard input, writes its outcome to standard output and exits. simulate is sched.Simulate.
func Work(simulate func(seed uint64, f func())) {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	var req request
	must(json.NewDecoder(os.Stdin).Decode(&req))
	log := io.Discard
	if req.Log {
		log = os.Stderr
	}
	if req.CPUProfile != "" {
		file, err := os.Create(req.CPUProfile)
		must(err)
		must(pprof.StartCPUProfile(file))
	}
	runtime.MemProfileRate = 0
	cryptorand.Reader = rand.NewChaCha8([32]byte{})
	simulate(plan.Rand(req.Plan.Seed, fmt.Sprint("schedule ", req.Plan.Schedule)).Uint64(), func() {
		time.Sleep(time.Until(time.UnixMilli(startMs)))
		go sendHeartbeats()
		result, history := cluster.Run(req.Plan, log)
		o := outcome{Result: result, Timelines: map[string]string{}}
		for _, v := range result.Violations {
			o.Timelines[v.Subject] = history.Timeline(v.Subject)
		}
		if req.Subject == allSubjects {
			o.Timelines[allSubjects] = history.Timeline("")
		} else if req.Subject != "" {
			o.Timelines[req.Subject] = history.Timeline(req.Subject)
		}
		pprof.StopCPUProfile()
		if req.History != "" {
			must(history.Save(req.History))
		}
		must(json.NewEncoder(os.Stdout).Encode(o))
		os.Exit(0)
	})
}

// execute runs a request in a worker. A worker that fails is a violation.
func (r *runner) execute(req request) (o outcome) {
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	limits := fmt.Sprintf(`ulimit -t %.0f; exec "$@"`, r.cpuLimit.Seconds())
	if r.memoryMB > 0 {
		limits = fmt.Sprintf("ulimit -d %d; %s", r.memoryMB<<10, limits)
	}
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", limits, "sh"}, r.command...)...)
	cmd.Env = []string{WorkerEnv + "=1", "GOMAXPROCS=1", "GOGC=off", "GODEBUG=gcshrinkstackoff=1,adaptivestackstart=0", "TZ=UTC", "HOME=/home/sim"}
	if dir := os.Getenv("GOCOVERDIR"); dir != "" {
		cmd.Env = append(cmd.Env, "GOCOVERDIR="+dir)
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the stacks
	cmd.WaitDelay = time.Minute
	input, _ := json.Marshal(req) // cannot fail for these types
	var stderr strings.Builder
	var stdout watchdog
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), &stdout, &stderr
	err := cmd.Start()
	if err == nil {
		go func() { abort(stdout.watch(ctx, cmd.Process.Pid)) }()
		err = cmd.Wait()
	}
	if err == nil {
		err = json.Unmarshal(stdout.output.Bytes(), &o)
	}
	if state := cmd.ProcessState; state != nil {
		o.cpu = state.UserTime() + state.SystemTime()
	}
	if req.Log {
		r.printf("%s", stderr.String())
	}
	if err == nil {
		return o
	}
	dump := stderr.String()
	cause := fatalLine.FindString(dump)
	v := check.Violation{Kind: cluster.Panicked, At: time.Duration(stdout.output.Len()) * heartbeatInterval,
		Text: fmt.Sprintf("the worker failed after %.1f CPU s (%v) %s", o.cpu.Seconds(), cmp.Or(context.Cause(ctx), err), cause)}
	switch {
	case errors.Is(context.Cause(ctx), errBusyLoop):
		v.Kind, dump = busyLoop, activeStacks(dump)
	case ctx.Err() != nil || cmd.ProcessState.ExitCode() < 0 || strings.HasSuffix(cause, "memory"):
		v.Kind = overLimit
	}
	o.Violations, o.Timelines = []check.Violation{v}, map[string]string{"": dump}
	return o
}

var fatalLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)
