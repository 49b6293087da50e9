// SPDX-License-Identifier: Apache-2.0

// settle.go: waits until the host of a virtual machine has stopped taking CPU time from it.

package rounds

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	settledFor   = 3 * time.Second // Linux starts to return freed pages to the host after 2 s
	settledTicks = 2               // most steal time in that period, in ticks of 10 ms
	maxSettle    = time.Minute
)

// Settle waits until busy CPUs lose almost no time to the host. Call it before measuring latency. After memory was freed,
// by TouchMemory or by dropping files from the page cache, the host may reclaim it and charge that work to the machine's
// CPU quota. For about 2 s per GiB, a busy machine then stops for tens of milliseconds at a time.
func Settle() {
	for start := time.Now(); time.Since(start) < maxSettle; {
		before := stealTicks()
		spin(settledFor)
		if stealTicks()-before <= settledTicks {
			return
		}
	}
	fmt.Fprintf(os.Stderr, "the host still takes CPU time after %v; the next latencies include that\n", maxSettle)
}

// spin keeps all CPUs busy for d.
func spin(d time.Duration) {
	var threads sync.WaitGroup
	end := time.Now().Add(d)
	for range runtime.NumCPU() {
		threads.Go(func() {
			for time.Now().Before(end) {
				runtime.Gosched()
			}
		})
	}
	threads.Wait()
}

// stealTicks returns the steal time of all CPUs since boot, or 0 if the system does not report it.
func stealTicks() int {
	const column = 8 // in the first line of /proc/stat
	stat, err := os.ReadFile("/proc/stat")
	fields := strings.Fields(string(stat))
	if err != nil || len(fields) <= column {
		return 0
	}
	ticks, _ := strconv.Atoi(fields[column]) // 0 if malformed
	return ticks
}
