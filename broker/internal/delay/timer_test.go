// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
)

// Enqueueing is stopped just as the timer goes to sleep, and a message arrives. Once enqueueing is allowed again, the
// timer enqueues the message without sleeping its full hour.
func TestEnqueueResumesAfterStopDuringSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, clock, q := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000)), &timerQueue{put: map[string]int{}}
		require.NoError(t, disk.MkdirAll("/store"))
		timer := newTestTimer(disk, q, clock)
		require.NoError(t, timer.Open())
		var reads atomic.Int32
		var runs atomic.Bool
		timer.limits = func() TimerLimits {
			return TimerLimits{SaveEvery: time.Second, StopEnter: reads.Add(1) > 1 && !runs.Load()}
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- timer.Run(ctx) }()
		require.NoError(t, clock.BlockUntilContext(ctx, 1))

		q.send(clock.Now().Add(time.Hour).UnixMilli())
		timer.Arrive()
		runs.Store(true)
		from := clock.Now()
		testkit.Eventually(t, func() bool {
			clock.Advance(100 * time.Millisecond)
			return timer.State().Waiting == 1
		}, "entered")
		require.Less(t, clock.Since(from), 30*time.Minute)
		stop()
		require.NoError(t, <-ended)
	})
}
