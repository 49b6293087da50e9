// SPDX-License-Identifier: Apache-2.0

// watermark.go: the time up to which the revive service may expire checkpoints, and up to which it has.

package pop

import (
	"sync"
	"sync/atomic"

	"rocketd/broker/internal/delay"
)

// reviveWatermark is the timer's watermark as the revive service sees it: every checkpoint and ack that was due before it is
// in its revive queue. The service works in rounds, each with one watermark. A round is idle if it reads no record and does
// not fail. Invariants:
//   - No round begins during a change of invisible time.
//   - roundMs is the current round's watermark for as long as that round is idle, and otherwise 0.
//   - idleMs is 0, or the watermark of a completed idle round after which none has failed. A round counts as completed only
//     when the next begins, so idleMs never covers work that is still in progress.
//
// Only the revive service writes the two times. The zero value is ready for use.
type reviveWatermark struct {
	// changing is read-locked by a change of invisible time, from its check that the old checkpoint has not expired until
	// that is acknowledged. If the watermark advanced in between, both checkpoints would redeliver the message.
	changing sync.RWMutex

	roundMs, idleMs atomic.Int64
}

// beginRound returns the watermark for the next round of the revive service.
func (w *reviveWatermark) beginRound(past *delay.Past) int64 {
	w.changing.Lock()
	defer w.changing.Unlock()
	pastMs := past.BeforeMs()
	if previousMs := w.roundMs.Swap(pastMs); previousMs != 0 {
		w.idleMs.Store(previousMs)
	}
	return pastMs
}

func (w *reviveWatermark) noteRecordRead() { w.roundMs.Store(0) }

// noteFailure keeps caughtUp false until a later round has succeeded.
func (w *reviveWatermark) noteFailure() {
	w.roundMs.Store(0)
	w.idleMs.Store(0)
}

// caughtUp reports whether the revive service has nothing more to do at nowMs. It expires checkpoints in queue order,
// so one that was stored late can be overdue and still wait for an earlier one.
func (w *reviveWatermark) caughtUp(nowMs int64) bool {
	// A checkpoint expires GraceMs after its invisible time, and is overdue after AgainAfter. A watermark that lags by less
	// than the difference has passed every overdue checkpoint.
	maxLagMs := AgainAfter.Milliseconds() - GraceMs
	return w.idleMs.Load() > nowMs-maxLagMs
}
