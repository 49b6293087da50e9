// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (f *failback) restartA() {
	require.NoError(f.t, f.a.save(f.t.Context()))
	require.NoError(f.t, f.a.Close())
	f.a = f.open(f.diskA)
}

func TestAPromotedSlaveWithABacklogSkipsWhatItsMasterHasDelivered(t *testing.T) {
	f := newFailback(t)
	for range 2*enqueueBatch + 1 {
		f.log.send(f.start.Add(2 * time.Hour).UnixMilli())
	}
	f.send("recalled", 2)
	f.recall("recalled", 2)
	f.send("waiting", 5)
	f.run(3, f.b, TimerLimits{}, nil)
	clear(f.log.put)
	f.work(f.a, TimerLimits{Follows: true, Master: Delivered{BeforeMs: f.b.readMs, Next: f.b.next}})
	f.restartA()
	f.work(f.a, TimerLimits{})
	f.restartA()
	f.run(6, f.a, TimerLimits{}, nil)
	f.requireDelivered(map[string]int{"waiting": 1})
}

// The successor's checkpoint has a time from a clock that is ahead.
func TestAFormerMasterKeepsWhatItsSuccessorHasNotEnqueued(t *testing.T) {
	f := newFailback(t)
	f.send("waiting", 1)
	f.work(f.a, TimerLimits{})
	f.work(f.a, TimerLimits{Follows: true, Master: Delivered{BeforeMs: f.start.Add(2 * time.Hour).UnixMilli()}})
	f.restartA()
	f.run(2, f.a, TimerLimits{}, nil)
	f.requireDelivered(map[string]int{"waiting": 1})
}

// restartedLog is a log whose timer queue has restarted at 0 after some messages.
type restartedLog struct {
	*sharedLog
	dropped int64
}

func (l restartedLog) QueueRange(topic string, id int32) (low, high int64, ok bool) {
	_, high, ok = l.sharedLog.QueueRange(topic, id)
	return 0, max(high-l.dropped, 0), ok
}

func (l restartedLog) TagsCodeAt(topic string, id int32, offset int64) (int64, int32, int64, bool) {
	return l.sharedLog.TagsCodeAt(topic, id, offset+l.dropped)
}

func TestTheTimerReadsARestartedQueueFromItsStart(t *testing.T) {
	for _, sent := range []int{2, 3, 5} {
		for _, down := range []bool{false, true} {
			f, want := newFailback(t), map[string]int{"old": 3}
			for range 3 {
				f.send("old", 1)
			}
			f.run(2, f.a, TimerLimits{}, nil)
			for i := range sent {
				f.send(fmt.Sprint(i), 4)
				want[fmt.Sprint(i)] = 1
			}
			f.a.log = restartedLog{f.log, 3}
			if down {
				require.NoError(t, f.a.Close())
				f.a = newTestTimer(f.diskA, nil, f.clock)
				f.a.log = restartedLog{f.log, 3}
				require.NoError(t, f.a.Open())
			}
			f.run(5, f.a, TimerLimits{}, nil)
			f.requireDelivered(want)
		}
	}
}
