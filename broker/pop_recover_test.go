// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// newUnsavedPop returns a Broker that saves no offsets by itself, and from which the group G has popped one message.
func newUnsavedPop(t *testing.T) *popModel {
	m := newPopModel(t, 1, func(c *Config) { c.FlushConsumerOffsetInterval = 3_600_000 })
	m.call(protocol.PopMessage, popFields("T", ""), "")
	require.NoError(t, m.b.offsets.Save())
	m.mustCall(protocol.SendMessage, sendFields("T", ""), "one")
	m.mustCall(protocol.PopMessage, popFields("T", ""), "")
	return m
}

func TestCrashesRepeatNeitherPopsNorRedeliveries(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newUnsavedPop(t)
		for retries := 1; retries <= 3; retries++ {
			m.kill()
			require.Empty(t, m.call(protocol.PopMessage, popFields("T", ""), "").Body, "the message is invisible")
			for range 16 {
				m.pass(time.Second)
			}
			require.Len(t, m.b.records(message.PopRetryTopic("T", "G")), retries)
			m.mustCall(protocol.PopMessage, popFields("T", ""), "")
		}
	})
}

func TestTheReceiptOfALostMessageDoesNotRepeatItsSuccessor(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		g := m.groups[0]
		m.ordered = nil
		beforeSend := m.disk.Clone()
		m.mustCall(protocol.SendMessage, sendFields("T", ""), "lost")
		_, receipts := popped(t, m.mustCall(protocol.PopMessage, popFields("T", ""), ""))
		m.disk = beforeSend
		m.restart()
		m.pass(time.Second)
		m.mustCall(protocol.SendMessage, sendFields("T", ""), "m0")
		m.handled(g, &popMessage{body: "lost", topic: "T", held: &receipts[0]}, protocol.ChangeMessageInvisibleTime, "invisibleTime=3000")
		for range 16 {
			m.pass(time.Second)
		}
		require.Empty(t, m.b.records(message.PopRetryTopic("T", "G")))
	})
}

func TestRecoveredPopsSkipNothing(t *testing.T) {
	for name, rewind := range map[string]func(m *popModel){
		"lowered offset": func(m *popModel) {
			m.mustCall(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=0", "")
			require.NoError(m.t, m.b.offsets.Save())
		},
		"recreated group": func(m *popModel) { m.remake("G") },
		"recreated topic": func(m *popModel) {
			m.recreateTopic("T")
			m.mustCall(protocol.SendMessage, sendFields("T", ""), "two")
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newUnsavedPop(t)
			rewind(m)
			m.kill()
			m.mustCall(protocol.PopMessage, popFields("T", ""), "")
		})
	}
}
