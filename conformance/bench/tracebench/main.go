// SPDX-License-Identifier: Apache-2.0

// Package tracebench measures the CPU time that the traces of gRPC clients add to a message. It updates
// docs/reference/component-benchmarks.md. `make bench-traces` runs it.
package tracebench

import (
	"bytes"
	"flag"
	"fmt"
	"strconv"
	"time"

	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
	"rocketd/protocol/message"
)

// The flags, which Main describes.
var (
	rate, count int
	measured    time.Duration
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&rate, "rate", 2000, "messages per second")
	flag.IntVar(&count, "rounds", 5, "number of rounds in which the servers take turns")
	flag.DurationVar(&measured, "time", 5*time.Second, "length of a server's turn")
	benchrun.Main(benchrun.ComponentPage, report)
}

func report() error {
	text := rounds.Header("`flushDiskType`", "CPU per message, µs", "With traces", "Ratio", "Trace bytes per message")
	for _, flush := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
		options := func(traced bool) target.Options {
			return target.Options{Broker: map[string]string{"flushDiskType": flush, "traceTopicEnable": strconv.FormatBool(traced)}, Proxy: map[string]any{}}
		}
		err := benchrun.WithCluster(options(false), func(plain *target.Cluster) error {
			return benchrun.WithCluster(options(true), func(traced *target.Cluster) error {
				cells, err := compare(plain, traced)
				text += rounds.Row(append([]string{"`" + flush + "`"}, cells...)...)
				return err
			})
		})
		if err != nil {
			return err
		}
	}
	fmt.Print(text)
	return benchrun.Publish("bench-traces", text)
}

// compare returns the cells of a row. It fails unless every message has its records.
func compare(plain, traced *target.Cluster) ([]string, error) {
	var cpu [2]rounds.Values
	var ratios rounds.Values
	var messages int64
	for round := range count {
		for turn := range cpu {
			side := (turn + round) % len(cpu)
			server := benchrun.BrokerOf([]*target.Cluster{plain, traced}[side])
			r, err := benchrun.CleanResultOf(server.Load("grpc-e2e", "-c", "1", "-r", strconv.Itoa(rate), "-d", measured.String()))
			if err != nil {
				return nil, err
			}
			cpu[side], messages = append(cpu[side], r.CPUMicros), messages+r.Messages*int64(side)
		}
		ratios = append(ratios, cpu[1][round]/cpu[0][round])
		rounds.PrintRound(round, fmt.Sprintf("%.0f µs", cpu[0][round]), fmt.Sprintf("%.0f µs with traces", cpu[1][round]))
	}
	const recordsPerMessage = 3
	var records, size int64
	var err error
	if !benchrun.Await(target.WaitTimeout, time.Second, func() bool {
		records, size, err = storedTraces(traced)
		return err == nil && records >= recordsPerMessage*messages
	}) {
		return nil, fmt.Errorf("%d messages have only %d trace records (%w)", messages, records, err)
	}
	low, high := ratios.Range()
	ratio := fmt.Sprintf("%.2f (%.2f to %.2f)", ratios.Median(), low, high)
	return []string{rounds.Figure(cpu[0].Median()), rounds.Figure(cpu[1].Median()), ratio, rounds.Figure(float64(size) / float64(messages))}, nil
}

func storedTraces(c *target.Cluster) (records, size int64, err error) {
	stored, err := c.Read(message.TraceTopic)
	for _, m := range stored {
		records, size = records+int64(bytes.Count(m.Body, []byte{2})), size+int64(m.StoreSize)
	}
	return records, size, err
}
