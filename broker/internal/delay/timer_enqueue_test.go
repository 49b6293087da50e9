// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store"
)

// slowQueue advances the clock by 20 s for each message that is read.
type slowQueue struct {
	*timerQueue
	clock *clockwork.FakeClock
	order []string
}

func (q *slowQueue) Message(phyOffset int64) (*message.Message, error) {
	q.clock.Advance(20 * time.Second)
	return q.timerQueue.Message(phyOffset)
}

func (q *slowQueue) Put(m *message.Message) (store.Receipt, error) {
	q.order = append(q.order, string(m.Body))
	return q.timerQueue.Put(m)
}

// Messages are delivered in order of due time, even if they become due while the timer reads its queue.
func TestNoMessageOvertakesAnEarlierOne(t *testing.T) {
	disk, clock := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000))
	require.NoError(t, disk.MkdirAll("/store"))
	q := &slowQueue{timerQueue: &timerQueue{put: map[string]int{}}, clock: clock}
	timer := newTestTimer(disk, q.timerQueue, clock)
	timer.log = q
	require.NoError(t, timer.Open())
	for second := range 2 {
		q.send(clock.Now().Add(time.Duration(29+second) * time.Second).UnixMilli())
	}
	for range 2 {
		_, err := timer.work(t.Context())
		require.NoError(t, err)
	}
	require.Equal(t, []string{"0", "1"}, q.order)
	require.NoError(t, timer.Close())
}
