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

// rollingQueue appends rolled messages to the timer queue again, as the real store does.
type rollingQueue struct{ *timerQueue }

func (q rollingQueue) Put(m *message.Message) (store.Receipt, error) {
	if m.Topic != message.TimerTopic {
		return q.timerQueue.Put(m)
	}
	m.QueueOffset, m.PhyOffset = int64(len(q.waiting)), int64(1000*len(q.waiting))
	q.waiting = append(q.waiting, m)
	return store.Receipt{}, nil
}

func TestRecallWorksWhenBrokerWasDownAtDueTime(t *testing.T) {
	for name, row := range map[string]struct {
		delay   time.Duration
		entered int  // how many of the two messages and the recall are enqueued before the shutdown
		lost    bool // the record before the recall is lost
	}{
		"all entered": {time.Minute, 3, false}, "recall not entered": {time.Minute, 2, false}, "nothing entered": {time.Minute, 0, false},
		"rolled": {70 * time.Hour, 3, false}, "rolled twice": {120 * time.Hour, 3, false},
		"recall behind a lost record": {time.Minute, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			disk, clock, q := vfs.NewMem(), clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000)), &timerQueue{put: map[string]int{}}
			require.NoError(t, disk.MkdirAll("/store"))
			run := func() {
				timer := newTestTimer(disk, q, clock)
				timer.log = rollingQueue{q}
				require.NoError(t, timer.Open())
				for wait := time.Duration(0); wait < time.Second; {
					var err error
					wait, err = timer.work(t.Context())
					require.NoError(t, err)
				}
				require.NoError(t, timer.save(t.Context()))
				require.NoError(t, timer.Close())
			}
			for i, property := range [][2]string{{message.PropUniqKey, "A"}, {message.PropUniqKey, "B"}, {message.PropTimerDelUniqKey, "A"}} {
				if row.lost && i == row.entered {
					q.waiting = append(q.waiting, nil)
				}
				q.send(clock.Now().Add(row.delay).UnixMilli())
				q.waiting[len(q.waiting)-1].SetProperty(property[0], property[1])
				if i+1 == row.entered {
					run()
				}
			}
			clock.Advance(row.delay + time.Hour)
			run()
			require.Equal(t, map[string]int{"1": 1}, q.put)
		})
	}
}

func TestARecallAppliesBeforeItIsEnqueued(t *testing.T) {
	lateCopies := func(f *failback) {
		f.recall("recalled", 1)
		f.clock.Advance(2 * time.Hour)
		for _, m := range f.log.waiting {
			m.StoreTimestampMs = f.clock.Now().UnixMilli()
		}
		f.restartA()
	}
	for name, recall := range map[string]func(f *failback){
		"both were rolled late": func(f *failback) {
			lateCopies(f)
			f.a.index = nil
		},
		"behind a backlog": func(f *failback) {
			f.log.waiting = nil
			for range enqueueBatch {
				f.log.send(f.start.Add(9 * time.Hour).UnixMilli())
			}
			f.send("recalled", 1)
			f.send("other", 1)
			lateCopies(f)
		},
		"the timer stalls": func(f *failback) {
			f.work(f.a, TimerLimits{})
			f.a.WhileRecalling(func() { f.recall("recalled", 1) })
		},
		"a slave starts acting": func(f *failback) {
			f.work(f.a, TimerLimits{Follows: true, Master: Delivered{BeforeMs: f.start.UnixMilli(), Next: 2}})
			f.recall("recalled", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFailback(t)
			f.send("recalled", 1)
			f.send("other", 1)
			recall(f)
			f.clock.Advance(2 * time.Hour)
			f.run(6, f.a, TimerLimits{}, nil)
			f.requireDelivered(map[string]int{"other": 1})
		})
	}
}
