// SPDX-License-Identifier: Apache-2.0

// timer_roll.go: chooses when a message that is due too far ahead for the wheel (timerRollWindowSlot) is rolled. A slave
// drops a slot once its master has passed it, so it chooses a time that is not earlier than its master's; see also
// timer_unrolled.go. Java: TimerMessageStore.doEnqueue.

package delay

import "rocketd/protocol/message"

// rollSlots returns the roll window of a message: timerRollWindowSlot, or three quarters of the retention time if its
// file would expire before it is due or rolled. Replicas may differ in that time, and only the key index reconciles their
// rolls. So a message without UNIQ_KEY keeps the configured window, and retention keeps its file.
func (t *Timer) rollSlots(m *message.Message) int64 {
	retained := t.retentionMs / t.precisionMs
	if retained == 0 || retained >= t.cfg.RollSlots || m.UniqKey() == "" {
		return t.cfg.RollSlots
	}
	if dueMs, _ := dueTime(m); dueMs-m.StoreTimestampMs <= t.retentionMs {
		return t.cfg.RollSlots
	}
	return max(retained*3/4, 2)
}

// place returns the time of a message's wheel slot, and whether the message is rolled then instead of delivered. nowMs
// is the timer's position, which may lag behind the clock; fromMs is the time to record as that of the enqueue.
func (t *Timer) place(dueMs, storeMs, nowMs, slots int64) (fromMs, atMs int64, rolls bool) {
	window := slots * t.precisionMs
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
	case dueMs-decidedMs-window < slots/3*t.precisionMs:
		return fromMs, fromMs + slots/2*t.precisionMs, true
	case t.wasSlave && fromMs+window == dueMs: // rolled in its due slot, the message would miss its recall
		return fromMs, dueMs, false
	default:
		return fromMs, fromMs + window, true
	}
}
