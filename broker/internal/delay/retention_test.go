// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReplicasWithDifferentRetentionTimesDeliverOnce(t *testing.T) {
	for _, hours := range [][2]time.Duration{{24, 72}, {72, 24}, {24, 24}} {
		f := newFailback(t)
		f.send("m", 40)
		for range 30 {
			f.work(f.a, TimerLimits{Retention: hours[0] * time.Hour})
			f.work(f.b, TimerLimits{Retention: hours[1] * time.Hour, Follows: true, Master: Delivered{BeforeMs: f.a.readMs, Next: f.a.next}})
			f.clock.Advance(time.Hour)
		}
		require.Equal(t, hours[0] != hours[1], f.b.HasWaitingBefore(1), "the slave keeps the original until both have passed their roll")
		f.run(42, f.b, TimerLimits{Retention: hours[1] * time.Hour}, nil)
		require.Equal(t, map[string]int{"m": 1}, f.log.put, hours)
		require.False(t, f.b.HasWaitingBefore(f.log.Marks().Appended))
	}
}

// A Java replica would deliver both the original and the rolled copy after a failover.
func TestAMessageThatIsDueBeforeItsFileExpiresIsNotRolled(t *testing.T) {
	f := newFailback(t)
	f.send("m", 23)
	f.run(25, f.a, TimerLimits{Retention: 24 * time.Hour}, nil)
	require.Equal(t, map[string]int{"m": 1}, f.log.put)
	require.EqualValues(t, 1, f.a.next, "messages in the timer queue")
}
