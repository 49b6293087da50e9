// SPDX-License-Identifier: Apache-2.0

// Package sqlbench compares the single-threaded throughput of the SQL92 filters of rocketd and Apache RocketMQ on the
// same messages. `make bench-sql` runs it.
package sqlbench

import (
	"bytes"
	"encoding/base64"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"rocketd/conformance/bench/benchrun"
	"rocketd/conformance/bench/rounds"
	"rocketd/conformance/target"
	"rocketd/internal/filter"
	"rocketd/protocol/message"
)

// The flags, which Main describes.
var (
	count            int
	warmUp, measured time.Duration
	program          string
)

// Main runs the benchmark with the flags of the command line.
func Main() {
	flag.IntVar(&count, "rounds", 3, "number of measured rounds")
	flag.DurationVar(&warmUp, "warm", 3*time.Second, "warm-up before each measurement of Java")
	flag.DurationVar(&measured, "time", time.Second, "length of each measurement")
	flag.StringVar(&program, "java", "conformance/bench/sqlbench/Warm.java", "source file of the Java benchmark")
	benchrun.Main("", measure)
}

var expressions = []string{
	"a > 4",
	"region = 'eu' AND a BETWEEN 3 AND 6",
	"region IN ('eu', 'us', 'asia') OR price > 99.5",
	"TAGS CONTAINS 'ag' AND missing IS NULL",
	"a BETWEEN 3 AND 6 AND (region IN ('eu', 'us') OR price > 1.5) AND NOT (b = 7 AND missing IS NOT NULL)",
}

// messages returns typical encoded message properties. Only some of them match the expressions.
func messages() (texts [][]byte) {
	for i := range 16 {
		var p []byte
		for _, pair := range [][2]string{{"KEYS", fmt.Sprint("order", i)}, {"UNIQ_KEY", fmt.Sprintf("7F0000010000721A00000000000026%02X", i)}, {"WAIT", "true"},
			{"TAGS", fmt.Sprint("Tag", i%3)}, {"a", fmt.Sprint(i % 10)}, {"b", fmt.Sprint(i % 8)}, {"region", []string{"eu", "us", "af"}[i%3]}, {"price", fmt.Sprintf("%d.25", i*10)}} {
			p = message.AppendProperty(p, pair[0], pair[1])
		}
		texts = append(texts, p)
	}
	return texts
}

// rates holds the evaluations per second of one expression. preParsed is Java's rate without parsing the properties.
type rates struct{ ours, java, preParsed rounds.Values }

func measure() error {
	lib, err := target.JavaLib()
	if err != nil {
		return err
	}
	texts, all, allocs := messages(), make([]rates, len(expressions)), make([]float64, len(expressions))
	for round := range count {
		java, err := measureJava(lib, texts)
		if err != nil {
			return err
		}
		for i, text := range expressions {
			e, err := filter.Compile(text)
			if err != nil {
				return err
			}
			pass := func() {
				for _, p := range texts {
					e.Matches(p)
				}
			}
			all[i].ours = append(all[i].ours, perSecond(pass, len(texts)))
			all[i].java, all[i].preParsed = append(all[i].java, java[i][0]), append(all[i].preParsed, java[i][1])
			allocs[i] = testing.AllocsPerRun(1000, pass) / float64(len(texts))
			rounds.PrintRound(round, text, "rocketd: "+rounds.Figure(all[i].ours[round])+"/s", "Java: "+rounds.Figure(java[i][0])+"/s")
		}
	}
	fmt.Print(markdown(all, allocs))
	return nil
}

func perSecond(pass func(), size int) float64 {
	start, passes := time.Now(), 0
	for time.Since(start) < measured {
		for range 1000 {
			pass()
		}
		passes += 1000
	}
	return float64(passes*size) / time.Since(start).Seconds()
}

// measureJava runs Warm.java and returns, for each expression, its rates with and without parsing the properties.
func measureJava(lib string, texts [][]byte) (results [][2]float64, err error) {
	var in bytes.Buffer
	for _, e := range expressions {
		in.WriteString(base64.StdEncoding.EncodeToString([]byte(e)))
		for _, t := range texts {
			in.WriteString(" " + base64.StdEncoding.EncodeToString(t))
		}
		in.WriteByte('\n')
	}
	cmd := exec.Command("java", "-cp", lib, program, fmt.Sprint(warmUp.Seconds()), fmt.Sprint(measured.Seconds()))
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = &in, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", program, err, stderr.String())
	}
	for line := range strings.Lines(string(out)) {
		var a [2]float64
		if _, err := fmt.Sscan(line, &a[0], &a[1]); err != nil {
			return nil, fmt.Errorf("%s printed %q: %w", program, line, err)
		}
		results = append(results, a)
	}
	if len(results) != len(expressions) {
		return nil, fmt.Errorf("%s measured only %d of %d expressions", program, len(results), len(expressions))
	}
	return results, nil
}

func markdown(all []rates, allocs []float64) string {
	text := fmt.Sprintf("Millions of evaluations per second on one thread, medians of %d rounds. Java has a warm-up of %v.\n\n", count, rounds.Seconds(warmUp)) +
		rounds.Header("Expression", "rocketd", "Allocations", "Java", "Java, pre-parsed")
	for i, r := range all {
		text += rounds.Row("`"+expressions[i]+"`", millions(r.ours).Spread(), rounds.Figure(allocs[i]), millions(r.java).Spread(), millions(r.preParsed).Spread())
	}
	return text
}

func millions(v rounds.Values) rounds.Values {
	scaled := make(rounds.Values, len(v))
	for i := range v {
		scaled[i] = v[i] / 1e6
	}
	return scaled
}
