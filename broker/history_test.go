// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/stats"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/timeseries"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

// historyBroker is a running Broker with a fake clock and a topic T with one queue.
type historyBroker struct {
	*testConn
	clock *steppedClock
}

func newHistoryBroker(t *testing.T) historyBroker {
	clock, network := newSteppedClock(time.Unix(1_700_000_000, 0)), new(remotingtest.Network)
	b := startBroker(t, network, Deps{FS: vfs.NewMem(), Listen: network.Listen, Dial: network.Dial, Clock: clock}, func(cfg *Config) { cfg.MessageDelayLevel = "1s 1s 1s 1s" })
	h := historyBroker{dial(t, b, "10911"), clock}
	h.makeTopic(1)
	return h
}

func (h historyBroker) must(code int32, fields string) *protocol.Command {
	h.t.Helper()
	resp := h.call(code, fields, "")
	require.Zero(h.t, resp.Code, resp.Remark)
	return resp
}

func (h historyBroker) produce(count int, more string) (ids []string) {
	for range count {
		resp := h.call(protocol.SendMessage, sendFields("T", "queueId=0 "+more), "body")
		require.Zero(h.t, resp.Code, resp.Remark)
		id, _ := resp.Field("msgId")
		ids = append(ids, id)
	}
	return ids
}

// totals advances the clock by 30 s, and returns the last lag and the number of messages behind each rate.
func (h historyBroker) totals(subject string) map[timeseries.Metric]int {
	var got timeseries.History
	for range 3 {
		h.clock.Advance(10 * time.Second)
		testkit.Eventually(h.t, func() bool {
			got = timeseries.History{}
			require.NoError(h.t, fastjson.Unmarshal(h.must(protocol.GetHistory, "seconds=3600 "+subject).Body, &got))
			return got.Start+got.Step*int64(len(got.Points[timeseries.In])) == h.clock.Now().Unix()
		}, "the next sample")
	}
	totals := map[timeseries.Metric]int{timeseries.Lag: int(got.Points[timeseries.Lag][len(got.Points[timeseries.Lag])-1])}
	for _, metric := range []timeseries.Metric{timeseries.In, timeseries.Delivered, timeseries.Consumed, timeseries.Failed, timeseries.Rejected} {
		var sum float32
		for _, rate := range got.Points[metric] {
			sum += rate * float32(got.Step)
		}
		if sum > 0 {
			totals[metric] = int(sum + 0.5)
		}
	}
	return totals
}

func (h historyBroker) rates() (rates timeseries.Rates) {
	require.NoError(h.t, fastjson.Unmarshal(h.must(protocol.GetRates, "").Body, &rates))
	return rates
}

type counts = map[timeseries.Metric]int

func TestHistoryCountsEachProducedMessageOnce(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		h := newHistoryBroker(t)
		h.produce(10, "")
		for _, property := range []string{"DELAY=1", "DELAY=0", "TIMER_DELAY_SEC=2", "__SHARDINGKEY=k", "__SHARDINGKEY=k DELAY=1", "TRAN_MSG=true PGROUP=P"} {
			h.produce(1, "properties="+props(property))
		}
		require.NotZero(t, h.call(protocol.SendMessage, sendFields("T", "queueId=99"), "body").Code)
		require.NotZero(t, h.call(protocol.SendMessage, sendFields("no/such", "queueId=0"), "body").Code)
		require.Equal(t, counts{"in": 16, "rejected": 1, "lag": 0}, h.totals("topicName=T"))
		require.InDelta(t, 16.0/30, h.rates().Topics["T"], 0.001)
		testkit.Eventually(t, func() bool {
			h.totals("")
			end, _ := h.must(protocol.GetMaxOffset, "topic=T queueId=0").Field("offset")
			return end == "15"
		}, "the delivery of the delayed messages")
		require.Equal(t, counts{"in": 16, "rejected": 2, "lag": 0}, h.totals(""))
	})
}

func TestHistoryOfAGroupThatPulls(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		h := newHistoryBroker(t)
		commit := func(offset int) {
			h.must(protocol.UpdateConsumerOffset, fmt.Sprint("consumerGroup=G topic=T queueId=0 commitOffset=", offset))
		}
		ids := h.produce(50, "")
		h.must(protocol.PullMessage, pullFields("T", 0, "maxMsgNums=30"))
		commit(0)
		for _, id := range ids[:2] {
			_, phyOffset, _ := message.ParseOffsetMsgID(id)
			h.must(protocol.ConsumerSendMsgBack, fmt.Sprint("group=G delayLevel=0 originTopic=T maxReconsumeTimes=16 offset=", phyOffset))
		}
		require.Equal(t, counts{"in": 50, "delivered": 30, "failed": 2, "lag": 50}, h.totals("groupName=G"), "the client only has them in its cache")
		require.EqualValues(t, 30, h.rates().Groups["G"].Inflight)
		commit(12)
		require.Equal(t, counts{"in": 50, "delivered": 30, "failed": 2, "consumed": 10, "lag": 38}, h.totals("groupName=G"))
		require.InDelta(t, 10.0/60, h.rates().Groups["G"].Consumed, 0.001)
		commit(50)
		require.Equal(t, counts{"in": 50, "delivered": 30, "failed": 2, "consumed": 28, "lag": 0}, h.totals(""), "20 were skipped")
		require.Equal(t, counts{"in": 50, "delivered": 30, "failed": 2, "lag": 0}, h.totals("topicName=T"))
	})
}

func TestHistoryOfAGroupThatPops(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"order=false", "order=true"} {
		t.Run(order, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				h := newHistoryBroker(t)
				h.produce(10, "")
				pop := func() []protocol.PopReceipt {
					_, receipts := popped(t, h.call(protocol.PopMessage, popFields("T", "maxMsgNums=32 invisibleTime=45000 "+order), ""))
					return receipts
				}
				for _, r := range pop()[:4] {
					require.Zero(t, h.ack(protocol.AckMessage, ackFields("T", r), r).Code)
				}
				require.Equal(t, counts{"in": 10, "delivered": 10, "consumed": 4, "lag": 6}, h.totals("groupName=G"))
				now := h.rates().Groups["G"]
				require.Equal(t, []int64{6, 30_000}, []int64{now.Inflight, now.OldestMs})

				h.totals("")
				testkit.Eventually(t, func() bool { return order == "order=true" || h.totals("groupName=G")["failed"] == 6 }, "the retries")
				require.Len(t, pop(), 6)
				require.Equal(t, counts{"in": 10, "delivered": 16, "consumed": 4, "failed": 6, "lag": 6}, h.totals("groupName=G"))
				require.Equal(t, h.clock.Since(time.Unix(1_700_000_000, 0)).Milliseconds(), h.rates().Groups["G"].OldestMs, "a retry does not reset the age")
			})
		})
	}
}

// BenchmarkHistorySample reports the CPU usage of the history with 10,000 busy topics, each with 8 queues and a group.
func BenchmarkHistorySample(b *testing.B) {
	network := new(remotingtest.Network)
	live := startBroker(b, network, Deps{FS: vfs.NewMem(), Listen: network.Listen, Dial: network.Dial, Clock: clockwork.NewFakeClock()}, nil)
	topics, groups := make([]*protocol.TopicConfig, 10_000), make([]*protocol.GroupConfig, 10_000)
	for i := range topics {
		topics[i], groups[i] = protocol.NewTopicConfig(fmt.Sprint("topic-", i), 8, 8, 6), protocol.NewGroupConfig(fmt.Sprint("group-", i))
		for queue := range int32(8) {
			live.offsets.Commit(groups[i].GroupName, topics[i].TopicName, queue, 0)
		}
	}
	conn := dial(b, live, "10911")
	for code, list := range map[int32]any{
		protocol.UpdateAndCreateTopicList: map[string]any{"topicConfigList": topics}, protocol.UpdateAndCreateSubscriptionGroupList: map[string]any{"groupConfigList": groups},
	} {
		body, err := fastjson.Marshal(list)
		require.NoError(b, err)
		require.Zero(b, conn.call(code, "", string(body)).Code)
	}
	clock := clockwork.NewFakeClock()
	recorder := live.newHistory(clock)
	for b.Loop() {
		b.StopTimer()
		for i, topic := range topics {
			live.stats.Put(topic.TopicName, stats.Normal, 1, 100)
			live.stats.Get(topic.TopicName, groups[i].GroupName, 1, 100)
		}
		clock.Advance(time.Minute)
		b.StartTimer()
		require.Greater(b, recorder.Sample(), 100_000-1)
	}
	b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N)/60, "%CPU")
}
