// SPDX-License-Identifier: Apache-2.0

// timer_pace.go: limits how often a busy timer wakes up. A wake-up costs more CPU time than enqueueing or delivering a
// message, so under load the timer handles the messages of several milliseconds together. Java has no counterpart.

package delay

import (
	"context"
	"time"
)

const (
	// paceMs is the time between the wake-ups of a busy timer, and so the most that pacing delays a message.
	paceMs = 5
	// paceBurst is the number of wake-ups that may exceed that rate, so that occasional messages are exactly on time.
	paceBurst = 32
)

// pacer is a token bucket for wake-ups. Those of the same millisecond count once, so a stopped clock never empties it.
type pacer struct {
	lastMs int64 // when the timer last went to sleep
	fullMs int64 // when the bucket is full again
	// arrived says that messages have arrived during a pause. They are enqueued before the next delivery, because one of
	// them may recall a message that has become due meanwhile, or be due before it.
	arrived bool
}

// pause takes a token, and returns how long the timer must sleep whatever arrives or becomes due.
func (p *pacer) pause(now time.Time) time.Duration {
	nowMs := now.UnixMilli()
	if nowMs < p.lastMs { // the clock was set back
		p.fullMs = 0
	}
	if nowMs != p.lastMs {
		p.lastMs, p.fullMs = nowMs, min(max(p.fullMs, nowMs)+paceMs, nowMs+(paceBurst+1)*paceMs)
	}
	return time.UnixMilli(p.fullMs - paceBurst*paceMs).Sub(now)
}

// pacedSleep waits for the given time or for a new message, but at least until the pacer allows a wake-up.
func (t *Timer) pacedSleep(ctx context.Context, wait time.Duration) {
	now := t.clock.Now()
	if pause := t.pace.pause(now); pause > 0 {
		sleep(ctx, t.clock, pause, nil)
		select {
		case <-t.wake:
			t.pace.arrived = true
			return
		default:
			wait -= max(t.clock.Since(now), pause)
		}
	}
	if wait > 0 {
		sleep(ctx, t.clock, wait, t.wake)
	}
}
