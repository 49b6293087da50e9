// SPDX-License-Identifier: Apache-2.0

// report.go: the results as Markdown.

package litebench

import (
	"fmt"
	"strings"

	"rocketd/conformance/bench/rounds"
)

func quotient(a, b rounds.Values) float64 {
	if b.Median() == 0 {
		return 0
	}
	return a.Median() / b.Median()
}

func exact(v float64) string { return rounds.Count(int(v)) }

// rows lists what is reported for each product. A value of 0 was not measured.
var rows = []struct {
	title  string
	format func(float64) string
	goal   string
	value  func(p *product) float64
}{
	{"**100 subscribed lite topics:** messages/s", rounds.Figure, "", func(p *product) float64 { return p.subscribed.perSecond.Median() }},
	{"Send to receive p99, ms", rounds.Figure, "ratio ≤ 0.33", func(p *product) float64 { return p.subscribed.p99Ms.Median() }},
	{"CPU per message, µs", rounds.Figure, "ratio ≤ 0.33", func(p *product) float64 { return p.subscribed.cpuMicros.Median() }},
	{"**Lite topics created and expired:** existing at the end", exact, "", func(p *product) float64 { return float64(p.restart.before) }},
	{"Messages/s", rounds.Figure, "", func(p *product) float64 { return p.churn.perSecond.Median() }},
	{"Send to receive p99, ms", rounds.Figure, "", func(p *product) float64 { return p.churn.p99Ms.Median() }},
	{"Peak memory, MB", rounds.Figure, "≤ 300", func(p *product) float64 { return p.churn.peakMB }},
	{"CPU per message, µs", rounds.Figure, "", func(p *product) float64 { return p.churn.cpuMicros.Median() }},
	{"CPU per message with 100 lite topics, µs", rounds.Figure, "", func(p *product) float64 { return p.few.cpuMicros.Median() }},
	{"CPU per message, relative to 100 lite topics", rounds.Figure, "≤ 1.5", func(p *product) float64 { return quotient(p.churn.cpuMicros, p.few.cpuMicros) }},
	{"Start after `kill -9` until the first send, s", rounds.Figure, "≤ 2", func(p *product) float64 { return p.restart.startSeconds }},
	{"Lite topics after that start", exact, "", func(p *product) float64 { return float64(p.restart.after) }},
	{"Clean shutdown, s", rounds.Figure, "", func(p *product) float64 { return p.restart.stopSeconds }},
	{"**Ordinary sends:** messages/s with the keys off", rounds.Figure, "", func(p *product) float64 { return p.keysOff.perSecond.Median() }},
	{"Messages/s with the keys on", rounds.Figure, "", func(p *product) float64 { return p.keysOn.perSecond.Median() }},
	{"CPU per message with the keys off, µs", rounds.Figure, "", func(p *product) float64 { return p.keysOff.cpuMicros.Median() }},
	{"CPU per message with the keys on, µs", rounds.Figure, "", func(p *product) float64 { return p.keysOn.cpuMicros.Median() }},
	{"CPU per message, on relative to off", rounds.Figure, "about 1", func(p *product) float64 { return quotient(p.keysOn.cpuMicros, p.keysOff.cpuMicros) }},
}

// goals lists the performance targets.
func goals() (text string) {
	for _, row := range rows {
		if row.goal != "" {
			text += fmt.Sprintf("Goal for %q: %s\n", row.title, row.goal)
		}
	}
	return text
}

func (b *benchmark) markdown() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%s messages of 1 KiB per second; %s lite topics are created per minute, for %v before the measurement. "+
		"The first and the last section are medians of %d rounds.\n\n", rounds.Count(rate), rounds.Count(topics), rounds.Seconds(fill), count)
	text.WriteString(rounds.Header("", "rocketd", "Java 5.5.1", "Ratio"))
	for _, row := range rows {
		cell := func(v float64) string {
			if v == 0 {
				return "–"
			}
			return row.format(v)
		}
		ours, java, ratio := row.value(b.ours), row.value(b.java), ""
		if ours != 0 {
			ratio = rounds.RoundedRatio(ours, java)
		}
		text.WriteString(rounds.Row(row.title, cell(ours), cell(java), ratio))
	}
	for _, note := range b.notes {
		text.WriteString("\n" + note + "\n")
	}
	return text.String()
}
