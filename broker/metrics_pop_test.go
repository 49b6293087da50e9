// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

// popMetricsBroker starts a Broker with a fake clock, whose topic T has ten messages in its only queue. Its
// revive service runs once an hour, so that a test can observe due records before they are processed.
func popMetricsBroker(t *testing.T) (*liveBroker, *testConn, *steppedClock, *prometheus.Registry) {
	t.Helper()
	clock := newSteppedClock(time.UnixMilli(1_700_000_000_000))
	registry, network := prometheus.NewPedanticRegistry(), new(remotingtest.Network)
	b := startBroker(t, network, Deps{FS: vfs.NewMem(), Listen: network.Listen, Dial: network.Dial, Metrics: registry, Clock: clock}, func(c *Config) {
		c.ReviveInterval = time.Hour.Milliseconds()
	})
	w := dial(t, b, "10911")
	w.makeTopic(1)
	for i := range 10 {
		require.Zero(t, w.call(protocol.SendMessage, sendFields("T", "queueId=0"), fmt.Sprint("m", i)).Code)
		clock.Advance(time.Second)
	}
	return b, w, clock, registry
}

var seriesValue = regexp.MustCompile(`(?:gauge|counter):\{value:(\S+)\}`)

// valueOf returns the value of the only series with the given labels, written as "topic=T queue_id=0".
func valueOf(t *testing.T, registry *prometheus.Registry, name, labels string) string {
	t.Helper()
	found := scrapeOf(t, registry)[name]
	for label := range strings.FieldsSeq(labels) {
		key, value, _ := strings.Cut(label, "=")
		pair := regexp.MustCompile(fmt.Sprintf("name:%q +value:%q", key, value))
		found = slices.DeleteFunc(found, func(series string) bool { return !pair.MatchString(series) })
	}
	require.Len(t, found, 1, "%s %s", name, labels)
	return seriesValue.FindStringSubmatch(found[0])[1]
}

// progressOf returns the consumer offset, pull offset and broker offset of G in queue 0, as admin tools see them.
func (w *testConn) progressOf(topic string) string {
	w.t.Helper()
	var stats protocol.ConsumeStats
	require.NoError(w.t, fastjson.Unmarshal(w.call(protocol.GetConsumeStats, "consumerGroup=G", "").Body, &stats))
	at := stats.OffsetTable[protocol.MessageQueue{BrokerName: "broker-a", Topic: topic}]
	return fmt.Sprint(at.ConsumerOffset, " ", at.PullOffset, " ", at.BrokerOffset)
}

// VIEW_BROKER_STATS_DATA reports pops, checkpoints and acks per minute.
func TestStatisticsOfPops(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		_, w, clock, _ := popMetricsBroker(t)
		_, receipts := popped(t, w.call(protocol.PopMessage, popFields("T", "maxMsgNums=3"), ""))
		for _, r := range receipts[:2] {
			require.Zero(t, w.ack(protocol.AckMessage, ackFields("T", r), r).Code)
		}
		for name, want := range map[string]int64{"GROUP_GET_NUMS": 3, "GROUP_CK_NUMS": 1, "GROUP_ACK_NUMS": 2, "BROKER_CK_NUMS": 1, "BROKER_ACK_NUMS": 2} {
			key := "T@G"
			if strings.HasPrefix(name, "BROKER") {
				key = "DefaultCluster"
			}
			var stats protocol.StatsData
			testkit.Eventually(t, func() bool {
				clock.Advance(100 * time.Millisecond)
				require.NoError(t, fastjson.Unmarshal(w.call(protocol.ViewBrokerStatsData, "statsName="+name+" statsKey="+key, "").Body, &stats))
				return stats.StatsMinute.Sum >= want // the sample that was due before the pop may be taken between the acks
			}, name)
			require.Equal(t, want, stats.StatsMinute.Sum, name)
		}
	})
}

// Popped messages count as lag until they are acknowledged, regardless of the committed offset.
func TestPoppedMessagesAreInFlight(t *testing.T) {
	t.Parallel()
	for name, order := range map[string]string{"unordered": "order=false", "ordered": "order=true"} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				_, w, _, registry := popMetricsBroker(t)
				requireWork := func(lag, taken, left, ageMs string) {
					t.Helper()
					for metric, want := range map[string]string{"lag_messages": lag, "inflight_messages": taken, "ready_messages": left, "lag_latency_milliseconds": ageMs} {
						require.Equal(t, want, valueOf(t, registry, "rocketmq_consumer_"+metric, "is_retry=false"), metric)
					}
				}
				_, receipts := popped(t, w.call(protocol.PopMessage, popFields("T", "maxMsgNums=4 "+order), ""))
				requireWork("10", "4", "6", "10000")
				require.Equal(t, "0 4 10", w.progressOf("T"))
				for i, after := range []string{"1 4 10", "2 4 10", "3 4 10", "4 4 10"} {
					require.Zero(t, w.ack(protocol.AckMessage, ackFields("T", receipts[i]), receipts[i]).Code)
					require.Equal(t, after, w.progressOf("T"))
				}
				requireWork("6", "0", "6", "6000")
			})
		})
	}
}

// The metrics count checkpoint and ack records, and redelivered messages count as lag again.
func TestPopsThatAreNotAcknowledged(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		_, w, clock, registry := popMetricsBroker(t)
		_, receipts := popped(t, w.call(protocol.PopMessage, popFields("T", "maxMsgNums=3"), ""))
		require.Zero(t, w.ack(protocol.AckMessage, ackFields("T", receipts[0]), receipts[0]).Code)
		require.Equal(t, "0", valueOf(t, registry, "rocketmq_pop_revive_retry_messages_total", "topic=T"), "the counter starts at 0")
		again := message.PopRetryTopic("T", "G")
		late := func(step time.Duration) bool {
			clock.Advance(step)
			return slices.ContainsFunc(scrapeOf(t, registry)["rocketmq_pop_revive_latency_milliseconds"], func(series string) bool { return !strings.Contains(series, "{value:0}") })
		}
		clock.Advance(time.Minute) // in one step, because each scrape is slow
		testkit.Eventually(t, func() bool { return late(200 * time.Millisecond) }, "the invisible time has expired")
		testkit.Eventually(t, func() bool { return !late(10*time.Minute) && w.progressOf(again) == "0 0 2" }, "the revive service has caught up")
		for _, kind := range []string{"CK", "ACK"} {
			require.Equal(t, "1", valueOf(t, registry, "rocketmq_pop_revive_in_message_total", "topic=T consumer_group=G put_status=PUT_OK revive_message_type="+kind))
			require.Equal(t, "1", valueOf(t, registry, "rocketmq_pop_revive_out_message_total", "topic=T consumer_group=G revive_message_type="+kind))
		}
		require.Equal(t, "2", valueOf(t, registry, "rocketmq_pop_revive_retry_messages_total", "topic=T consumer_group=G put_status=PUT_OK"))
		require.Equal(t, "7", valueOf(t, registry, "rocketmq_consumer_lag_messages", "is_retry=false"))
		require.Equal(t, "2", valueOf(t, registry, "rocketmq_consumer_lag_messages", "is_retry=true"))
		require.Zero(t, w.call(protocol.DeleteSubscriptionGroup, "groupName=G cleanOffset=true", "").Code)
		require.Empty(t, scrapeOf(t, registry)["rocketmq_pop_revive_in_message_total"])
	})
}
