// SPDX-License-Identifier: Apache-2.0

// pop_retry_test.go: with useSeparateRetryQueue, a redelivered message keeps its queue id.

package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

func TestSeparateRetryQueues(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		clock := newSteppedClock(time.UnixMilli(1_700_000_000_000))
		b := newBroker(t, vfs.NewMem(), clock, func(cfg *Config) { cfg.UseSeparateRetryQueue = true })
		w := dial(t, b, "10911")
		retryTopic := message.PopRetryTopic("T", "G")
		// fail pops a message and waits until it is redelivered to that queue of the retry topic.
		fail := func(body string, queueID int32) {
			t.Helper()
			_, before, _ := b.store.QueueRange(retryTopic, queueID)
			require.Equal(t, []string{body}, bodiesOf(t, w.call(protocol.PopMessage, popFields("T", ""), "").Body))
			began := clock.Now()
			testkit.Eventually(t, func() bool {
				clock.Advance(200 * time.Millisecond)
				_, end, _ := b.store.QueueRange(retryTopic, queueID)
				return end > before || clock.Since(began) > time.Hour
			}, "it is to be delivered again")
			_, end, _ := b.store.QueueRange(retryTopic, queueID)
			require.Equal(t, before+1, end, "queue %d", queueID)
		}
		require.Zero(t, w.call(protocol.SendMessage, sendFields("T", "queueId=2"), "a").Code)
		fail("a", 2)
		fail("a", 2)
		retry, _ := b.topics.Get(retryTopic)
		require.EqualValues(t, 4, retry.ReadQueueNums)
		require.Equal(t, []string{"a"}, bodiesOf(t, w.call(protocol.PopMessage, popFields("T", "invisibleTime=100000000"), "").Body))

		topic := func(queues string) string {
			return newTopicFields("T", "readQueueNums="+queues+" writeQueueNums="+queues)
		}
		require.Zero(t, w.call(protocol.UpdateAndCreateTopic, topic("6"), "").Code)
		require.Zero(t, w.call(protocol.SendMessage, sendFields("T", "queueId=5"), "b").Code)
		fail("b", 5)
		require.Zero(t, w.call(protocol.UpdateAndCreateTopic, topic("1"), "").Code)
		fail("b", 5) // the retry topic never shrinks
		require.Zero(t, w.call(protocol.UpdateBrokerConfig, "", "useSeparateRetryQueue=false").Code)
		fail("b", 0)
		require.Equal(t, []string{"b"}, bodiesOf(t, w.call(protocol.PopMessage, popFields("T", ""), "").Body))
	})
}
