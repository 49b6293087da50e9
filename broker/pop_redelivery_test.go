// SPDX-License-Identifier: Apache-2.0

// pop_redelivery_test.go: redelivery problems that Apache RocketMQ users have reported.

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

// parkedPop sends a pop, waits until it is parked, and returns the channel for its response.
func (m *popModel) parkedPop(fields string) <-chan *protocol.Command {
	m.t.Helper()
	responses, before := make(chan *protocol.Command, 1), m.b.parked.Len()
	go func() {
		resp, _ := m.b.Handle(m.t.Context(), &fakePeer{id: 2}, remotingtest.Request(protocol.PopMessage, fields, ""))
		responses <- resp
	}()
	testkit.Eventually(m.t, func() bool { return m.b.parked.Len() > before }, "the pop waits")
	return responses
}

// A parked pop gets a redelivered message immediately, with either retry topic format and any filter.
func TestParkedPopsGetRedeliveredMessages(t *testing.T) {
	t.Parallel()
	for _, v2 := range []bool{false, true} {
		for _, extra := range []string{"queueId=-1", "queueId=2", "expType=TAG exp=a", "expType=SQL92 exp=k=1"} {
			t.Run(fmt.Sprintf("enableRetryTopicV2=%t %s", v2, extra), func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) {
					m := newPopModel(t, 1, func(c *Config) { c.EnableRetryTopicV2 = v2 })
					m.mustCall(protocol.SendMessage, sendFields("T", "queueId=2 properties="+props("TAGS=a k=1")), "x")
					require.Equal(t, []string{"x"}, bodiesOf(t, m.mustCall(protocol.PopMessage, popFields("T", "invisibleTime=2000 "+extra), "").Body))
					resp := m.parkedPop(popFields("T", "pollTime=30000 "+extra))
					for began := m.clock.Now(); m.b.parked.Len() > 0; m.pass(500 * time.Millisecond) {
						require.Less(t, m.clock.Since(began), 2*time.Second+popLate)
					}
					require.Equal(t, []string{"x"}, bodiesOf(t, (<-resp).Body))
				})
			})
		}
	}
}

// A changed invisible time may expire at the same moment as the old one.
func TestChangeInvisibleTimeToTheSameDeadline(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		g := m.groups[0]
		m.send("T")
		m.pop(g, "T", -1, 32, 10*time.Second)
		for left := 9 * time.Second; left > 7*time.Second; left -= time.Second {
			m.pass(time.Second)
			m.hide(g, g.messages["m0"], left, false)
		}
		m.pass(8 * time.Second)
		m.pass(popLate)
		require.Equal(t, 1, m.pop(g, "T", -1, 32, 10*time.Second))
		m.drain()
	})
}

// Clients may repeat acks. The revive offset advances past them, although there are more acks than checkpoints.
func TestReviveOffsetPassesRepeatedAcks(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		g := m.groups[0]
		m.send("T")
		m.pop(g, "T", -1, 32, time.Second)
		one := g.messages["m0"]
		receipt := one.held
		for range 3 {
			one.held = receipt
			m.ack(g, one)
		}
		m.pass(10 * time.Second)
		m.pass(10 * time.Second)
		records := int64(0)
		for id := range m.b.cfg.Load().ReviveQueueNum {
			if _, end, _ := m.b.store.QueueRangeWithUnconfirmed(m.b.pops.ReviveTopic, id); end > 0 {
				last, _ := m.b.offsets.Query(message.ReviveGroup, m.b.pops.ReviveTopic, id)
				require.Equal(t, end-1, last)
				records += end
			}
		}
		require.EqualValues(t, 4, records)
	})
}

// After an offset reset, a parked pop, ordered or not, immediately gets the messages from the new offset.
func TestAResetWakesPops(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"false", "true"} {
		t.Run("order="+order, func(t *testing.T) {
			m := newPopModel(t, 1, nil)
			for _, body := range []string{"m0", "m1", "m2"} {
				m.mustCall(protocol.SendMessage, sendFields("T", ""), body)
			}
			require.Len(t, bodiesOf(t, m.mustCall(protocol.PopMessage, popFields("T", "order="+order), "").Body), 3)
			resp := m.parkedPop(popFields("T", "pollTime=30000 order="+order))
			m.mustCall(protocol.InvokeBrokerToResetOffset, "topic=T group=G queueId=0 timestamp=0 offset=1", "")
			testkit.Eventually(t, func() bool { return m.b.parked.Len() == 0 }, "it waits no more")
			require.Equal(t, []string{"m1", "m2"}, bodiesOf(t, (<-resp).Body))
		})
	}
}

// A client repeats a change of invisible time after losing the response, or sends it too late. The message is
// redelivered only once.
func TestChangeInvisibleTimeCreatesNoDuplicates(t *testing.T) {
	t.Parallel()
	for name, after := range map[string]time.Duration{"repeated": 0, "too late": 2*time.Second + popLate} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, 1, nil)
				m.mustCall(protocol.SendMessage, sendFields("T", ""), "x")
				_, receipts := popped(t, m.mustCall(protocol.PopMessage, popFields("T", "invisibleTime=2000"), ""))
				m.pass(after)
				w, r := dial(t, m.b, "10911"), receipts[0]
				for range 6 { // continues after the original invisible time has expired
					require.Zero(t, w.ack(protocol.ChangeMessageInvisibleTime, ackFields("T", r)+" invisibleTime=3000", r).Code)
					m.pass(time.Second)
				}
				m.pass(3 * time.Second)
				m.pass(popLate)
				require.Equal(t, []string{"x"}, bodiesOf(t, m.mustCall(protocol.PopMessage, popFields("T", ""), "").Body))
			})
		})
	}
}
