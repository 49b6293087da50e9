// SPDX-License-Identifier: Apache-2.0

// pop_stall_test.go: redelivery when a change of invisible time or the timer stalls.

package broker

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/internal/model/rpc"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

// popOne sends a message to a topic and pops it for the group G.
func (m *popModel) popOne(topic string, invisible time.Duration) *popMessage {
	m.t.Helper()
	m.mustCall(protocol.SendMessage, sendFields(topic, ""), topic)
	_, receipts := popped(m.t, m.mustCall(protocol.PopMessage, popFields(topic, fmt.Sprint("invisibleTime=", invisible.Milliseconds())), ""))
	require.Len(m.t, receipts, 1)
	return &popMessage{body: topic, topic: topic, held: &receipts[0]}
}

// beforeNextRecord runs stall before the next checkpoint or ack is stored.
func (m *popModel) beforeNextRecord(stall func()) {
	schedule := m.b.pops.Schedule
	m.b.pops.Schedule = func(record *message.Message, deliverMs string) error {
		m.b.pops.Schedule = schedule
		stall()
		return schedule(record, deliverMs)
	}
}

func (m *popModel) redeliveries(topic string) int64 {
	_, end, _ := m.b.store.QueueRangeWithUnconfirmed(message.PopRetryTopic(topic, "G"), 0)
	return end
}

func TestStalledChangeOfInvisibleTimeDoesNotDuplicateTheMessage(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, nil)
	m.clock.noWait = true // the stalled request holds a mutex that the revive service waits for
	one := m.popOne("T", 10*time.Second)
	m.awaitIdle()
	m.beforeNextRecord(func() {
		for range 30 { // the revive service gets the chance to expire the old checkpoint, and must not take it
			m.clock.Advance(time.Second)
			time.Sleep(5 * time.Millisecond)
		}
	})
	m.hide(m.groups[0], one, time.Hour, false)
	m.pass(time.Minute)
	m.pass(time.Minute)
	require.Zero(t, m.redeliveries("T"))

	m.pass(time.Hour)
	m.pass(time.Minute)
	testkit.Eventually(t, func() bool { return m.redeliveries("T") > 0 }, "the retry is fsynced")
	require.EqualValues(t, 1, m.redeliveries("T"))
}

func TestRetryReplacesAStalledChangeOfInvisibleTime(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, nil)
	m.clock.noWait = true // the stalled request holds a mutex that the revive service waits for
	receipt := *m.popOne("T", 10*time.Second).held
	change := func() {
		req := remotingtest.Request(protocol.ChangeMessageInvisibleTime, ackFields("T", receipt)+" invisibleTime=20000", "")
		req.SetField("extraInfo", receipt.String())
		_, err := rpc.Check(m.b.Handle(t.Context(), &fakePeer{id: 1}, req))
		assert.NoError(t, err)
	}
	var retry sync.WaitGroup
	m.beforeNextRecord(func() {
		m.clock.Advance(3 * time.Second)
		retry.Go(change)
		time.Sleep(100 * time.Millisecond) // the retry gets the chance to overtake, and must not take it
	})
	change()
	retry.Wait()
	m.awaitIdle()
	m.pass(time.Minute)
	m.pass(time.Minute)
	require.EqualValues(t, 1, m.redeliveries("T"))
}

// An ack that is already due bypasses the timer, and so reaches the revive queue before its checkpoint.
func TestAckInTheGracePeriodTakesEffectWhileTheTimerLags(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		one := m.popOne("T", 10*time.Second)
		m.awaitIdle()
		m.mustCall(protocol.UpdateBrokerConfig, "", "timerStopDequeue=true")
		nextRound := func(d time.Duration) {
			m.clock.Advance(d)
			testkit.Eventually(t, func() bool { return m.clock.next.Load() > m.clock.Now().UnixMilli() }, "a revive round finishes")
		}
		nextRound(11 * time.Second)
		m.ack(m.groups[0], one)
		nextRound(time.Second)
		nextRound(time.Second)
		m.mustCall(protocol.UpdateBrokerConfig, "", "timerStopDequeue=false")
		m.pass(time.Minute)
		m.pass(time.Minute)
		require.Zero(t, m.redeliveries("T"))
	})
}

// rmqtest waits with a stopped clock until nothing is due.
func TestLateCheckpointIsNotDueWhileItWaitsForAnEarlierOne(t *testing.T) {
	t.Parallel()
	m := newPopModel(t, 1, func(c *Config) { c.ReviveQueueNum = 1 })
	m.clock.noWait = true // the stalled request holds a mutex that the revive service waits for
	m.popOne("U", 10*time.Second)
	late := m.popOne("T", time.Minute)
	m.awaitIdle()
	m.beforeNextRecord(func() {
		m.clock.Advance(9 * time.Second) // a checkpoint leaves the timer a second before its invisible time ends
		testkit.Eventually(t, func() bool {
			m.b.timer.Arrive()
			_, end, _ := m.b.store.QueueRangeWithUnconfirmed(m.b.pops.ReviveTopic, 0)
			return end == 1
		}, "the first checkpoint reaches the revive queue")
	})
	m.hide(m.groups[0], late, time.Second, false)
	m.awaitIdle()
	for range 3 { // the revive service reads both checkpoints, and then completes a round with nothing to do
		m.pass(reviveEveryMs * time.Millisecond)
	}
	require.Zero(t, m.redeliveries("T"))
	_, due := m.b.Waiting()
	require.False(t, due)

	m.pass(time.Minute)
	m.pass(time.Minute)
	require.EqualValues(t, 1, m.redeliveries("T"))
}
