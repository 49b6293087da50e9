// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/longpoll"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// A message that arrives during a pop is newer than the pop time. Changing its invisible time and acknowledging it
// still work.
func TestAMessageNewerThanItsPop(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after func(*popModel) }{
		"restarted broker": {func(*popModel) {}, func(m *popModel) { m.restart() }},
		"recreated topic":  {func(m *popModel) { m.recreateTopic("T") }, func(*popModel) {}},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, 1, nil)
				g := m.groups[0]
				m.ordered = nil
				require.Zero(t, m.pop(g, "T", -1, 32, time.Second))
				c.before(m)
				usual := m.b.pops.Random
				m.b.pops.Random = func(n int32) int32 { // a pop calls it after taking its time and before reading
					m.b.pops.Random = usual
					m.clock.Advance(time.Millisecond)
					m.mustCall(protocol.SendMessage, sendFields("T", ""), "m0")
					return usual(n)
				}
				_, receipts := popped(t, m.mustCall(protocol.PopMessage, popFields("T", "invisibleTime=3000"), ""))
				require.Less(t, receipts[0].PopTimeMs, m.b.records("T")[0].StoreTimestampMs)
				one := &popMessage{body: "m0", topic: "T", held: &receipts[0]}
				g.messages["m0"] = one
				c.after(m)
				m.hide(g, one, 10*time.Second, false)
				m.pass(9 * time.Second)
				m.ack(g, one)
				m.drain()
			})
		})
	}
}

// After an offset reset during a pop, the group continues at the reset offset, not after that pop.
func TestAResetDuringAPop(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, nil)
	for _, body := range []string{"m0", "m1", "m2"} {
		m.mustCall(protocol.SendMessage, sendFields("T", ""), body)
	}
	require.Len(t, bodiesOf(t, m.mustCall(protocol.PopMessage, popFields("T", "maxMsgNums=2"), "").Body), 2)
	duringNextPopRead(m.b.Broker, func() {
		m.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G queueId=0 timestamp=0 offset=1", "")
	})
	require.Equal(t, []string{"m2"}, bodiesOf(t, m.mustCall(protocol.PopMessage, popFields("T", ""), "").Body))
	require.Equal(t, []string{"m1", "m2"}, bodiesOf(t, m.mustCall(protocol.PopMessage, popFields("T", ""), "").Body))
}

// An ordered pop that is woken by an ack finds the queue unlocked.
func TestAckWakesAnOrderedPop(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, nil)
	for _, body := range []string{"m0", "m1"} {
		m.mustCall(protocol.SendMessage, sendFields("T", ""), body)
	}
	inOrder := popFields("T", "order=true maxMsgNums=1")
	_, receipts := popped(t, m.mustCall(protocol.PopMessage, inOrder, ""))
	var next []string
	m.b.parked.Park(longpoll.Parking{Deadline: m.clock.Now().Add(time.Hour), Group: "G", Wake: func() {
		next = bodiesOf(t, m.mustCall(protocol.PopMessage, inOrder, "").Body)
	}}, longpoll.Key{Topic: "T", QueueID: longpoll.AnyQueue})
	m.handled(m.groups[0], &popMessage{topic: "T", held: &receipts[0]}, protocol.AckMessage, "")
	require.Equal(t, []string{"m1"}, next)
}

// A client that lost its response gets the same messages again, even while other clients pop the same queue.
func TestRetriedOrderedPopUnderContention(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, nil)
	m.mustCall(protocol.SendMessage, sendFields("T", ""), "m0")
	const others = 2
	var competitors sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	mine := popFields("T", "order=true attemptId=mine")
	require.Equal(t, []string{"m0"}, bodiesOf(t, m.mustCall(protocol.PopMessage, mine, "").Body))
	for range others {
		competitors.Go(func() {
			for ctx.Err() == nil {
				_, err := m.b.Handle(t.Context(), &fakePeer{id: 2}, remotingtest.Request(protocol.PopMessage, popFields("T", "order=true attemptId=other"), ""))
				assert.NoError(t, err)
			}
		})
	}
	for range 2000 {
		if !assert.Equal(t, []string{"m0"}, bodiesOf(t, m.call(protocol.PopMessage, mine, "").Body)) {
			break
		}
	}
	cancel()
	competitors.Wait()
}

// silentlyCanceled is a context that reports an error before its Done channel closes.
type silentlyCanceled struct {
	context.Context
	now atomic.Bool
}

func (e *silentlyCanceled) Err() error {
	if e.now.Load() {
		return context.Canceled
	}
	return e.Context.Err()
}

// A message wakes one pop per group. If that pop's client has just disconnected, another pop gets the message.
func TestWakeUpPassesOnFromADisconnectedClient(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	gone, got := &silentlyCanceled{Context: ctx}, make(chan string, 1)
	wait := func(ctx context.Context, parked int) {
		go func() {
			resp, err := m.b.Handle(ctx, &fakePeer{id: 1}, remotingtest.Request(protocol.PopMessage, popFields("T", "pollTime=30000"), ""))
			if err == nil && resp.Code == protocol.Success {
				got <- bodiesOf(t, resp.Body)[0]
			}
		}()
		testkit.Eventually(t, func() bool { return m.b.parked.Len() == parked }, "the pop waits")
	}
	wait(gone, 1)
	wait(ctx, 2)
	gone.now.Store(true)
	m.mustCall(protocol.SendMessage, sendFields("T", ""), "m0")
	testkit.Eventually(t, func() bool { return len(got) == 1 }, "the other pop gets the message")
	require.Equal(t, "m0", <-got)
}
