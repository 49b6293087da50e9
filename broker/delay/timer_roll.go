// SPDX-License-Identifier: Apache-2.0

// timer_roll.go: chooses when a message that is due too far ahead for the wheel (timerRollWindowSlot) is rolled. A slave
// drops a slot once its master has passed it, so it chooses a time that is not earlier than its master's; see also
// timer_unrolled.go. Java: TimerMessageStore.doEnqueue.

package delay

// place returns the time of a message's wheel slot, and whether the message is rolled then instead of delivered. nowMs
// is the timer's position, which may lag behind the clock; fromMs is the time to record as that of the enqueue.
func (t *Timer) place(dueMs, storeMs, nowMs int64) (fromMs, atMs int64, rolls bool) {
	window := t.cfg.RollSlots * t.precisionMs
	if dueMs-nowMs < window {
		return nowMs, dueMs, false
	}
	// As in Java, a message is rolled after half a window if it is due soon after a whole one. A master decides that at
	// the store time or later, and a slave just before the store time: if the slave chooses half, so has the master.
	fromMs, decidedMs := nowMs, max(nowMs, t.floor(storeMs))
	if t.wasSlave {
		// The master has already enqueued the message, whatever this Broker's clock says. The upper limit keeps the slot
		// within the wheel.
		fromMs = min(max(t.nowMs(), t.readMs, t.floor(storeMs)), t.readMs+window, t.floor(dueMs))
		decidedMs = t.floor(storeMs) - t.precisionMs
	}
	switch {
	case dueMs-fromMs < window:
		return fromMs, dueMs, false
	case dueMs-decidedMs-window < t.cfg.RollSlots/3*t.precisionMs:
		return fromMs, fromMs + t.cfg.RollSlots/2*t.precisionMs, true
	case t.wasSlave && fromMs+window == dueMs: // rolled in its due slot, the message would miss its recall
		return fromMs, dueMs, false
	default:
		return fromMs, fromMs + window, true
	}
}
