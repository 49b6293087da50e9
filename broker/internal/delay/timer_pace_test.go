// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
)

// The target is due at the end of its slot, and its recall is stored a millisecond earlier, in each phase of the pause.
func TestRecallDuringAPauseApplies(t *testing.T) {
	for phase := range paceMs {
		synctest.Test(t, func(t *testing.T) {
			l := newLiveTimer(t, 0)
			l.schedule(1000, message.PropUniqKey, "A")
			time.Sleep(time.Duration(800+phase) * time.Millisecond)
			for range 199 - phase {
				l.schedule(60_000)
				time.Sleep(time.Millisecond)
			}
			l.schedule(1, message.PropTimerDelUniqKey, "A")
			time.Sleep(time.Second)
			l.expect(map[int][]int64{})

			n, atMs := l.schedule(2) // the timer is no longer busy
			time.Sleep(time.Second)
			l.expect(map[int][]int64{n: {atMs}})
		})
	}
}

func TestStoppedOrReversedClockCausesNoPause(t *testing.T) {
	var p pacer
	now := time.UnixMilli(1_700_000_000_000)
	for range 2 * paceBurst {
		require.LessOrEqual(t, p.pause(now), time.Duration(0))
	}
	require.LessOrEqual(t, p.pause(now.Add(-time.Hour)), time.Duration(0))
}
