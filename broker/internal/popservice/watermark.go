// SPDX-License-Identifier: Apache-2.0

// watermark.go: the time up to which the revive service may expire checkpoints, and up to which it has.

package popservice

import (
	"sync"
	"sync/atomic"

	"rocketd/broker/delay"
	"rocketd/broker/pop"
)

// reviveWatermark is the timer's watermark as the revive service sees it. The zero value is ready for use.
type reviveWatermark struct {
	// changing is read-locked by a change of invisible time, from its check that the old checkpoint has not expired until
	// that is acknowledged. If the watermark advanced in between, both checkpoints would redeliver the message.
	changing sync.RWMutex

	roundMs atomic.Int64 // the watermark of the current round; 0 once the round has read a record or failed
	idleMs  atomic.Int64 // the watermark of the last round that found no new record; 0 after a failure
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
	return w.idleMs.Load() > nowMs-(pop.AgainAfter.Milliseconds()-pop.GraceMs)
}
