// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"fmt"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// The master fails just before it would roll or deliver a message. Its slave must still have the message.
func TestASlaveKeepsAMessageUntilItsMasterHasRolledIt(t *testing.T) {
	const hour = time.Hour
	for _, due := range []time.Duration{47 * hour, 49 * hour, 60 * hour, 64 * hour, 65 * hour, 72 * hour, 100 * hour} {
		for _, masterLag := range []time.Duration{0, 10 * hour} {
			for _, slaveDelay := range []time.Duration{0, 10 * hour} {
				for _, slaveClock := range []time.Duration{0, -hour, hour} {
					name := fmt.Sprintf("due in %v, master lags %v, slave enqueues after %v, its clock differs by %v", due, masterLag, slaveDelay, slaveClock)
					t.Run(name, func(t *testing.T) { failBeforeTheRoll(t, due, masterLag, slaveDelay, slaveClock) })
				}
			}
		}
	}
}

func failBeforeTheRoll(t *testing.T, due, masterLag, slaveDelay, slaveClock time.Duration) {
	stored, q := time.UnixMilli(1_700_000_000_000), &timerQueue{put: map[string]int{}}
	open := func(now time.Time) (*Timer, *clockwork.FakeClock) {
		disk, clock := vfs.NewMem(), clockwork.NewFakeClockAt(now)
		require.NoError(t, disk.MkdirAll("/store"))
		timer := newTestTimer(disk, q, clock)
		require.NoError(t, timer.Open())
		t.Cleanup(func() { require.NoError(t, timer.Close()) })
		return timer, clock
	}
	work := func(timer *Timer, limits TimerLimits) {
		limits.SaveEvery = time.Second
		timer.limits = func() TimerLimits { return limits }
		_, err := timer.work(t.Context())
		require.NoError(t, err)
	}
	follow := func(masterAt time.Time) TimerLimits {
		return TimerLimits{Follows: true, Master: Delivered{BeforeMs: masterAt.UnixMilli(), Next: 1}}
	}

	master, clock := open(stored.Add(-masterLag))
	work(master, TimerLimits{})
	clock.Advance(masterLag)
	q.send(stored.Add(due).UnixMilli())
	work(master, TimerLimits{StopFire: true})
	failed := time.UnixMilli(master.State().DueMs).Add(-time.Second)

	slave, clock := open(stored.Add(slaveDelay + slaveClock))
	work(slave, follow(stored.Add(slaveDelay-masterLag)))
	clock.Advance(failed.Add(slaveClock).Sub(clock.Now()))
	work(slave, follow(failed))
	require.Empty(t, q.put)
	clock.Advance(due)
	work(slave, TimerLimits{})
	require.Equal(t, map[string]int{"0": 1}, q.put, "the new master has rolled or delivered the message")
}
