// SPDX-License-Identifier: Apache-2.0

// Package mixed measures the Broker under a sustained mixed load, and under more sends than the disk can write.
// `make bench-mixed` runs it.
package mixed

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
	duration      time.Duration
	grpc          bool
	only, against string
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.DurationVar(&duration, "d", 10*time.Minute, "how long the mixed load runs at half of the peak")
	flag.BoolVar(&grpc, "grpc", true, "use gRPC for a third of the mixed load's sends and deliveries")
	flag.StringVar(&only, "only", "", "run only mixed or overload")
	flag.StringVar(&against, "against", "", "measure only the peak of the mixed load, alternately with this git revision, and print the ratio")
	benchrun.Main("", run)
}

// row is one result. Its goal is a performance target.
type row struct{ name, value, goal string }

// mixedBroker lets one topic accept all message types.
var mixedBroker = target.Options{Broker: benchrun.AsyncFlush(nil), Proxy: map[string]any{"enableTopicMessageTypeCheck": false}}

var parts = []struct {
	name   string
	run    func(*target.Cluster) ([]row, error)
	broker target.Options
}{
	{"mixed", measureMixed, mixedBroker},
	{"overload", measureOverload, target.Options{Broker: map[string]string{"flushDiskType": "SYNC_FLUSH"}}},
}

func run() error {
	if against != "" {
		return comparePeaks(against)
	}
	for _, p := range parts {
		if only != "" && only != p.name {
			continue
		}
		var rows []row
		err := benchrun.WithCluster(p.broker, func(c *target.Cluster) (err error) {
			rows, err = p.run(c)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		for _, r := range rows {
			fmt.Printf("| %s | %s | %s |\n", r.name, r.value, r.goal)
		}
	}
	return nil
}

// load runs a `mqtools bench` load against the Broker.
func load(c *target.Cluster, args ...string) (*bench.Result, error) {
	return benchrun.ResultOf(benchrun.BrokerOf(c).Load(args...))
}

// touchMemory calls rounds.TouchMemory, except in trial runs of less than a minute.
func touchMemory() {
	if duration >= time.Minute {
		rounds.TouchMemory(rounds.Touched)
	}
}
