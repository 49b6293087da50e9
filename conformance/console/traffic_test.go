// SPDX-License-Identifier: Apache-2.0

// The README's picture of a busy cluster. The messages are real; the clock moves in steps, so that they take seconds.

package console_test

import (
	"bytes"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/rmqtest"
	"rocketd/tools/adminclient"
)

// drain pulls a queue's messages from the group's offset up to end, and commits. It returns the first one.
func (s *site) drain(group, topic string, queue int32, end int64) (first message.Message) {
	offset := s.offset(group, topic, queue)
	for offset < end {
		resp, err := s.admin.Send(s.broker, adminclient.Request(protocol.PullMessage, protocol.PullHeader{
			ConsumerGroup: group, Topic: topic, QueueID: queue, QueueOffset: offset, MaxMsgNums: int32(min(end-offset, 800)),
			SysFlag: protocol.PullFlagSubscription, Subscription: protocol.SubscribeAll, ExpressionType: protocol.ExpressionTag,
		}))
		require.NoError(s.t, err)
		if resp.Code != protocol.Success {
			break
		}
		require.NoError(s.t, message.DecodeRecord(resp.Body, &first))
		next, _ := resp.Field("nextBeginOffset")
		offset, _ = strconv.ParseInt(next, 10, 64)
	}
	s.commit(group, topic, queue, offset)
	return first
}

func TestTrafficPicture(t *testing.T) {
	if os.Getenv("SCREENSHOTS") == "" {
		t.Skip("only make screenshots takes this picture")
	}
	const steps, step, queues = 90, 10 * time.Second, 2
	topics := []struct {
		name   string
		rate   float64 // messages per second
		groups []string
		end    int64 // of each queue
	}{
		{"clicks", 1500, []string{"analytics"}, 0}, {"orders", 700, []string{"billing", "shipping", "search-index"}, 0},
		{"inventory", 450, []string{"warehouse"}, 0}, {"payments", 300, []string{"ledger"}, 0},
	}
	stopped := time.Now()
	s := inProcess(t, rmqtest.StoppedClock(), rmqtest.Folder(t.TempDir()), rmqtest.Config("maxTransferCountOnMessageInMemory", "800"))
	s.stopped = stopped
	for _, topic := range topics {
		s.topic(topic.name, queues, topic.groups...)
		for _, group := range topic.groups {
			s.topic(message.RetryTopic(group), 1, group)
			s.join(group, "10.0.0.7@"+group, topic.name, "*")
			s.join(group, "10.0.0.8@"+group, topic.name, "*")
		}
	}
	s.sample(step)
	random, item := rand.New(rand.NewPCG(1, 2)), message.AppendBatchItem(nil, 0, bytes.Repeat([]byte("x"), 100), "")
	for n := range steps {
		burst := math.Exp(-math.Pow(float64(n-50)/7, 2))
		for i := range topics {
			topic := &topics[i]
			count := int64(topic.rate * step.Seconds() / queues * (0.75 + 0.003*float64(n) + 0.1*math.Sin(float64(n)/5) + 0.1*random.Float64() + 0.6*burst))
			topic.end += count
			for queue := range int32(queues) {
				s.must(s.admin.Store(s.broker, protocol.SendHeader{ProducerGroup: "shop", Topic: topic.name, QueueID: queue, Batch: true}, bytes.Repeat(item, int(count))))
				for _, group := range topic.groups {
					lag := int64(topic.rate * (0.05 + 0.1*random.Float64() + burst))
					m := s.drain(group, topic.name, queue, topic.end-lag)
					for range int(random.Float64() * (1.3 + 8*burst)) {
						s.must(s.admin.CallBroker(s.broker, adminclient.Request(protocol.ConsumerSendMsgBack, protocol.SendBackHeader{
							PhyOffset: m.PhyOffset, Group: group, DelayLevel: 1, MaxReconsumeTimes: new(int32(16)),
						})))
					}
					s.drain(group, message.RetryTopic(group), 0, math.MaxInt32)
				}
			}
		}
		s.sample(step)
	}
	for _, topic := range topics {
		for _, group := range topic.groups {
			s.drain(group, message.RetryTopic(group), 0, math.MaxInt32)
		}
	}
	s.await("", "^Nothing is wrong", `Messages in/s \d,\d{3} `)
	b := s.newTab()
	for name, language := range map[string]string{"traffic": "en", "traffic-zh": "zh"} {
		b.call("Network.setExtraHTTPHeaders", object{"headers": object{"Accept-Language": language}}, nil)
		b.open("")
		b.screenshot(name)
	}
}
