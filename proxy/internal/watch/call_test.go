// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var twoMasters = Key{Topic: "T", Group: "G", Masters: []string{"a", "b"}}

// scripted returns a call for which the master "a" is idle, and "b" responds to notification requests at once.
func scripted(t *testing.T, response Notification, pop func() Outcome) *Call[bool] {
	var tasks sync.WaitGroup
	t.Cleanup(tasks.Wait)
	return &Call[bool]{
		Preferred: "a", Poll: 20 * time.Second, Go: tasks.Go,
		Notify: func(broker string, pause, poll time.Duration) Notification {
			time.Sleep(pause)
			if broker == "b" {
				return response
			}
			time.Sleep(poll)
			return Notification{WakesAll: true}
		},
		Pop: func(broker string) (bool, Outcome) {
			if broker == "a" {
				return false, Outcome{}
			}
			outcome := pop()
			return outcome.Found, outcome
		},
		Return: func(bool) { t.Error("popped messages were not delivered") },
	}
}

func TestUselessResponsesCauseNoBusyLoop(t *testing.T) {
	for name, c := range map[string]struct {
		response Notification
		outcome  Outcome
		interval time.Duration
	}{
		"no message":            {outcome: Outcome{Rest: 5}, interval: maxPause},
		"notification rejected": {response: Notification{Rejected: true}, interval: failurePause},
		"pop rejected":          {outcome: Outcome{Err: errors.New("forbidden")}, interval: failurePause},
	} {
		synctest.Test(t, func(t *testing.T) {
			var pops atomic.Int32
			call := scripted(t, c.response, func() Outcome { pops.Add(1); return c.outcome })
			found, err := call.Run(t.Context(), new(Table).Get(twoMasters))
			require.NoError(t, err, name)
			require.False(t, found, name)
			require.InDelta(t, int(call.Poll/c.interval), pops.Load(), 12, name)
		})
	}
}

func TestFilteredBacklogIsSkippedWithoutPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, rest := time.Now(), int64(100)
		call := scripted(t, Notification{}, func() Outcome { rest--; return Outcome{Found: rest == 0, Rest: rest} })
		found, err := call.Run(t.Context(), new(Table).Get(twoMasters))
		require.NoError(t, err)
		require.True(t, found)
		require.Zero(t, time.Since(began))
	})
}

func TestBacklogReachesAllWaitingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, w := time.Now(), new(Table).Get(twoMasters)
		call := scripted(t, Notification{}, func() Outcome { time.Sleep(time.Millisecond); return Outcome{Found: true, Rest: 1} })
		var calls sync.WaitGroup
		for range 1000 {
			calls.Go(func() {
				found, _ := call.Run(t.Context(), w)
				assert.True(t, found)
			})
		}
		calls.Wait()
		require.LessOrEqual(t, time.Since(began), 10*time.Millisecond)
	})
}

func TestSlowMasterIsNotStarved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var returned atomic.Int32
		latency := map[string]time.Duration{"a": 100 * time.Millisecond, "b": 3 * time.Second}
		call := Call[string]{
			Preferred: "a", Poll: 20 * time.Second, Go: func(task func()) { go task() },
			Notify: func(string, time.Duration, time.Duration) Notification { return Notification{} },
			Pop: func(broker string) (string, Outcome) {
				time.Sleep(latency[broker] + time.Millisecond)
				return broker, Outcome{Found: true, Rest: 1}
			},
			Return: func(string) { returned.Add(1) },
		}
		w, got := new(Table).Get(twoMasters), map[string]int{}
		for range 60 {
			broker, err := call.Run(t.Context(), w)
			require.NoError(t, err)
			got[broker]++
		}
		require.Greater(t, got["b"], 15)
		require.EqualValues(t, 1, returned.Load())
	})
}

func TestUnusedWatchExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		w := table.Get(twoMasters)
		for range 3 {
			time.Sleep(expiryInterval - time.Second)
			require.Same(t, w, table.Get(twoMasters))
		}
		time.Sleep(2 * expiryInterval)
		synctest.Wait()
		require.Empty(t, table.watches)
		require.Zero(t, table.count)
	})
}
