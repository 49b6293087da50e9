// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store"
)

// limitedLog stores messages until it has room of them.
type limitedLog struct {
	timerQueue
	room, appends int
	stored        []string
}

var errNoRoom = errors.New("no room")

func (l *limitedLog) PutLeading(ms []*message.Message) int {
	n := min(len(ms), l.room-len(l.stored))
	for _, m := range ms[:n] {
		l.stored = append(l.stored, string(m.Body))
	}
	l.appends += min(n, 1)
	return n
}

func (l *limitedLog) Put(m *message.Message) (store.Receipt, error) {
	if l.PutLeading([]*message.Message{m}) == 0 {
		return store.Receipt{}, errNoRoom
	}
	return store.Receipt{}, nil
}

func TestFailedBatchKeepsItsSlotAndItsOrder(t *testing.T) {
	const slotMs, count = 1_700_000_001_000, maxBatchMessages + 10
	disk, clock := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(slotMs-1000))
	require.NoError(t, disk.MkdirAll("/store"))
	log, timer := &limitedLog{room: count - 5}, newTestTimer(disk, nil, clock)
	timer.log = log
	var want []string
	for i := range count {
		log.send(slotMs)
		want = append(want, strconv.Itoa(i))
	}
	require.NoError(t, timer.Open())
	_, err := timer.work(t.Context())
	require.NoError(t, err)

	clock.Advance(2 * time.Second)
	for range 2 {
		_, err = timer.work(t.Context())
		require.ErrorIs(t, err, errNoRoom)
	}
	require.NoError(t, timer.save(t.Context()))
	require.LessOrEqual(t, timer.saved.readMs, int64(slotMs), "the checkpoint must not cover the slot")

	log.room = count
	_, err = timer.work(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, log.stored)
	require.Equal(t, 3, log.appends)
	require.Zero(t, timer.State().Waiting)
	require.NoError(t, timer.Close())
}
