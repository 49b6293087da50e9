// SPDX-License-Identifier: Apache-2.0

// curves.go: defines what each curve measures, and the target for scaling with the number of topics.

package curves

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/cmd/mqtools/bench"
	"rocketd/conformance/bench/rounds"
)

// curve describes how the Broker's performance depends on one parameter.
type curve struct {
	name    string
	axis    string // what the points count
	points  []int
	prepare func(step) []string // unmeasured load that runs before each point; may be nil
	pause   time.Duration       // pause after prepare
	series  []*series
	goal    func(*curve) string // reports whether the curve meets its performance target
}

// step identifies one point of a curve in one round.
type step struct {
	round     int
	before, x int // before is the previous point's x, or 0
}

// series is a load that is measured at each point of a curve.
type series struct {
	name    string
	load    func(step) []string
	metrics map[string][]rounds.Values // metric title -> values at each point
}

// metrics are the values that are printed for each result.
var metrics = []struct {
	title string
	of    func(*bench.Result) float64
}{
	{"messages/s", func(r *bench.Result) float64 { return r.PerSecond }},
	{"request p99, ms", func(r *bench.Result) float64 { return r.P99Ms }},
	{costTitle, func(r *bench.Result) float64 { return r.CPUMicros }},
}

const costTitle = "CPU per message, µs"

const (
	backlogUnit = 200_000 // messages
	maxSpread   = 0.15    // allowed difference in CPU per message between any two topic counts
)

var curves = []*curve{
	{
		name: "connections", axis: "connections", points: []int{1, 10, 100, 500, 2000},
		series: []*series{sends(func(x int) []string { return []string{"-c", strconv.Itoa(x), "-w", "1"} })},
	},
	{
		name: "in-flight", axis: "sends in flight", points: []int{1, 4, 16, 64, 256, 1000},
		series: []*series{sends(func(x int) []string { return []string{"-c", "1", "-w", strconv.Itoa(x)} })},
	},
	{
		name: "body", axis: "body size, bytes", points: []int{100, 1 << 10, 10 << 10, 100 << 10, 1 << 20},
		series: []*series{sends(func(x int) []string { return []string{"-w", "4", "-s", strconv.Itoa(x)} })},
	},
	{
		name: "topics", axis: "topics of 8 queues", points: []int{1, 10, 100, 1000, 10_000},
		prepare: func(p step) []string {
			if p.round > 0 {
				return nil
			}
			return []string{"send", "-t", "curves", "--topics", strconv.Itoa(p.x), "-n", strconv.Itoa(8 * p.x)}
		},
		// the Broker delays creating the files of new consume queues; keep that work out of the measurement
		pause: 15 * time.Second,
		series: []*series{sends(func(x int) []string {
			args := []string{"--topics", strconv.Itoa(x)}
			if x >= 1000 {
				args = append(args, "-d", "25s")
			}
			return args
		})},
		goal: flatCost,
	},
	{
		name: "backlog", axis: fmt.Sprintf("backlog, x %d messages", backlogUnit), points: []int{1, 2, 5, 10},
		prepare: func(p step) []string {
			return []string{"batch", "-t", backlogTopic(p), "-n", strconv.Itoa((p.x - p.before) * backlogUnit)}
		},
		series: []*series{
			sends(func(int) []string { return nil }),
			{name: "pulls", load: func(p step) []string { return []string{"pull", "-t", backlogTopic(p)} }},
		},
	},
}

func sends(args func(x int) []string) *series {
	return &series{name: "sends", load: func(p step) []string {
		return append([]string{"send", "-t", "curves", "-d", duration.String()}, args(p.x)...)
	}}
}

// backlogTopic returns a new topic for each round. Its backlog grows from point to point.
func backlogTopic(p step) string { return fmt.Sprintf("curves_backlog_%d", p.round) }

func (s *series) add(title string, point int, v float64) {
	if s.metrics == nil {
		s.metrics = map[string][]rounds.Values{}
	}
	for len(s.metrics[title]) <= point {
		s.metrics[title] = append(s.metrics[title], nil)
	}
	s.metrics[title][point] = append(s.metrics[title][point], v)
}

// flatCost reports how much the CPU time per message varies along the curve.
func flatCost(c *curve) string {
	var costs rounds.Values
	for _, v := range c.series[0].metrics[costTitle] {
		costs = append(costs, v.Median())
	}
	low, high := slices.Min(costs), slices.Max(costs)
	verdict := "is met"
	if high > (1+maxSpread)*low {
		verdict = "is missed"
	}
	return fmt.Sprintf("From %s to %s topics the CPU time per message is between %.2f and %.2f us, %.0f %% apart. The goal of at most %.0f %% %s.",
		label(c.points[0]), label(c.points[len(c.points)-1]), low, high, 100*(high/low-1), 100*maxSpread, verdict)
}

// table formats the results as plain text.
func (c *curve) table() string {
	var b strings.Builder
	for _, s := range c.series {
		for _, f := range metrics {
			fmt.Fprintf(&b, "  %s, %s, at %s:", s.name, f.title, c.axis)
			for i, v := range s.metrics[f.title] {
				fmt.Fprintf(&b, " %s: %s;", label(c.points[i]), v.Spread())
			}
			b.WriteByte('\n')
		}
	}
	return b.String()
}

// label formats an axis value. Multiples of 1024 occur only as sizes.
func label(x int) string {
	switch {
	case x >= 1<<20 && x%(1<<20) == 0:
		return fmt.Sprintf("%d Mi", x>>20)
	case x >= 1<<10 && x%(1<<10) == 0:
		return fmt.Sprintf("%d Ki", x>>10)
	case x >= 1000 && x%1000 == 0:
		return fmt.Sprintf("%dk", x/1000)
	}
	return strconv.Itoa(x)
}
