// SPDX-License-Identifier: Apache-2.0

// table_test.go: measures the paths, and prints the table.

package fsyncs

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const clients = 32

// concurrently calls do for 0 to n-1, on so many goroutines.
func concurrently(goroutines, n int, do func(i int)) {
	var running sync.WaitGroup
	for first := range goroutines {
		running.Go(func() {
			for i := first; i < n; i += goroutines {
				do(i)
			}
		})
	}
	running.Wait()
}

// measure runs n operations on an idle, slow disk. It returns their duration as a number of fsyncs, and the master's fsyncs.
func (c *cluster) measure(p path, goroutines, n int) (inARow float64, fsyncs int64) {
	c.slow.Store(false)
	w := p.prepare(c, n)
	start := w.due
	if p.burst == 0 {
		c.send("first", "") // nothing is left to flush
		start = time.Now().Add(2 * fsyncTime)
	} else {
		goroutines, n = 1, 1
	}
	time.Sleep(time.Until(start) - fsyncTime/2)
	c.fsyncs.Store(0)
	c.slow.Store(true)
	if time.Sleep(time.Until(start)); p.burst == 0 {
		start = time.Now()
	}
	concurrently(goroutines, n, w.do)
	return float64(time.Since(start)) / float64(fsyncTime), c.fsyncs.Load()
}

// cell returns "fsyncs in a row / operations per fsync".
func (c *cluster) cell(p path) string {
	var times []float64
	for range 5 {
		inARow, _ := c.measure(p, 1, 1)
		times = append(times, inARow)
	}
	slices.Sort(times)
	inARow := int(times[len(times)/2] + 0.25) // rounded mostly down, because the CPU adds time
	if inARow == 0 {
		return "0"
	}
	n := max(p.burst, 4*clients)
	_, fsyncs := c.measure(p, clients, n)
	return fmt.Sprintf("%d / %.0f", inARow, float64(n)/float64(max(fsyncs, 1)))
}

// BenchmarkFsyncs prints the table of docs/reference/component-benchmarks.md. Run it with -benchtime 1x.
func BenchmarkFsyncs(b *testing.B) {
	var table strings.Builder
	table.WriteString("| Operation | Single Broker | Synchronous pair | Elected group | Single Broker, `mqproxy` |\n|---|---|---|---|---|\n")
	for i, p := range slices.Concat(remotingPaths, grpcPaths) {
		b.Run(p.name, func(b *testing.B) {
			clusters := []*cluster{newCluster(b, single, false, false), newCluster(b, pair, false, false), newCluster(b, elected, false, false)}
			if i >= len(remotingPaths) {
				clusters = append(clusters, newCluster(b, single, true, false))
			}
			cells := make([]string, 4)
			for b.Loop() {
				concurrently(len(clusters), len(clusters), func(i int) { cells[i] = clusters[i].cell(p) })
			}
			fmt.Fprintf(&table, "| %s | %s |\n", p.name, strings.Join(cells, " | "))
		})
	}
	fmt.Print(table.String())
}
