// SPDX-License-Identifier: Apache-2.0

// Package failoverbench compares replica groups of rocketd and Apache RocketMQ 5.5.1: replicated sends per second, the time
// from kill -9 of the master to the first acknowledged send, and the pauses that official clients see.
// It writes the pauses to docs/reference/component-benchmarks.md. `make bench-failover` runs it.
package failoverbench

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"syscall"
	"time"

	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
)

// The flags, which Main describes.
var (
	count                    int
	withJava, keep, parallel bool
	warmUp, duration         time.Duration
	heap, part, modes, only  string
	lastRelease              string
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&count, "rounds", 3, "number of measured loads, and of kills")
	flag.BoolVar(&withJava, "java", true, "also measure Java; if false, the page is not updated")
	flag.DurationVar(&warmUp, "warm-up", 20*time.Second, "duration of the warm-up load on a Java group")
	flag.DurationVar(&duration, "d", 3*time.Second, "duration of each measured load")
	flag.StringVar(&heap, "heap", "2g", "heap of each Java Broker")
	flag.StringVar(&part, "part", "", "servers, pauses or kubernetes; empty: the first two")
	flag.StringVar(&modes, "modes", "", "measure pauses in the modes whose name contains this text, and update no page; empty: electionVoters and Java")
	flag.StringVar(&only, "events", "", "measure pauses only for the events whose name contains this text, and update no page")
	flag.BoolVar(&parallel, "parallel", false, "kubernetes: run the scenarios at the same time. -modes and -events are patterns of scenarios and steps")
	flag.StringVar(&lastRelease, "last-release", "", "kubernetes: the directory of the last release, unpacked; empty: build it")
	flag.BoolVar(&keep, "keep", false, "keep the servers' logs and stores")
	benchrun.Main(benchrun.ComponentPage, run)
}

// result holds the measurements of one kind of server in one mode.
type result struct{ rate, failover rounds.Values }

func run() error {
	if part == "kubernetes" {
		return measureKubernetes()
	}
	if part != "" && part != "servers" && part != "pauses" {
		return fmt.Errorf("-part %s: must be servers, pauses or kubernetes", part)
	}
	if part != "pauses" {
		if err := compareServers(); err != nil || part != "" {
			return err
		}
	}
	return comparePauses()
}

func comparePauses() error {
	var tables []string
	for i, m := range []mode{votersMode, controllerMode, dledgerMode, controllerMode} {
		kind := target.Binary
		if i == 3 {
			kind = target.Java
		}
		selected := kind == target.Java || m == votersMode // the page compares these two
		if modes != "" {
			selected = strings.Contains(fmt.Sprint(kind, " ", m), modes)
		}
		if !selected || (kind == target.Java && !withJava) {
			continue
		}
		table, err := measurePauses(m, kind)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", m, kind, err)
		}
		tables = append(tables, table)
	}
	if !withJava || modes+only != "" {
		return nil
	}
	return benchrun.Publish("bench-failover FAILOVERBENCH=-part=pauses", strings.Join(tables, "\n"))
}

// sizeOf is the smallest group that can fail over.
func sizeOf(m mode) int {
	if m == controllerMode {
		return 2
	}
	return 3
}

func compareServers() error {
	fmt.Print(rounds.Header("", "rocketd", "Java", "rocketd / Java", "goal"))
	row := func(name string, ours, java rounds.Values, goal string) {
		ratio := rounds.Ratio(ours.Median(), java.Median())
		fmt.Print(rounds.Row(name, ours.Spread(), java.Spread(), ratio, goal))
	}
	for _, m := range []mode{controllerMode, dledgerMode} {
		var java result
		ours, err := measure(m, target.Binary)
		if err == nil && withJava {
			java, err = measure(m, target.Java)
		}
		if err != nil {
			return err
		}
		name := fmt.Sprintf("%s, %d Brokers", m, sizeOf(m))
		row(name+": `kill -9` of the master to the first acknowledged send, s", ours.failover, java.failover, "ratio <= 0.5")
		row(name+": replicated sends, messages/s", ours.rate, java.rate, "ratio >= 2.5")
	}
	return nil
}

func measure(m mode, kind target.Kind) (r result, err error) {
	g := &group{mode: m, kind: kind, size: sizeOf(m)}
	defer func() {
		if err = errors.Join(err, g.close(err != nil)); err != nil {
			err = fmt.Errorf("%s, %s: %w", m, kind, err)
		}
	}()
	if err := g.start(); err != nil {
		return r, err
	}
	if kind == target.Java {
		if _, err := g.load(warmUp); err != nil {
			return r, err
		}
	}
	for range count {
		rounds.TouchMemory(rounds.Touched / 2)
		syscall.Sync() // keeps earlier writeback out of the measurement
		rate, err := g.measureRate()
		if err != nil {
			return r, err
		}
		r.rate = append(r.rate, rate)
	}
	for range count {
		took, err := g.measureFailover()
		if err != nil {
			return r, err
		}
		r.failover = append(r.failover, took.Seconds())
	}
	return r, nil
}
