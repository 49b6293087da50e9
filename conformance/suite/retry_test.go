// SPDX-License-Identifier: Apache-2.0

package suite

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/conformance/target"
	"rocketd/protocol"
)

// mustRequest sends the Broker a request with an optional JSON body and requires a SUCCESS response.
func mustRequest(t *testing.T, c *target.Cluster, cmd *protocol.Command, body any) {
	t.Helper()
	if body != nil {
		text, err := fastjson.Marshal(body)
		require.NoError(t, err)
		cmd.Body = text
	}
	resp, err := c.Request(cmd)
	require.NoError(t, err)
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
}

// newGroup creates a consumer group.
func newGroup(t *testing.T, c *target.Cluster, change func(*protocol.GroupConfig)) string {
	group := protocol.NewGroupConfig(unique(t, "group"))
	change(group)
	mustRequest(t, c, protocol.NewRequest[protocol.Empty](protocol.UpdateAndCreateSubscriptionGroup, nil), group)
	return group.GroupName
}

// sendBack sends CONSUMER_SEND_MSG_BACK for each record, as a consumer does when consumption fails.
func sendBack(t *testing.T, c *target.Cluster, group string, records []target.Record, maxRetries *int32) {
	for _, r := range records {
		mustRequest(t, c, protocol.NewRequest(protocol.ConsumerSendMsgBack, &protocol.SendBackHeader{
			PhyOffset: r.PhyOffset, Group: group, OriginTopic: r.Topic, MaxReconsumeTimes: maxRetries,
		}), nil)
	}
}

// requireRetried requires that every record has the given reconsume count and delay level.
func requireRetried(t *testing.T, records []target.Record, times int32, level string) {
	t.Helper()
	for _, r := range records {
		require.Equal(t, times, r.ReconsumeTimes)
		delay, _ := r.Property("DELAY")
		require.Equal(t, level, delay)
	}
}

// If the client sends no maxReconsumeTimes, the group's retryMaxTimes applies. The group's retry policy is ignored, as
// it is only for the Proxy: the delay level follows from the retry count. Retries are spread over the group's retry
// queues.
func TestRetryLimitSetByGroup(t *testing.T) {
	policies := map[string]*protocol.RetryPolicy{
		"customized":  {Type: protocol.RetryCustomized, CustomizedRetryPolicy: &protocol.CustomizedRetry{NextMs: []int64{3_600_000}}},
		"exponential": {Type: protocol.RetryExponential, ExponentialRetryPolicy: &protocol.ExponentialRetry{InitialMs: 3_600_000, MaxMs: 7_200_000, Multiplier: 2}},
		"none":        nil,
	}
	each(t, func(t *testing.T, c *target.Cluster) {
		const count, queues, maxRetries = 16, 3, 2
		topic, p := newTopic(t, c, 1), newProducer(t, c)
		mustSend(t, p, topic, count)
		sent := stored(t, c, topic, count)
		for name, policy := range policies {
			t.Run(name, func(t *testing.T) {
				group := newGroup(t, c, func(cfg *protocol.GroupConfig) {
					cfg.RetryMaxTimes, cfg.RetryQueueNums, cfg.GroupRetryPolicy = maxRetries, queues, policy
				})
				retry, dead := "%RETRY%"+group, "%DLQ%"+group
				round := sent
				seen := map[string]bool{}
				for try := range int32(maxRetries) {
					sendBack(t, c, group, round, nil)
					require.NoError(t, c.WaitRoute(retry))
					round = nil
					used := map[int32]bool{}
					for _, r := range stored(t, c, retry, count*int(try+1)) {
						if id := fmt.Sprint(r.PhyOffset); !seen[id] {
							seen[id], used[r.QueueID] = true, true
							round = append(round, r)
						}
					}
					require.Equal(t, count, len(round)) //nolint:testifylint // Len prints all of them
					requireRetried(t, round, try+1, fmt.Sprint(3+try))
					require.Greater(t, len(used), 1, "retries are spread over several queues")
				}
				has, err := c.Queues(retry)
				require.NoError(t, err)
				require.EqualValues(t, queues, has)
				sendBack(t, c, group, round, nil)
				require.NoError(t, c.WaitRoute(dead))
				requireRetried(t, stored(t, c, dead, count), maxRetries+1, "0")
			})
		}
	})
}

// The client's maxReconsumeTimes overrides the group's retryMaxTimes.
func TestRetryLimitSetByClient(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		const count = 4
		topic, p := newTopic(t, c, 1), newProducer(t, c)
		mustSend(t, p, topic, count)
		sent := stored(t, c, topic, count)
		manyRetries := newGroup(t, c, func(cfg *protocol.GroupConfig) { cfg.RetryMaxTimes = 16 })
		sendBack(t, c, manyRetries, sent, new(int32(0)))
		require.NoError(t, c.WaitRoute("%DLQ%"+manyRetries))
		requireRetried(t, stored(t, c, "%DLQ%"+manyRetries, count), 1, "0")
		noRetries := newGroup(t, c, func(cfg *protocol.GroupConfig) { cfg.RetryMaxTimes = 0 })
		sendBack(t, c, noRetries, sent, new(int32(1)))
		require.NoError(t, c.WaitRoute("%RETRY%"+noRetries))
		requireRetried(t, stored(t, c, "%RETRY%"+noRetries, count), 1, "3")
	})
}

// While a consumer of the group holds a queue lock, a message sent to the group's retry topic goes straight to the DLQ,
// because a later retry would be out of order.
func TestOrderlyConsumerRetryGoesToDeadLetterQueue(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		topic := newTopic(t, c, 1)
		group := newGroup(t, c, func(cfg *protocol.GroupConfig) { cfg.ConsumeMessageOrderly = true })
		prepareGroup(t, c, group)
		lock := protocol.LockBatch{ClientID: "member", ConsumerGroup: group, MQSet: []protocol.MessageQueue{{Topic: topic, BrokerName: "broker-a"}}}
		again := func() {
			send := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
				ProducerGroup: group, Topic: "%RETRY%" + group, DefaultTopic: "TBW102", DefaultTopicQueueNums: 4, BornTimestampMs: 1, ReconsumeTimes: 1,
				Properties: "RETRY_TOPIC\x01" + topic + "\x02DELAY\x014\x02", MaxReconsumeTimes: new(int32(16)),
			})
			send.Body = []byte("again")
			mustRequest(t, c, send, nil)
		}
		mustRequest(t, c, protocol.NewRequest[protocol.Empty](protocol.LockBatchMQ, nil), lock)
		again()
		if c.Kind == target.Java4 { // ledger entry java4-ordered-retry
			requireRetried(t, stored(t, c, "%RETRY%"+group, 1), 1, "4")
			return
		}
		require.NoError(t, c.WaitRoute("%DLQ%"+group))
		requireRetried(t, stored(t, c, "%DLQ%"+group, 1), 1, "-1")
		mustRequest(t, c, protocol.NewRequest[protocol.Empty](protocol.UnlockBatchMQ, nil), lock)
		again()
		requireRetried(t, stored(t, c, "%RETRY%"+group, 1), 1, "4")
		held, err := c.Stored("%DLQ%" + group)
		require.NoError(t, err)
		require.EqualValues(t, 1, held)
	})
}

// Dead letters can be consumed from the DLQ topic like any other message, and resent to their original topic.
func TestDeadLettersCanBeResent(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		const count = 10
		topic, group, p := newTopic(t, c, 2), unique(t, "group"), newProducer(t, c)
		prepareGroup(t, c, group)
		var succeed atomic.Bool
		got := newInbox()
		newConsumer(t, c, group, topic, everything, func(ctx context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			if !succeed.Load() {
				return consumer.ConsumeRetryLater, nil
			}
			return got.consume(ctx, messages...)
		}, consumer.WithMaxReconsumeTimes(1))
		mustSend(t, p, topic, count)
		dead := "%DLQ%" + group
		require.NoError(t, c.WaitRoute(dead))
		require.NoError(t, c.WaitStored(dead, count))
		succeed.Store(true)

		var once sync.Map
		newConsumer(t, c, unique(t, "group"), dead, everything, func(ctx context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			for _, m := range messages {
				if _, done := once.LoadOrStore(m.OffsetMsgId, true); done {
					continue
				}
				if _, err := p.SendSync(ctx, primitive.NewMessage(m.GetProperty("RETRY_TOPIC"), m.Body)); err != nil {
					return consumer.ConsumeRetryLater, err
				}
			}
			return consumer.ConsumeSuccess, nil
		})
		eventually(t, "every message once more", func() bool { return got.distinct() == count })
		for _, m := range got.all() {
			require.Equal(t, topic, m.Topic)
			require.Zero(t, m.ReconsumeTimes)
		}
	})
}

func TestRetryAfterFailure(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		const count = 20
		topic, group, p := newTopic(t, c, 2), unique(t, "group"), newProducer(t, c)
		prepareGroup(t, c, group)
		done := newInbox()
		var mu sync.Mutex
		tries := map[string][]int32{}
		newConsumer(t, c, group, topic, everything, func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			mu.Lock()
			defer mu.Unlock()
			for _, m := range messages {
				tries[string(m.Body)] = append(tries[string(m.Body)], m.ReconsumeTimes)
				if m.ReconsumeTimes < 2 {
					return consumer.ConsumeRetryLater, nil
				}
				done.add(m)
			}
			return consumer.ConsumeSuccess, nil
		})
		for i := range count {
			_, err := p.SendSync(context.Background(), newMessage(topic, i).WithTag("TagR"))
			require.NoError(t, err)
		}
		eventually(t, "every message after two failures", func() bool { return done.distinct() == count })
		for _, m := range done.all() {
			require.Equal(t, topic, m.Topic)
			require.Equal(t, "TagR", m.GetTags())
			require.EqualValues(t, 2, m.ReconsumeTimes)
			require.NotEmpty(t, m.GetProperty(primitive.PropertyOriginMessageId))
		}
		mu.Lock()
		defer mu.Unlock()
		for body, times := range tries {
			require.Equal(t, []int32{0, 1, 2}, times, body)
		}
	})
}

func TestDeadLetters(t *testing.T) {
	each(t, func(t *testing.T, c *target.Cluster) {
		const count = 10
		topic, group, p := newTopic(t, c, 2), unique(t, "group"), newProducer(t, c)
		prepareGroup(t, c, group)
		mustSend(t, p, topic, count)
		newConsumer(t, c, group, topic, everything, func(context.Context, ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			return consumer.ConsumeRetryLater, nil
		}, consumer.WithMaxReconsumeTimes(1))
		dead := "%DLQ%" + group
		require.NoError(t, c.WaitRoute(dead))
		records := stored(t, c, dead, count)
		require.Equal(t, count, len(records)) //nolint:testifylint // Len prints all of them
		sent := bodies(t, c, topic, count)
		for _, r := range records {
			require.Contains(t, sent, string(r.Body))
			origin, _ := r.Property("RETRY_TOPIC")
			require.Equal(t, topic, origin)
		}
	})
}

// prepareGroup creates the group's retry topic in advance, because the Go client fetches its route at startup and then
// only every 30 s.
func prepareGroup(t *testing.T, c *target.Cluster, group string) {
	require.NoError(t, c.CreateTopic("%RETRY%"+group, 1))
}
