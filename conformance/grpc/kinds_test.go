// SPDX-License-Identifier: Apache-2.0

package grpc

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	mq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/protocol"
)

// inbox collects the messages that a push consumer receives.
type inbox struct {
	mu  sync.Mutex
	got []*mq.MessageView
}

func (b *inbox) put(m *mq.MessageView) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.got = append(b.got, m)
}

func (b *inbox) bodies() (bodies []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range b.got {
		bodies = append(bodies, string(m.GetBody()))
	}
	return bodies
}

// wait waits for at least count messages and returns the bodies received so far.
func (b *inbox) wait(t *testing.T, count int) []string {
	t.Helper()
	require.Eventually(t, func() bool { return len(b.bodies()) >= count }, target.WaitTimeout, 20*time.Millisecond, "%d messages", count)
	return b.bodies()
}

// newPushConsumer starts a push consumer. If work is nil, every message is consumed successfully.
func newPushConsumer(t *testing.T, c *target.Cluster, group, topic string, filter *mq.FilterExpression, work func(m *mq.MessageView) mq.ConsumerResult) *inbox {
	b := new(inbox)
	p, err := mq.NewPushConsumer(config(c, group), mq.WithPushAwaitDuration(5*time.Second),
		mq.WithPushSubscriptionExpressions(map[string]*mq.FilterExpression{topic: filter}),
		mq.WithPushMessageListener(&mq.FuncMessageListener{Consume: func(m *mq.MessageView) mq.ConsumerResult {
			defer b.put(m)
			if work != nil {
				return work(m)
			}
			return mq.SUCCESS
		}}))
	require.NoError(t, err)
	require.NoError(t, p.Start())
	t.Cleanup(func() { _ = p.GracefulStop() })
	return b
}

func TestTransactions(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		topic, group := newTopic(t, c, "TRANSACTION", 1), newGroup(t, c, nil)
		b := newPushConsumer(t, c, group, topic, mq.SUB_ALL, nil)
		p := newProducer(t, c, mq.WithTopics(topic), mq.WithTransactionChecker(&mq.TransactionChecker{Check: func(m *mq.MessageView) mq.TransactionResolution {
			if string(m.GetBody()) == "forgotten" {
				return mq.COMMIT
			}
			return mq.ROLLBACK
		}}))
		for _, decision := range []string{"rolled back", "forgotten", "rolled back by the check", "committed"} {
			transaction := p.BeginTransaction()
			_, err := p.SendWithTransaction(context.Background(), &mq.Message{Topic: topic, Body: []byte(decision)}, transaction)
			require.NoError(t, err)
			switch decision {
			case "committed":
				require.NoError(t, transaction.Commit())
			case "rolled back":
				require.NoError(t, transaction.RollBack())
				if c.Kind != target.Java { // the difference txn-decided
					require.ErrorContains(t, transaction.Commit(), "its producer has rolled it back")
				}
			}
		}
		require.ElementsMatch(t, []string{"committed", "forgotten"}, b.wait(t, 2))
	})
}

// The messages of a message group keep their order.
func TestOrderedMessages(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		const messages = 10
		topic := newTopic(t, c, "FIFO", 4)
		group := newGroup(t, c, func(g *protocol.GroupConfig) { g.ConsumeMessageOrderly = true })
		b := newPushConsumer(t, c, group, topic, mq.SUB_ALL, nil)
		p := newProducer(t, c, mq.WithTopics(topic))
		for i := range messages {
			for _, g := range []string{"a", "b", "c"} {
				send(t, p, topic, fmt.Sprint(g, i), func(m *mq.Message) { m.SetMessageGroup(g) })
			}
		}
		next := map[byte]int{}
		for _, body := range b.wait(t, 3*messages) {
			require.Equal(t, fmt.Sprint(body[:1], next[body[0]]), body)
			next[body[0]]++
		}
	})
}

func TestScheduledMessagesAndRecall(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		topic, group := newTopic(t, c, "DELAY", 1), newGroup(t, c, nil)
		b := newPushConsumer(t, c, group, topic, mq.SUB_ALL, nil)
		p := newProducer(t, c, mq.WithTopics(topic))
		due := time.Now().Add(5 * time.Second)
		later := func(m *mq.Message) { m.SetDelayTimestamp(due) }
		recalled := send(t, p, topic, "recalled", later)
		send(t, p, topic, "kept", later)
		id, err := p.Recall(context.Background(), topic, recalled.RecallHandle)
		require.NoError(t, err)
		require.Equal(t, recalled.MessageID, id)
		require.Equal(t, []string{"kept"}, b.wait(t, 1))
		require.False(t, time.Now().Before(due.Truncate(time.Second)), "the message was delivered early")
	})
}

func TestTagAndSQL92Filters(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		topic := newTopic(t, c, "NORMAL", 1)
		tagged := newPushConsumer(t, c, newGroup(t, c, nil), topic, mq.NewFilterExpression("a||b"), nil)
		selected := newPushConsumer(t, c, newGroup(t, c, nil), topic, mq.NewFilterExpressionWithType("size > 2", mq.SQL92), nil)
		p := newProducer(t, c, mq.WithTopics(topic))
		for i, tag := range []string{"a", "b", "c", "a"} {
			send(t, p, topic, fmt.Sprint(i), func(m *mq.Message) {
				m.SetTag(tag)
				m.AddProperty("size", fmt.Sprint(i))
			})
		}
		require.ElementsMatch(t, []string{"0", "1", "3"}, tagged.wait(t, 3))
		require.Equal(t, []string{"3"}, selected.wait(t, 1))
	})
}

// Apache RocketMQ reads the first expression as "region", and skips the message.
func TestAnUnknownSQL92OperatorSkipsNoMessage(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		topic, group := newTopic(t, c, "NORMAL", 1), newGroup(t, c, nil)
		s := newSimpleConsumer(t, c, group, topic, mq.NewFilterExpressionWithType("region LIKE 'e%'", mq.SQL92))
		send(t, newProducer(t, c, mq.WithTopics(topic)), topic, "east", func(m *mq.Message) { m.AddProperty("region", "east") })
		messages, err := s.Receive(context.Background(), 16, 30*time.Second)
		require.Empty(t, messages)
		if c.Kind == target.Java {
			return
		}
		require.ErrorContains(t, err, `at position 7: "LIKE" after a complete expression`)
		require.NoError(t, s.Subscribe(topic, mq.NewFilterExpressionWithType("region STARTSWITH 'e'", mq.SQL92)))
		require.Equal(t, "east", string(receive(t, s, 30*time.Second)[0].GetBody()))
	})
}

// A message goes to the DLQ once the consumer group's retries are exhausted.
func TestDeadLetterQueue(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		topic := newTopic(t, c, "NORMAL", 1)
		group := newGroup(t, c, func(g *protocol.GroupConfig) { g.RetryMaxTimes = 1 })
		b := newPushConsumer(t, c, group, topic, mq.SUB_ALL, func(*mq.MessageView) mq.ConsumerResult { return mq.FAILURE })
		sent := send(t, newProducer(t, c, mq.WithTopics(topic)), topic, "bad", nil)
		require.Equal(t, []string{"bad", "bad"}, b.wait(t, 2))
		require.EqualValues(t, 1, b.got[0].GetDeliveryAttempt())
		require.EqualValues(t, 2, b.got[1].GetDeliveryAttempt())

		dead := "%DLQ%" + group
		require.NoError(t, c.WaitRoute(dead))
		var letters []*mq.MessageView
		dlqConsumer := newSimpleConsumer(t, c, newGroup(t, c, nil), dead, mq.SUB_ALL)
		letters = receive(t, dlqConsumer, 30*time.Second)
		require.Equal(t, "bad", string(letters[0].GetBody()))
		require.Equal(t, sent.MessageID, letters[0].GetMessageId())
	})
}

// Messages with a higher priority are delivered before earlier messages with a lower one.
func TestPriorityMessages(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		topic, group := newTopic(t, c, "PRIORITY", 4), newGroup(t, c, nil)
		consumer := newSimpleConsumer(t, c, group, topic, mq.SUB_ALL)
		p := newProducer(t, c, mq.WithTopics(topic))
		prioritized := func(priority int32) {
			send(t, p, topic, fmt.Sprint(priority), func(m *mq.Message) { require.NoError(t, m.SetPriority(priority)) })
		}
		next := func(count int) (bodies []string) {
			for len(bodies) < count {
				for _, m := range receive(t, consumer, 30*time.Second) {
					require.NoError(t, consumer.Ack(context.Background(), m))
					bodies = append(bodies, string(m.GetBody()))
				}
			}
			return bodies
		}
		// a new group starts at the end of the topic, so it must receive once before the other messages are sent
		prioritized(0)
		require.Equal(t, []string{"0"}, next(1))
		for _, priority := range []int32{1, 0, 3, 2} {
			prioritized(priority)
		}
		require.NoError(t, c.WaitStored(topic, 5)) // Java fills its consume queues in the background
		require.Equal(t, []string{"3", "2", "1", "0"}, next(4))
	})
}
