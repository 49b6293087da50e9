// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/vfs"
)

// sharedLog is the commit log of a master and its slave. Rolled messages return to its timer queue.
type sharedLog struct {
	timerQueue
	clock clockwork.Clock
}

func (l *sharedLog) Put(m *message.Message) (store.Receipt, error) {
	if m.Topic != message.TimerTopic {
		return l.timerQueue.Put(m)
	}
	m.QueueOffset, m.PhyOffset, m.StoreTimestampMs = int64(len(l.waiting)), int64(1000*len(l.waiting)), l.clock.Now().UnixMilli()
	l.waiting = append(l.waiting, m)
	return store.Receipt{}, nil
}

func (l *sharedLog) QueryIndex(_, key string, _ int, _, _ int64) (phyOffsets []int64, _, _ int64, _ error) {
	for _, m := range l.waiting {
		if m.UniqKey() == key {
			phyOffsets = append(phyOffsets, m.PhyOffset)
		}
	}
	return phyOffsets, 0, 0, nil
}

// A is master, then B, then A again. B has enqueued the messages later than A, so A drops its roll slot first.
func TestAFailbackLosesNoRolledMessage(t *testing.T) {
	const hour = time.Hour
	for name, c := range map[string]struct {
		due, failback time.Duration
		restart       bool
		sent          int
	}{
		"B would not have rolled":      {48 * hour, 30 * hour, false, 1},
		"the same with a restart of A": {48 * hour, 30 * hour, true, 1},
		"the same message sent twice":  {48 * hour, 30 * hour, false, 2},
		"B has delivered":              {48 * hour, 50 * hour, true, 1},
		"B has yet to roll":            {100 * hour, 49 * hour, true, 1},
		"B has rolled":                 {100 * hour, 52 * hour, true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			start := time.UnixMilli(1_700_000_000_000)
			clock := clockwork.NewFakeClockAt(start)
			log := &sharedLog{timerQueue{put: map[string]int{}}, clock}
			open := func(disk vfs.FS) *Timer {
				require.NoError(t, disk.MkdirAll("/store"))
				timer := newTestTimer(disk, &log.timerQueue, clock)
				timer.log, timer.index = log, log
				require.NoError(t, timer.Open())
				return timer
			}
			work := func(timer *Timer, limits TimerLimits) {
				timer.limits = func() TimerLimits { return limits }
				_, err := timer.work(t.Context())
				require.NoError(t, err)
			}
			runUntil := func(until time.Duration, master, slave *Timer) {
				for clock.Since(start) < until {
					clock.Advance(hour / 2)
					work(master, TimerLimits{})
					work(slave, TimerLimits{Follows: true, Master: Delivered{BeforeMs: master.readMs, Next: master.next}})
				}
			}
			diskA := vfs.NewMem()
			a, b := open(diskA), open(vfs.NewMem())
			for i := range c.sent {
				log.send(start.Add(c.due).UnixMilli())
				log.waiting[i].Body = []byte("body")
				log.waiting[i].SetProperty(message.PropUniqKey, "KEY")
			}
			work(a, TimerLimits{})
			clock.Advance(2 * hour)
			runUntil(10*hour, a, b)
			runUntil(c.failback, b, a)
			if c.restart {
				require.NoError(t, a.Close())
				diskA = diskA.Clone()
				a = open(diskA)
			}
			if c.failback < c.due {
				runUntil(c.due-hour, a, b)
				require.Empty(t, log.put)
			}
			runUntil(c.due+4*hour, a, b)
			require.Equal(t, map[string]int{"body": c.sent}, log.put)
			exists, err := vfs.Exists(diskA, "/store/config/timerunrolled")
			require.NoError(t, err)
			require.False(t, exists)
			require.NoError(t, a.Close())
			require.NoError(t, b.Close())
		})
	}
}
