// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"context"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// A waiting message is counted under its topic, and after a restart under the empty topic.
func TestTheTimerCountsByTopic(t *testing.T) {
	disk, clock, q := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000)), &timerQueue{put: map[string]int{}}
	require.NoError(t, disk.MkdirAll("/store"))
	timer := newTestTimer(disk, q, clock)
	require.NoError(t, timer.Open())
	work := func() {
		_, err := timer.work(context.Background())
		require.NoError(t, err)
	}
	now := clock.Now().UnixMilli()
	for _, afterMs := range []int64{2_000, 90_000, 7_200_000} {
		q.send(now + afterMs)
	}
	work()
	bounds := []time.Duration{5 * time.Second, time.Minute, time.Hour}
	require.Equal(t, []int64{1, 0, 1}, timer.Ahead(bounds))
	clock.Advance(4 * time.Second)
	work()
	require.Equal(t, []TopicTimes{{
		Topic: "T", Waiting: 2, Entered: 3, Fired: 1, Delays: [...]int64{1, 1, 0, 1, 0, 0, 0}, DelaySum: 7_292 * time.Second,
	}}, timer.Topics())
	require.NoError(t, timer.save(context.Background()))
	require.NoError(t, timer.Close())

	timer = newTestTimer(disk, q, clock)
	require.NoError(t, timer.Open())
	q.send(clock.Now().UnixMilli() + 30_000)
	work()
	all := timer.Topics()
	require.Len(t, all, 2)
	require.Equal(t, TopicTimes{Waiting: 2}, all[0])
	require.EqualValues(t, 1, all[1].Waiting)
	clock.Advance(2 * time.Minute)
	work()
	all = timer.Topics()
	require.Equal(t, TopicTimes{Waiting: 1}, all[0])
	require.Zero(t, all[1].Waiting)
	require.NoError(t, timer.Close())
}
