// SPDX-License-Identifier: Apache-2.0

// window.go: limits the disk reads in flight. A cloud volume ignores I/O priorities, so a write waits for all reads that are
// queued before it. As in delay-based congestion control, the window grows until fsyncs become slower. That finds the volume's
// spare capacity without knowing its IOPS.

package coldread

import (
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	minWindow = 2
	maxWindow = 32 // saturates 32,000 IOPS at a latency of 1 ms
	// yieldPeriod is how long the window applies after an fsync. After that the limit is maxWindow.
	yieldPeriod = 250 * time.Millisecond
	// The window shrinks by windowStep after an fsync that took maxSlowdown times the baseline, and otherwise grows by it.
	maxSlowdown = 1.4
	windowStep  = 1.05
	// The baseline is the median of the last baselineFsyncs that overlapped with at most one read at a time. After
	// probeInterval other fsyncs, reads are serial until it has been measured again.
	baselineFsyncs = 9
	probeInterval  = 200
)

type window struct {
	clock clockwork.Clock

	mu       sync.Mutex
	size     float64
	inFlight int
	waiters  []chan struct{} // in arrival order; empty unless a read is in flight

	syncing      bool
	began, ended time.Time // of the last fsync
	peak         int       // the most reads in flight since it began

	baseline [baselineFsyncs]time.Duration
	measured int // samples of the baseline since the last probe began
	loaded   int // other fsyncs since then
}

func (w *window) yields() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.yieldsLocked()
}

func (w *window) yieldsLocked() bool { return w.syncing || w.clock.Since(w.ended) < yieldPeriod }

func (w *window) limit() int {
	switch {
	case !w.yieldsLocked():
		return maxWindow
	case w.measured < baselineFsyncs:
		return 1
	}
	return int(w.size)
}

// acquire admits a read. If the window is full, it waits or returns false.
func (w *window) acquire(wait bool) bool {
	w.mu.Lock()
	if len(w.waiters) == 0 && w.inFlight < w.limit() {
		w.admit()
		w.mu.Unlock()
		return true
	}
	if !wait {
		w.mu.Unlock()
		return false
	}
	admitted := make(chan struct{})
	w.waiters = append(w.waiters, admitted)
	w.mu.Unlock()
	<-admitted
	return true
}

func (w *window) admit() {
	w.inFlight++
	w.peak = max(w.peak, w.inFlight)
}

func (w *window) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight--
	for len(w.waiters) > 0 && w.inFlight < w.limit() {
		w.admit()
		close(w.waiters[0])
		w.waiters = w.waiters[1:]
	}
}

func (w *window) beginFsync() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.syncing, w.began, w.peak = true, w.clock.Now(), w.inFlight
}

func (w *window) endFsync() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.syncing, w.ended = false, w.clock.Now()
	took := w.ended.Sub(w.began)
	if w.peak <= 1 {
		w.baseline[w.measured%baselineFsyncs] = took
		w.measured++
		return
	}
	if w.measured < baselineFsyncs {
		return // the reads were admitted before the probe
	}
	sorted := w.baseline
	slices.Sort(sorted[:])
	if float64(took) > maxSlowdown*float64(sorted[baselineFsyncs/2]) {
		w.size = max(w.size/windowStep, minWindow)
	} else if w.peak >= int(w.size) {
		w.size = min(w.size*windowStep, maxWindow)
	}
	if w.loaded++; w.loaded == probeInterval {
		w.measured, w.loaded = 0, 0
	}
}
