// SPDX-License-Identifier: Apache-2.0

// Package neighbour measures one tenant's send latency alone and while another tenant floods the Broker, with and
// without a rate limit. The target is a p99 at most twice that without the flood. `make bench-neighbour`
// runs it.
package neighbour

import (
	"errors"
	"flag"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"rocketd/cmd/mqtools/bench"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
)

// The flags, which Main describes.
var (
	count    int
	duration time.Duration
	limit    string
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&count, "rounds", 5, "number of measured rounds")
	flag.DurationVar(&duration, "d", 2*time.Second, "duration of each measurement")
	flag.StringVar(&limit, "limit", "2000", "rate limit of the flooding tenant")
	benchrun.Main("", run)
}

// lead is how long the flood runs before the measurement.
const lead = 300 * time.Millisecond

// scenario is one row of the results.
type scenario struct {
	name, flooded          string // flooded is the flood's topic; empty: no flood
	p50Ms, p99Ms, admitted rounds.Values
}

func run() error {
	return benchrun.WithCluster(target.Options{Broker: benchrun.AsyncFlush(map[string]string{"sendLimits": "topic:limited=" + limit})}, compare)
}

func compare(c *target.Cluster) error {
	alone, limited, free := &scenario{name: "no flood"}, &scenario{name: "a flood limited to " + limit, flooded: "limited"}, &scenario{name: "a flood without a limit", flooded: "free"}
	// the unlimited flood runs last because it keeps the disk busy for a long time
	for _, inTurns := range [][]*scenario{{alone, limited}, {free}} {
		for round := range count {
			for _, s := range inTurns {
				if err := s.measure(benchrun.BrokerOf(c)); err != nil {
					return fmt.Errorf("with %s: %w", s.name, err)
				}
				rounds.PrintRound(round, s.name, "p99 ms: "+rounds.Figure(s.p99Ms[round]))
			}
		}
	}
	fmt.Print("| 1,000 sends/s with | p50 ms | p99 ms | p99 / alone | flood messages stored per second |\n|---|---|---|---|---|\n")
	for _, s := range []*scenario{alone, limited, free} {
		fmt.Printf("| %s | %s | %s | %s | %s |\n", s.name, s.p50Ms.Spread(), s.p99Ms.Spread(), rounds.Ratio(s.p99Ms.Median(), alone.p99Ms.Median()), s.admitted.Spread())
	}
	return nil
}

func (s *scenario) measure(server benchrun.Server) error {
	var noise errgroup.Group
	var flood *bench.Result
	if s.flooded != "" {
		noise.Go(func() (err error) {
			flood, err = benchrun.ResultOf(server.Load("send", "-t", s.flooded, "-d", (duration + 2*lead).String()))
			return err
		})
		time.Sleep(lead)
	}
	quiet, err := benchrun.CleanResultOf(server.Load("send", "-t", "quiet", "-c", "1", "-r", "1000", "-d", duration.String()))
	if err = errors.Join(err, noise.Wait()); err != nil {
		return err
	}
	s.p50Ms, s.p99Ms = append(s.p50Ms, quiet.P50Ms), append(s.p99Ms, quiet.P99Ms)
	if flood != nil {
		s.admitted = append(s.admitted, flood.PerSecond)
	}
	return nil
}
