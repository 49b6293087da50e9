// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
	"rocketd/store"
)

// A rolls the first two messages at hour 24 and the last at hour 48. B would deliver or roll them later.
func TestANewMasterDoesNotRepeatARoll(t *testing.T) {
	for _, hours := range []time.Duration{23, 25, 47, 49} {
		f := newFailback(t)
		f.send("B would deliver", 49)
		f.send("sent twice", 60)
		f.send("sent twice", 60)
		f.send("rolled twice", 120)
		f.startLate(hours)
		f.run(122, f.b, TimerLimits{}, nil)
		require.Equal(t, map[string]int{"B would deliver": 1, "sent twice": 2, "rolled twice": 1}, f.log.put, "failover at hour %d", int(hours))
	}
}

func TestARestartedMasterDoesNotRepeatARoll(t *testing.T) {
	for _, indexed := range []bool{true, false} {
		f := newFailback(t)
		f.send("rolled", 100)
		f.run(47, f.a, TimerLimits{}, nil)
		beforeTheRoll := f.diskA.Clone()
		f.run(49, f.a, TimerLimits{}, nil)
		require.NoError(t, f.a.Close())
		if f.a = f.open(beforeTheRoll); !indexed {
			f.a.index = nil
		}
		f.run(101, f.a, TimerLimits{}, nil)
		require.Equal(t, map[string]int{"rolled": 1}, f.log.put)
	}
}

// The recall is due within the roll window, so it stays in B's wheel when its target is rolled.
func TestAnActingMasterForwardsNoRecalledMessage(t *testing.T) {
	f := newFailback(t)
	f.send("recalled", 72)
	f.send("other", 72)
	f.startLate(30)
	f.recall("recalled", 72)
	f.recall("other", 73) // of another message with that key
	f.run(31, f.a, TimerLimits{}, f.b)
	f.b.log = forwardingLog{f.log}
	f.run(74, f.b, TimerLimits{Acting: true}, nil)
	require.Equal(t, map[string]int{"other": 1}, f.log.put)
}

// B skips the recall, because A has passed its tick. That tick is still ahead on B's clock, so recovery brings the target back.
func TestANewMasterWhoseClockIsBehindDeliversNoRecalledMessage(t *testing.T) {
	for name, earlierStarts := range map[string][]TimerLimits{
		"first start":               nil,
		"after a start as a master": {{}},
		"after a start as a slave":  {{Follows: true}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFailback(t)
			disk, behind := vfs.NewMem(), clockwork.NewFakeClockAt(f.start)
			require.NoError(t, disk.MkdirAll("/store"))
			open := func() *Timer {
				timer := newTestTimer(disk, &f.log.timerQueue, behind)
				timer.log, timer.index = f.log, f.log
				require.NoError(t, timer.Open())
				return timer
			}
			workAndClose := func(timer *Timer, limits TimerLimits) {
				f.work(timer, limits)
				require.NoError(t, timer.save(t.Context()))
				require.NoError(t, timer.Close())
			}
			b := open()
			f.send("recalled", 2)
			f.run(1, f.a, TimerLimits{}, b)
			f.recall("recalled", 2)
			f.run(3, f.a, TimerLimits{}, nil)
			workAndClose(b, TimerLimits{Follows: true, Master: Delivered{BeforeMs: f.a.readMs, Next: f.a.next}})
			require.NoError(t, disk.Remove("/store/timerwheel")) // as after a power loss, the wheel is rebuilt from the timer log
			for _, limits := range earlierStarts {
				workAndClose(open(), limits)
			}

			b = open()
			f.work(b, TimerLimits{})
			behind.Advance(3 * time.Hour)
			workAndClose(b, TimerLimits{})
			require.Empty(t, f.log.put)
		})
	}
}

// Another master rejects such a recall, which would block all later messages.
func TestAnActingMasterForwardsNoExpiredRecall(t *testing.T) {
	f := newFailback(t)
	f.recall("expired", 72)
	f.send("later", 73)
	f.startLate(10)
	f.b.log = forwardingLog{f.log}
	f.clock.Advance(62 * time.Hour)
	f.run(74, f.b, TimerLimits{Acting: true}, nil)
	require.Equal(t, map[string]int{"later": 1}, f.log.put)
}

// popOnlyLog is the log of an acting master without another master, which can only buffer POP records.
type popOnlyLog struct{ forwardingLog }

func (l popOnlyLog) Put(m *message.Message) (store.Receipt, error) {
	if !strings.HasPrefix(m.Topic, message.ReviveTopicPrefix) {
		return store.Receipt{}, errors.New("no other master")
	}
	return l.forwardingLog.Put(m)
}

func TestABlockedActingMasterBuffersNoCheckpointWithoutItsAcks(t *testing.T) {
	f := newFailback(t)
	for i, kind := range []string{"ck", "blocked", "ack"} {
		f.log.send(f.start.Add(time.Minute + time.Duration(i)*500*time.Millisecond).UnixMilli())
		m := f.log.waiting[i]
		if m.Body = []byte(kind); kind != "blocked" {
			m.SetProperty(message.PropRealTopic, message.ReviveTopicPrefix+"C")
			m.SetProperty(message.PropTags, kind)
		}
	}
	f.b.log = popOnlyLog{forwardingLog{f.log}}
	f.work(f.b, TimerLimits{Acting: true})
	f.clock.Advance(2 * time.Minute)
	for range 2 {
		_, err := f.b.work(t.Context())
		require.ErrorContains(t, err, "no other master")
	}
	require.Equal(t, map[string]int{"ck": 1, "ack": 1}, f.log.put)
}

// The master goes down after it has rolled the message, and before it rolls the recall.
func TestAnActingMasterDeliversNoRecalledCopy(t *testing.T) {
	f := newFailback(t)
	f.send("recalled", 60)
	f.send("other", 60)
	f.startLate(10)
	f.recall("recalled", 60)
	f.run(28, f.a, TimerLimits{}, f.b)
	f.b.log = forwardingLog{f.log}
	f.run(62, f.b, TimerLimits{Acting: true}, nil)
	require.Equal(t, map[string]int{"other": 1, "recall": 1}, f.log.put)
}

// Java rolls a slot with several threads, so a slave may have only the copy of the second message.
func TestTheCopyOfAMessageForAnotherQueueDoesNotCount(t *testing.T) {
	for _, differing := range []string{message.PropRealTopic, message.PropRealQID, message.PropTimerDelUniqKey} {
		f := newFailback(t)
		f.send("same", 60)
		f.send("same", 60)
		first, second := f.log.waiting[0], f.log.waiting[1]
		second.SetProperty(differing, "1")
		f.startLate(23)
		require.NoError(t, f.a.roll(second, 0))
		f.work(f.b, TimerLimits{Follows: true, Master: Delivered{BeforeMs: f.a.readMs, Next: f.a.next}})
		f.run(27, f.b, TimerLimits{}, nil)
		require.Len(t, f.log.waiting, 4, differing)
		require.True(t, sameTarget(first, f.log.waiting[3]), "the new master has rolled the first message: %s", differing)
	}
}
