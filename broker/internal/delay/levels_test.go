// SPDX-License-Identifier: Apache-2.0

package delay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol/message"
	"rocketd/store"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// fakeLog is an in-memory schedule topic that records the delivered messages.
type fakeLog struct {
	clock clockwork.Clock

	mu        sync.Mutex
	low       int64
	waiting   map[int32][]entry // by queue ID; index 0 is at offset low
	delivered []string          // "body topic/queue"
	putError  error
	puts      int
}

type entry struct {
	dueMs int64
	m     *message.Message
}

func (l *fakeLog) QueueRange(topic string, queueID int32) (int64, int64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue, ok := l.waiting[queueID]
	return l.low, l.low + int64(len(queue)), ok && topic == message.ScheduleTopic
}

func (l *fakeLog) Queues(string) (queues []int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for queueID := range l.waiting {
		queues = append(queues, queueID)
	}
	return queues
}

func (l *fakeLog) TagsCodeAt(_ string, queueID int32, offset int64) (int64, int32, int64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := l.waiting[queueID]
	if i := offset - l.low; i >= 0 && i < int64(len(queue)) {
		return int64(queueID)<<32 | i, 0, queue[i].dueMs, true
	}
	return 0, 0, 0, false
}

func (l *fakeLog) Message(phyOffset int64) (*message.Message, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.waiting[int32(phyOffset>>32)][uint32(phyOffset)].m; m != nil {
		return m, nil
	}
	return nil, store.ErrNotFound
}

func (l *fakeLog) Put(m *message.Message) (store.Receipt, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.puts++
	if l.putError != nil {
		return store.Receipt{}, l.putError
	}
	l.delivered = append(l.delivered, fmt.Sprintf("%s %s/%d", m.Body, m.Topic, m.QueueID))
	return store.Receipt{EndOffset: int64(len(l.delivered)) * 100}, nil
}

func (l *fakeLog) got() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.delivered...)
}

type fakeProgress struct {
	mu      sync.Mutex
	offsets map[int32]int64
}

func (p *fakeProgress) Get(level int32) (int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	offset, ok := p.offsets[level]
	return offset, ok
}

func (p *fakeProgress) Put(level int32, offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.offsets[level] = offset
}

type fixture struct {
	*Levels
	startTime time.Time
	t         *testing.T
	clock     *clockwork.FakeClock
	log       *fakeLog
	progress  *fakeProgress
}

// newLevels returns a fixture with three delay levels: 1 s, 5 s and 10 s.
func newLevels(t *testing.T) *fixture {
	clock := clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000))
	f := &fixture{t: t, startTime: clock.Now(), clock: clock, log: &fakeLog{clock: clock, waiting: map[int32][]entry{}}, progress: &fakeProgress{offsets: map[int32]int64{}}}
	f.Levels = New([]time.Duration{time.Second, 5 * time.Second, 10 * time.Second}, f.log, f.progress, clock, zerolog.Nop())
	return f
}

func (f *fixture) run() {
	f.Open()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		require.NoError(f.t, f.Run(ctx))
	}()
	f.t.Cleanup(func() {
		cancel()
		<-ended
	})
}

// send adds a delayed message for queue 2 of topic T.
func (f *fixture) send(level int32, body string, dueIn time.Duration) {
	f.sendTo(level, body, dueIn, "T", "2")
}

func (f *fixture) sendTo(level int32, body string, dueIn time.Duration, topic, queue string) {
	m := &message.Message{Topic: message.ScheduleTopic, QueueID: level - 1, Body: []byte(body)}
	m.SetProperty(message.PropDelay, "1")
	m.SetProperty(message.PropRealTopic, topic)
	m.SetProperty(message.PropRealQID, queue)
	f.log.mu.Lock()
	f.log.waiting[level-1] = append(f.log.waiting[level-1], entry{f.clock.Now().Add(dueIn).UnixMilli(), m})
	f.log.mu.Unlock()
	f.Arrive(level - 1)
}

func (f *fixture) expect(want ...string) {
	f.t.Helper()
	testkit.Eventually(f.t, func() bool { return len(f.log.got()) >= len(want) }, fmt.Sprint("delivered ", want))
	require.Equal(f.t, want, f.log.got())
}

func (f *fixture) committedOffset(level int32) int64 {
	f.CommitOffsets(1 << 40)
	offset, _ := f.progress.Get(level)
	return offset
}

func TestMessagesAreDeliveredWhenDueAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLevels(t)
		f.run()
		f.send(2, "a", 5*time.Second)
		f.send(1, "b", time.Second)
		synctest.Wait()
		f.clock.Advance(999 * time.Millisecond)
		synctest.Wait()
		require.Empty(t, f.log.got())
		f.send(1, "c", time.Second)
		synctest.Wait()
		f.clock.Advance(time.Millisecond)
		f.expect("b T/2")
		synctest.Wait()
		f.clock.Advance(time.Second)
		f.expect("b T/2", "c T/2")
		synctest.Wait()
		f.clock.Advance(3 * time.Second)
		f.expect("b T/2", "c T/2", "a T/2")
		testkit.Eventually(t, func() bool { return f.committedOffset(1) == 2 && f.committedOffset(2) == 1 }, "progress")
	})
}

// deliverAt sets the clock to the given time after the start, runs level 2 (5 s) once, and returns all deliveries.
func (f *fixture) deliverAt(at time.Duration) []string {
	f.t.Helper()
	f.clock.Advance(f.startTime.Add(at).Sub(f.clock.Now()))
	_, failed := f.deliverDue(f.t.Context(), f.levels[1])
	require.False(f.t, failed)
	return f.log.got()
}

// A temporary clock jump does not affect messages stored before or after it. A message stored during the jump waits for
// its delay: it is neither delivered at once nor held until its wrong due time.
func TestDelayLevelsSurviveClockJumps(t *testing.T) {
	for _, ahead := range []time.Duration{time.Millisecond, 2 * time.Second} {
		f := newLevels(t)
		f.clock.Advance(ahead)
		f.send(2, "a", 5*time.Second)
		require.Empty(t, f.deliverAt(0))
		require.Empty(t, f.deliverAt(4999*time.Millisecond))
		require.Len(t, f.deliverAt(5*time.Second+ahead), 1)
	}
	for _, ahead := range []time.Duration{time.Minute, 24 * time.Hour} {
		t.Run(fmt.Sprint("stored ", ahead, " ahead"), func(t *testing.T) {
			f := newLevels(t)
			f.clock.Advance(ahead)
			f.send(2, "a", 5*time.Second)
			f.clock.Advance(time.Millisecond)
			f.send(2, "b", 5*time.Second)
			require.Empty(t, f.deliverAt(0))
			require.Empty(t, f.deliverAt(3*time.Second))
			f.send(2, "c", 5*time.Second)
			require.Empty(t, f.deliverAt(4999*time.Millisecond))
			require.Equal(t, []string{"a T/2"}, f.deliverAt(5*time.Second))
			require.Equal(t, []string{"a T/2", "b T/2"}, f.deliverAt(5001*time.Millisecond))
			require.Len(t, f.deliverAt(7999*time.Millisecond), 2)
			require.Len(t, f.deliverAt(8*time.Second), 3)
		})
		t.Run(fmt.Sprint("seen ", ahead, " behind"), func(t *testing.T) {
			f := newLevels(t)
			f.send(2, "a", 5*time.Second)
			require.Empty(t, f.deliverAt(-ahead))
			require.Empty(t, f.deliverAt(4999*time.Millisecond))
			require.Len(t, f.deliverAt(5*time.Second), 1)
		})
		t.Run(fmt.Sprint("seen late, stored ", ahead, " ahead"), func(t *testing.T) {
			f := newLevels(t)
			f.send(2, "a", 5*time.Second)
			f.clock.Advance(ahead)
			f.send(2, "b", 5*time.Second)
			f.clock.Advance(time.Second - ahead)
			f.send(2, "c", 5*time.Second)
			require.Len(t, f.deliverAt(5*time.Second), 1)
			require.Len(t, f.deliverAt(6*time.Second), 3, "no later than what was sent after it")
		})
	}
}

// A level never sleeps longer than maxSleep, because the system clock may be changed meanwhile.
func TestLevelRechecksTheClockPeriodically(t *testing.T) {
	f := newLevels(t)
	f.send(2, "a", 5*time.Second)
	wait, _ := f.deliverDue(t.Context(), f.levels[1])
	require.Equal(t, maxSleep, wait)
}

func TestMessagesOnRemovedLevelsAreLogged(t *testing.T) {
	f := newLevels(t)
	var logged strings.Builder
	f.logger = zerolog.New(&logged)
	f.Open()
	require.Empty(t, logged.String())
	for level := int32(3); level <= 5; level++ {
		for range level {
			f.send(level, "a", 0)
		}
	}
	f.progress.Put(5, 2)
	f.Open()
	require.Contains(t, logged.String(), `"messages":7,`)
	require.Equal(t, 1, strings.Count(logged.String(), "\n"))
}

func TestDeliveryResumesAtSavedOffset(t *testing.T) {
	for _, c := range []struct {
		name       string
		low, saved int64
		want       string
	}{
		{"inside", 10, 11, "[b T/2]"},
		{"below", 10, 3, "[a T/2 b T/2]"},
		{"above", 10, 99, "[]"},
		{"new", 0, 0, "[a T/2 b T/2]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newLevels(t)
			f.log.low = c.low
			f.progress.Put(1, c.saved)
			f.send(1, "a", 0)
			f.send(1, "b", 0)
			f.run()
			testkit.Eventually(t, func() bool { return f.committedOffset(1) == c.low+2 }, "all messages processed")
			require.Equal(t, c.want, fmt.Sprint(f.log.got()))
		})
	}
}

// A stale delayOffset.json from a deleted data directory must not skip the first messages of the new queue.
func TestSavedOffsetOfDeletedQueueIsReset(t *testing.T) {
	f := newLevels(t)
	f.progress.Put(1, 50)
	f.run()
	testkit.Eventually(t, f.HasUncommitted, "corrected")
	f.send(1, "a", 0)
	f.expect("a T/2")
}

func TestFailedPutIsRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLevels(t)
		f.log.putError = errors.New("disk full")
		f.send(1, "a", 0)
		f.send(1, "b", 0)
		f.run()
		wait := minBackoff
		for i := 1; i <= 10; i++ {
			testkit.Eventually(t, func() bool {
				f.log.mu.Lock()
				defer f.log.mu.Unlock()
				return f.log.puts == i
			}, "the put is retried")
			require.NoError(t, f.clock.BlockUntilContext(t.Context(), 1))
			require.Zero(t, f.committedOffset(1), "no progress")
			if i == 10 {
				f.log.mu.Lock()
				f.log.putError = nil
				f.log.mu.Unlock()
			}
			synctest.Wait()
			f.clock.Advance(wait)
			wait = min(2*wait, maxBackoff)
		}
		f.expect("a T/2", "b T/2")
	})
}

func TestUndeliverableMessagesDoNotBlockTheLevel(t *testing.T) {
	f := newLevels(t)
	f.sendTo(1, "half", 0, message.HalfTopic, "0")
	f.sendTo(1, "path", 0, "../../etc", "0")
	f.sendTo(1, "queue", 0, "T", "-1")
	f.sendTo(1, "no topic", 0, "", "0")
	f.log.waiting[0] = append(f.log.waiting[0], entry{})
	f.send(1, "good", 0)
	f.run()
	f.expect("good T/2")
	testkit.Eventually(t, func() bool { return f.committedOffset(1) == 6 }, "all messages processed")
}

func TestOffsetIsCommittedOnlyAfterFlush(t *testing.T) {
	f := newLevels(t)
	f.send(1, "a", 0)
	f.run()
	f.expect("a T/2")
	testkit.Eventually(t, f.HasUncommitted, "delivered")
	f.CommitOffsets(99)
	_, ok := f.progress.Get(1)
	require.False(t, ok)
	f.CommitOffsets(100)
	offset, _ := f.progress.Get(1)
	require.EqualValues(t, 1, offset)
	require.False(t, f.HasUncommitted())
}

func TestABusyLevelCommitsItsSnapshot(t *testing.T) {
	f := newLevels(t)
	deliver := func() {
		f.send(1, "m", 0)
		f.deliverDue(t.Context(), f.levels[0])
	}
	deliver()
	f.Snapshot()
	deliver()
	for _, step := range [][2]int64{{99, 0}, {100, 1}, {200, 2}, {100, 2}} {
		f.CommitOffsets(step[0])
		require.Equal(t, step[1], f.progress.offsets[1], "flushed to %d", step[0])
	}
}

func TestALevelCommitsTheDeliveriesBeforeAnUnconfirmedOne(t *testing.T) {
	f := newLevels(t)
	for i := range maxEarlierPositions + 10 {
		f.send(1, "m", 0)
		f.deliverDue(t.Context(), f.levels[0])
		if i == maxEarlierPositions+4 {
			f.Snapshot()
		}
	}
	for _, delivered := range []int64{1, 7, maxEarlierPositions + 5, maxEarlierPositions + 10} {
		f.CommitOffsets(delivered*100 + 50)
		require.Equal(t, delivered, f.progress.offsets[1])
	}
}
