// SPDX-License-Identifier: Apache-2.0

// Package natsbench compares rocketd with NATS JetStream on acknowledged sends and on reading them back. The servers
// take turns in each round. `make bench-nats` runs it.
package natsbench

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"rocketd/cmd/mqtools/bench"
	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
)

// The flags, which Main describes.
var (
	program         string
	count, messages int
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.StringVar(&program, "nats", "", "path of the NATS server; empty: conformance/bench/nats-server.sh builds it")
	flag.IntVar(&count, "rounds", 3, "number of measured rounds")
	flag.IntVar(&messages, "n", 200_000, "messages that each side stores and reads in a round")
	benchrun.Main("", run)
}

// result holds the measurements of one load.
type result struct {
	*bench.Result
	loadCPU time.Duration // CPU time of the load generator
}

// topic runs the loads on either server.
type topic interface {
	send(count int) (*result, error)
	pull(count int) (*result, error)
}

var loads = [...]struct {
	name string
	run  func(topic, int) (*result, error)
}{
	{"send, 4 x 32 in flight", topic.send},
	{"pull, 8 queues", topic.pull},
}

var metrics = []struct {
	name string
	of   func(*result) float64
}{
	{"messages/s", func(r *result) float64 { return r.PerSecond }},
	{"server CPU per message, µs", func(r *result) float64 { return r.CPUMicros }},
	{"load generator's CPU per message, µs", func(r *result) float64 { return float64(r.loadCPU.Microseconds()) / float64(r.Messages) }},
	{"p50 ms", func(r *result) float64 { return r.P50Ms }},
	{"p99 ms", func(r *result) float64 { return r.P99Ms }},
	{"RSS without mapped files, MB", func(r *result) float64 { return r.RSSAnonMB }},
}

// layouts are the ways to model a topic of 8 queues in NATS. Neither is faster in both loads, so each gets a server.
var layouts = [...]struct {
	name      string
	oneStream bool
}{{"one stream", true}, {"8 streams", false}}

type side struct {
	name    string
	topic   func(name string) topic
	pid     int
	results [len(loads)][]*result
}

func run() (err error) {
	if count < 1 || messages < 1 {
		return errors.New("-rounds and -n must be at least 1")
	}
	if program == "" {
		if program, err = benchrun.Output("sh", "conformance/bench/nats-server.sh"); err != nil {
			return err
		}
	}
	return benchrun.WithCluster(target.Options{Broker: benchrun.AsyncFlush(nil)}, compare)
}

func compare(c *target.Cluster) (err error) {
	broker := benchrun.BrokerOf(c)
	sides := []*side{{name: "rocketd", pid: broker.PID, topic: func(name string) topic { return rocketdTopic{broker, name} }}}
	for _, layout := range layouts {
		var peer *natsServer
		if peer, err = startNATS(program); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, peer.stop()) }()
		sides = append(sides, &side{name: "NATS " + peer.version + ", " + layout.name, pid: peer.PID, topic: func(name string) topic {
			return natsTopic{peer.Server, name, layout.oneStream}
		}})
	}
	for round := range count {
		for _, s := range sides {
			rounds.TouchMemory(rounds.Touched)
			if err := rounds.Alone(rounds.Others(sides, s, (*side).pids), func() error { return s.round(round) }); err != nil {
				return err
			}
		}
	}
	fmt.Print(details(sides))
	return nil
}

func (s *side) pids() []int { return []int{s.pid} }

// round fills a new topic and reads it.
func (s *side) round(number int) error {
	t := s.topic(fmt.Sprint("round", number))
	for i, l := range loads {
		if i > 0 {
			time.Sleep(time.Second) // keeps the last fsync out of the next load
		}
		r, err := l.run(t, messages)
		if err == nil && r.Messages != int64(messages) {
			err = fmt.Errorf("%d of %d messages", r.Messages, messages)
		}
		if err != nil {
			return fmt.Errorf("%s on %s: %w", l.name, s.name, err)
		}
		s.results[i] = append(s.results[i], r)
		rounds.PrintRound(number, l.name, s.name, "messages/s: "+rounds.Figure(r.PerSecond))
	}
	return nil
}

// rocketdTopic runs the loads with `mqtools bench`.
type rocketdTopic struct {
	benchrun.Server
	name string
}

func (t rocketdTopic) send(count int) (*result, error) {
	return t.measure("send", "-n", strconv.Itoa(count))
}

func (t rocketdTopic) pull(int) (*result, error) { return t.measure("pull") }

func (t rocketdTopic) measure(args ...string) (*result, error) {
	cmd := t.Load(append(args, "-t", t.name)...)
	r, err := benchrun.CleanResultOf(cmd)
	if err != nil {
		return nil, err
	}
	return &result{r, cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}, nil
}

// details formats a table with the spread for each load. sides holds rocketd, then one entry per layout.
func details(sides []*side) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Medians of %d rounds of %d messages (range in parentheses), ratios of the medians.\n", count, messages)
	for i, l := range loads {
		fmt.Fprintf(&b, "\n**%s**\n\n| | rocketd | %s | %s | rocketd / %s | rocketd / %s |\n|---|---|---|---|---|---|\n",
			l.name, sides[1].name, sides[2].name, layouts[0].name, layouts[1].name)
		for _, f := range metrics {
			ours, one, each := values(sides[0].results[i], f.of), values(sides[1].results[i], f.of), values(sides[2].results[i], f.of)
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", f.name, ours.Spread(), one.Spread(), each.Spread(),
				rounds.Ratio(ours.Median(), one.Median()), rounds.Ratio(ours.Median(), each.Median()))
		}
	}
	return b.String()
}

func values(results []*result, of func(*result) float64) (all rounds.Values) {
	for _, r := range results {
		all = append(all, of(r))
	}
	return all
}
