// SPDX-License-Identifier: Apache-2.0

// Package curves measures how the Broker's throughput, latency and CPU time scale with one parameter at a time:
// connections, sends in flight, message size, topics and backlog. `make bench-curves` runs it.
package curves

import (
	"flag"
	"fmt"
	"time"

	"rocketd/cmd/mqtools/bench"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
)

// The flags, which Main describes.
var (
	count    int
	duration time.Duration
	only     string
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&count, "rounds", 3, "number of measured rounds")
	flag.DurationVar(&duration, "d", 2*time.Second, "duration of each point")
	flag.StringVar(&only, "only", "", "comma-separated curves to measure: connections, in-flight, body, topics, backlog; empty: all")
	benchrun.Main("", run)
}

func run() error {
	for _, c := range curves {
		if !benchrun.Selected(only, c.name) {
			continue
		}
		began := time.Now()
		if err := benchrun.WithCluster(target.Options{Broker: benchrun.AsyncFlush(nil)}, c.measure); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		fmt.Printf("%s: %.0f s\n%s", c.name, time.Since(began).Seconds(), c.table())
		if c.goal != nil {
			fmt.Println(c.goal(c))
		}
	}
	return nil
}

// measure runs all points in each round, on a Broker that is started for this curve.
func (c *curve) measure(cluster *target.Cluster) error {
	for round := range count {
		before := 0
		for i, x := range c.points {
			if err := c.measurePoint(benchrun.BrokerOf(cluster), i, step{round, before, x}); err != nil {
				return err
			}
			before = x
		}
	}
	return nil
}

func (c *curve) measurePoint(broker benchrun.Server, point int, p step) error {
	load := func(args []string) (*bench.Result, error) {
		return benchrun.CleanResultOf(broker.Load(args...))
	}
	var before []string
	if c.prepare != nil {
		before = c.prepare(p)
	}
	if before != nil {
		if _, err := load(before); err != nil {
			return fmt.Errorf("before %s: %w", label(p.x), err)
		}
		time.Sleep(c.pause)
	}
	for _, s := range c.series {
		rounds.TouchMemory(rounds.Touched)
		r, err := load(s.load(p))
		if err != nil {
			return fmt.Errorf("%s at %s: %w", s.name, label(p.x), err)
		}
		for _, f := range metrics {
			s.add(f.title, point, f.of(r))
		}
		rounds.PrintRound(p.round, c.axis+": "+label(p.x), s.name, "messages/s: "+rounds.Figure(r.PerSecond))
	}
	return nil
}
