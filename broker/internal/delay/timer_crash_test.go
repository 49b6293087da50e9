// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"context"
	"fmt"
	"math/rand"
	"path"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
)

// The timer crashes with some files written but not fsynced, restarts and saves a checkpoint; then the power fails.
// Every message is still delivered exactly once.
func TestTimerLosesNothingInCrashes(t *testing.T) {
	for _, crashPoint := range []string{"timerlog", "timerwheel", "timerwheel-new", "config", "killed"} {
		for seed := int64(0); seed < 20; seed += int64(testkit.Sparse(20)) {
			disk, clock, q := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000)), &timerQueue{put: map[string]int{}}
			require.NoError(t, disk.MkdirAll("/store"))
			require.NoError(t, disk.SyncDir("/"))
			open := func() *Timer {
				timer := newTestTimer(disk, q, clock)
				require.NoError(t, timer.Open())
				return timer
			}
			work := func(timer *Timer) {
				_, err := timer.work(context.Background())
				require.NoError(t, err)
			}
			timer := open()
			q.send(clock.Now().UnixMilli() + 50_000)
			work(timer)
			require.NoError(t, timer.save(context.Background()))
			for range 2 { // the second restart has to repair the files
				for i := range 4 {
					q.send(clock.Now().UnixMilli() + 60_000 + int64(i)*1000)
				}
				err := timer.enqueue(&TimerLimits{})
				require.NoError(t, err)
				disk.SetFault(func(op vfs.Op) error {
					if op.Syncs() && (crashPoint == "killed" && path.Base(op.Name) == "timerwheel" || path.Base(op.Name) == crashPoint || path.Base(path.Dir(op.Name)) == crashPoint) {
						return errDiskFailed
					}
					return nil
				})
				if err := timer.save(context.Background()); err != nil {
					require.ErrorIs(t, err, errDiskFailed)
				}
				disk.SetFault(nil)
				if crashPoint == "killed" {
					disk = disk.Clone()
				}
				timer = open()
			}
			work(timer)
			require.NoError(t, timer.save(context.Background()))
			disk = disk.CrashClone(rand.New(rand.NewSource(seed)))
			timer = open()
			for range 80 {
				clock.Advance(time.Second)
				work(timer)
			}
			require.Len(t, q.put, 9, "%s, seed %d", crashPoint, seed)
			for body, n := range q.put {
				require.Equal(t, 1, n, "%s, seed %d: %s", crashPoint, seed, body)
			}
		}
	}
}

// The timer follows the system clock. A message sent after a temporary forward jump waits for its due time, even across
// a restart, and delivered messages are not delivered again.
func TestTimerSurvivesClockJumps(t *testing.T) {
	for _, ahead := range []time.Duration{time.Minute, 24 * time.Hour, 300 * 24 * time.Hour} {
		for _, restart := range []string{"", "while ahead", "afterwards", "killed"} {
			t.Run(fmt.Sprint(ahead, restart), func(t *testing.T) {
				disk, clock, q := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000)), &timerQueue{put: map[string]int{}}
				require.NoError(t, disk.MkdirAll("/store"))
				timer := newTestTimer(disk, q, clock)
				require.NoError(t, timer.Open())
				reopen := func(save bool) {
					if save {
						require.NoError(t, timer.save(context.Background()))
					}
					require.NoError(t, timer.Close())
					timer = newTestTimer(disk, q, clock)
					require.NoError(t, timer.Open())
				}
				tick := func(times int) {
					for range times {
						clock.Advance(time.Second)
						_, err := timer.work(context.Background())
						require.NoError(t, err)
					}
				}
				q.send(clock.Now().UnixMilli() + 30_000)
				tick(1)
				clock.Advance(ahead)
				tick(2)
				require.Len(t, q.put, 1, "due according to the current clock")
				if restart == "while ahead" {
					reopen(true)
				}
				clock.Advance(-ahead)
				q.send(clock.Now().UnixMilli() + 20_000)
				if restart != "killed" {
					tick(1)
				}
				if restart == "afterwards" {
					reopen(true)
				}
				err := timer.enqueue(&TimerLimits{})
				require.NoError(t, err)
				if restart == "killed" {
					reopen(false)
				}
				tick(10)
				require.Len(t, q.put, 1, "the second one waits")
				tick(40)
				require.Equal(t, map[string]int{"0": 1, "1": 1}, q.put)
			})
		}
	}
}
