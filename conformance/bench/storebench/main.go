// SPDX-License-Identifier: Apache-2.0

// Package storebench compares the store with baselines: appends with plain file writes, synchronous flush with a bare
// fsync, and sends during a metadata save or a cold read with undisturbed sends.
// `make bench-store` runs it.
package storebench

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
)

// The flags, which Main describes.
var (
	count, appends, syncs, pace, coldMiB int
	only, profiles                       string
	sendFor                              time.Duration
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&count, "rounds", 4, "number of measured rounds")
	flag.StringVar(&only, "only", "", "comma-separated parts to run: append, sync, offsets, cold; empty: all")
	flag.IntVar(&appends, "n", 300_000, "append: messages per round")
	flag.IntVar(&syncs, "syncs", 2000, "sync: messages per round with one writer; 20 times as many with 128")
	flag.IntVar(&pace, "rate", 5000, "offsets and cold: sends per second")
	flag.DurationVar(&sendFor, "send", 5*time.Second, "offsets: duration of each measurement")
	flag.IntVar(&coldMiB, "cold", 4096, "MiB of message bodies to read cold")
	flag.StringVar(&profiles, "cpuprofile", "", "file for a profile of append and sync, which run in this process")
	benchrun.Main("", runWithProfile)
}

// row is one measurement and its baseline. Its goal is a target for their ratio.
type row struct {
	name, unit  string
	goal        string
	ours, floor rounds.Values
}

func (r *row) add(ours, floor float64) {
	r.ours, r.floor = append(r.ours, ours), append(r.floor, floor)
}

// part is a group of measurements. run gets an empty directory.
type part struct {
	name string
	run  func(dir string) ([]*row, error)
}

var parts = []part{{"append", measureAppend}, {"sync", measureSync}, {"offsets", measureOffsets}, {"cold", measureCold}}

func runWithProfile() error {
	stop, err := profile(profiles)
	if err != nil {
		return err
	}
	return errors.Join(run(), stop())
}

func run() error {
	fmt.Print(rounds.Header("", "result", "baseline", "ratio", "goal"))
	for _, p := range parts {
		if !benchrun.Selected(only, p.name) {
			continue
		}
		dir, err := os.MkdirTemp("", "storebench")
		if err != nil {
			return err
		}
		found, err := p.run(dir)
		if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		for _, r := range found {
			name := r.name + ", " + r.unit
			fmt.Print(rounds.Row(name, r.ours.Spread(), r.floor.Spread(), rounds.Ratio(r.ours.Median(), r.floor.Median()), r.goal))
		}
	}
	return nil
}
