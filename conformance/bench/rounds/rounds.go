// SPDX-License-Identifier: Apache-2.0

// Package rounds supports benchmarks in which servers take turns: it isolates measurements and formats their results.
package rounds

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Values holds one metric of one server, with a value for each round.
type Values []float64

// Median returns the median, or 0 if there are no values.
func (v Values) Median() float64 {
	if len(v) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(v))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// Range returns the minimum and the maximum, or zeros if there are no values.
func (v Values) Range() (least, greatest float64) {
	if len(v) == 0 {
		return 0, 0
	}
	return slices.Min(v), slices.Max(v)
}

// Spread formats the median with its range, or returns "" if there are no values.
func (v Values) Spread() string {
	if len(v) == 0 {
		return ""
	}
	least, greatest := v.Range()
	return fmt.Sprintf("%s (%s to %s)", number(v.Median()), number(least), number(greatest))
}

// String formats the median as a Figure, or returns "" if there are no values.
func (v Values) String() string {
	if len(v) == 0 {
		return ""
	}
	return Figure(v.Median())
}

// WithJava formats rocketd's median followed by Java's in parentheses, if Java was measured.
func WithJava(rocketd, java Values) string {
	if len(java) == 0 {
		return rocketd.String()
	}
	return fmt.Sprintf("%v (%v)", rocketd, java)
}

// Row formats a row of a Markdown table.
func Row(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// PrintRound prints a row with the results of one round, so that a long run shows results before its final table.
// Rounds are counted from 0.
func PrintRound(round int, cells ...string) {
	fmt.Print(Row(append([]string{fmt.Sprint("round ", round+1)}, cells...)...))
}

// Header formats the head of a Markdown table.
func Header(titles ...string) string {
	return Row(titles...) + "|" + strings.Repeat("---|", len(titles)) + "\n"
}

func number(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// Ratio formats a / b, or returns "" if b is 0.
func Ratio(a, b float64) string {
	if b == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f", a/b)
}

// Touched is the usual argument of TouchMemory. It is several times what a server writes in any load, because the
// kernel does not reuse the most recently freed pages first.
const Touched = 4 << 30

// TouchMemory writes to n bytes of memory and frees them. In a virtual machine, the first use of a page can cost more
// than all of a server's work for a message, and it would be random which server pays for it.
func TouchMemory(n int) {
	b := make([]byte, n)
	for i := 0; i < len(b); i += os.Getpagesize() {
		b[i] = 1
	}
	runtime.KeepAlive(b)
	debug.FreeOSMemory() // b is not used after this
}

// Others returns the process IDs of all sides except one.
func Others[Side comparable](sides []Side, one Side, pidsOf func(Side) []int) (pids []int) {
	for _, s := range sides {
		if s != one {
			pids = append(pids, pidsOf(s)...)
		}
	}
	return pids
}

// Alone stops the other servers with SIGSTOP while measure runs, because even an idle Java Broker uses CPU.
func Alone(others []int, measure func() error) (err error) {
	signal := func(s syscall.Signal) {
		for _, pid := range others {
			err = errors.Join(err, syscall.Kill(pid, s))
		}
	}
	signal(syscall.SIGSTOP)
	err = errors.Join(err, measure())
	signal(syscall.SIGCONT)
	time.Sleep(time.Second) // lets the resumed servers finish their overdue background work
	return err
}
