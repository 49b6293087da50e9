// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/stats"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/attribute"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
)

// scrapeOf gathers a Broker's metrics and returns the series of each as text.
func scrapeOf(t *testing.T, registry *prometheus.Registry) map[string][]string {
	t.Helper()
	families, err := registry.Gather()
	require.NoError(t, err)
	got := map[string][]string{}
	for _, f := range families {
		for _, m := range f.Metric {
			got[f.GetName()] = append(got[f.GetName()], m.String())
		}
	}
	return got
}

func measuredBroker(t *testing.T, change func(*Config)) (*liveBroker, *prometheus.Registry) {
	t.Helper()
	registry, network := prometheus.NewPedanticRegistry(), new(remotingtest.Network)
	return startBroker(t, network, Deps{FS: vfs.NewMem(), Listen: network.Listen, Dial: network.Dial, Metrics: registry}, change), registry
}

// Lag must be reported even if all consumers of a group are down.
func TestLagOfAGroupWithoutConsumers(t *testing.T) {
	b, registry := measuredBroker(t, withAsyncFlush)
	require.NoError(t, b.topics.Put(protocol.NewTopicConfig("T", 1, 1, 6)))
	require.NoError(t, b.groups.Put(protocol.NewGroupConfig("G")))
	for range 5 {
		_, err := b.store.Put(&message.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
	}
	b.offsets.Commit("G", "T", 0, 2)
	got := scrapeOf(t, registry)
	require.Len(t, got["rocketmq_consumer_lag_messages"], 1)
	require.Contains(t, got["rocketmq_consumer_lag_messages"][0], "value:3")
	require.Len(t, got["rocketmq_consumer_lag_latency_milliseconds"], 1)
	require.NoError(t, b.groups.Delete("G"))
	require.Empty(t, scrapeOf(t, registry)["rocketmq_consumer_lag_messages"])
}

// A topic that a group no longer subscribes to has no lag series.
func TestNoLagOfATopicThatTheGroupHasLeft(t *testing.T) {
	b, registry := measuredBroker(t, nil)
	w := dial(t, b, "10911")
	w.makeTopic(1)
	require.NoError(t, b.topics.Put(protocol.NewTopicConfig("Old", 1, 1, 6)))
	b.offsets.Commit("G", "T", 0, 0)
	b.offsets.Commit("G", "Old", 0, 0)
	require.NoError(t, b.groups.Put(protocol.NewGroupConfig("G")))
	require.Len(t, scrapeOf(t, registry)["rocketmq_consumer_lag_messages"], 2, "without a heartbeat, both topics count")
	w.beat(protocol.ConsumeFromLastOffset)
	for name, series := range scrapeOf(t, registry) {
		if strings.HasPrefix(name, "rocketmq_consumer_lag") {
			require.Len(t, series, 1, name)
			require.Contains(t, series[0], `value:"T"`)
		}
	}
}

// Messages in unreadable queues count as lag, as in mqadmin consumerProgress, except for groups created after the queue
// was removed.
func TestLagInUnreadableQueues(t *testing.T) {
	b, registry := measuredBroker(t, withAsyncFlush)
	for id := range int32(3) {
		_, err := b.store.Put(&message.Message{Topic: "T", QueueID: id, Body: []byte("x")})
		require.NoError(t, err)
	}
	for _, group := range []string{"old", "new"} {
		require.NoError(t, b.groups.Put(protocol.NewGroupConfig(group)))
		b.offsets.Commit(group, "T", 0, 1)
	}
	b.offsets.Commit("old", "T", 2, 0)
	w := dial(t, b, "10911")
	for written, want := range map[int32]map[string]int64{1: {"old": 1, "new": 0}, 2: {"old": 2, "new": 1}} {
		require.NoError(t, b.topics.Put(protocol.NewTopicConfig("T", 1, written, 6)))
		series := scrapeOf(t, registry)["rocketmq_consumer_lag_messages"]
		require.Len(t, series, 2)
		for group, lag := range want {
			var progress protocol.ConsumeStats
			require.NoError(t, fastjson.Unmarshal(w.call(protocol.GetConsumeStats, "consumerGroup="+group+" topic=T", "").Body, &progress))
			diff := int64(0)
			for _, offset := range progress.OffsetTable {
				diff += offset.BrokerOffset - offset.ConsumerOffset
			}
			require.Equal(t, lag, diff, "%s, %d queues for writers", group, written)
			one := series[slices.IndexFunc(series, func(text string) bool { return strings.Contains(text, `value:"`+group+`"`) })]
			require.Contains(t, one, fmt.Sprintf("gauge:{value:%d}", lag), "%s, %d queues for writers", group, written)
		}
	}
}

// Messages that do not match a group's tag filter are not lag, even while its consumers are offline.
func TestLagCountsOnlyMatchingMessages(t *testing.T) {
	b, registry := measuredBroker(t, withAsyncFlush)
	w := dial(t, b, "10911")
	w.makeTopic(1)
	body := strings.Replace(heartbeatBody("c", "G", 0, false, "T"), `"subString":"*"`, `"subString":"a"`, 1)
	require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", body).Code)
	for i := range 100 {
		m := &message.Message{Topic: "T", Body: []byte("x")}
		m.SetProperty(message.PropTags, []string{"a", "b"}[min(i, 1)])
		_, err := b.store.Put(m)
		require.NoError(t, err)
	}
	b.offsets.Commit("G", "T", 0, 0)
	b.offsets.CommitPull("G", "T", 0, 50)
	check := func(want map[string]int) {
		t.Helper()
		got := scrapeOf(t, registry)
		for name, value := range want {
			require.Len(t, got["rocketmq_consumer_"+name], 1)
			require.Contains(t, got["rocketmq_consumer_"+name][0], fmt.Sprintf("gauge:{value:%d}", value), name)
		}
	}
	want := map[string]int{"lag_messages": 1, "inflight_messages": 1, "ready_messages": 0}
	check(want)
	w.Close()
	testkit.Eventually(t, func() bool { _, ok := b.clients.Consumers.Group("G"); return !ok }, "the consumer is gone")
	check(want)
	cfg := *b.cfg.Load()
	cfg.EstimateAccumulation = false
	b.cfg.Store(&cfg)
	check(map[string]int{"lag_messages": 100, "inflight_messages": 50, "ready_messages": 50})
}

// Prometheus detects the first increment only if the counter was exported with 0 before.
func TestCountersOfRareEventsBeginAtZero(t *testing.T) {
	b, registry := measuredBroker(t, nil)
	w := dial(t, b, "10911")
	w.makeTopic(1)
	require.Equal(t, protocol.Success, w.call(protocol.HeartBeat, "", heartbeatBody("c", "G", 0, false, "T", message.RetryTopic("G"))).Code)
	before := scrapeOf(t, registry)
	for _, name := range []string{
		"rocketmq_messages_in_total", "rocketmq_throughput_in_total", "rocketmq_messages_out_total", "rocketmq_throughput_out_total",
		"rocketmq_send_to_dlq_messages_total", "rocketmq_commit_messages_total", "rocketmq_rollback_messages_total",
		"rocketmq_timer_enqueue_total", "rocketmq_timer_dequeue_total",
	} {
		require.Condition(t, func() bool {
			return slices.ContainsFunc(before[name], func(series string) bool {
				return strings.Contains(series, `value:"T"`) && strings.HasSuffix(strings.TrimSpace(series), "counter:{value:0}")
			})
		}, "%s: %s", name, before[name])
	}
	require.Contains(t, strings.Join(before["rocketmq_send_to_dlq_messages_total"], "\n"), `value:"CLIENT_INNER_PRODUCER"`, "dead letters of ordered consumption")
	for _, request := range []string{"send_message", "send_message_v2", "send_batch_message"} {
		for _, outcome := range []string{"flush_disk_timeout", "slave_not_available"} {
			require.True(t, slices.ContainsFunc(before["rocketmq_rpc_latency_milliseconds"], func(series string) bool {
				return strings.Contains(series, `value:"`+request+`"`) && strings.Contains(series, `value:"`+outcome+`"`) &&
					strings.Contains(series, `value:"remoting"`) && strings.Contains(series, "sample_count:0")
			}), "%s, %s", request, outcome)
		}
	}
	w.sendTo(0)
	m := b.records("T")[0]
	back := fmt.Sprintf("offset=%d group=G delayLevel=-1 originMsgId=x originTopic=T unitMode=false", m.PhyOffset)
	require.Equal(t, protocol.Success, w.call(protocol.ConsumerSendMsgBack, back, "").Code)
	after := scrapeOf(t, registry)
	for _, name := range []string{"rocketmq_messages_in_total", "rocketmq_send_to_dlq_messages_total"} {
		require.Len(t, after[name], len(before[name]), "increments use the series that were exported with 0")
		require.Contains(t, strings.Join(after[name], "\n"), "counter:{value:1}")
	}
}

// Counters also start at 0 for the message type in a topic's attributes.
func TestCountersOfATopicsOwnTypeBeginAtZero(t *testing.T) {
	b, registry := measuredBroker(t, nil)
	for name, kind := range map[string]string{"Delayed": "DELAY", "Urgent": "PRIORITY"} {
		topic := protocol.NewTopicConfig(name, 1, 1, 6)
		topic.Attributes = map[string]string{attribute.MessageType: kind}
		require.NoError(t, b.topics.Put(topic))
	}
	series := strings.Join(scrapeOf(t, registry)["rocketmq_messages_in_total"], "\n")
	require.Regexp(t, `value:"delay".*value:"Delayed".*counter:\{value:0\}`, series)
	require.NotContains(t, series, "priority", "it counts as normal")
}

// Duplicate series fail the whole scrape, and all unknown client versions share one label value.
func TestClientsOfUnknownVersionsAreOneSeries(t *testing.T) {
	b, registry := measuredBroker(t, nil)
	for i := range 2 {
		w := dial(t, b, "10911")
		w.WriteFrame(&protocol.Command{Code: protocol.HeartBeat, Version: int32(5000 + i), Opaque: 1, Body: []byte(heartbeatBody(fmt.Sprint("c", i), "G", 0, false, "T"))})
		require.Equal(t, protocol.Success, w.readResponse().Code)
	}
	got := scrapeOf(t, registry)
	for _, name := range []string{"rocketmq_producer_connections", "rocketmq_consumer_connections"} {
		require.Len(t, got[name], 1)
		require.Contains(t, got[name][0], "gauge:{value:2}")
	}
}

// No metric is lost, whatever labels metricsLabel adds.
func TestCustomLabelsHideNoMetric(t *testing.T) {
	_, registry := measuredBroker(t, nil)
	want := scrapeOf(t, registry)
	families, err := registry.Gather()
	require.NoError(t, err)
	label := "le:1,quantile:1,topic:1,consumer_group:1"
	for _, f := range families {
		for _, l := range f.Metric[0].Label {
			label += "," + l.GetName() + ":1"
		}
	}
	_, registry = measuredBroker(t, func(c *Config) { c.MetricsLabel = label + ",rack:7" })
	got := scrapeOf(t, registry)
	for name := range want {
		require.Len(t, got[name], len(want[name]), name)
		require.Contains(t, got[name][0], `name:"rack"`)
	}
}

// BenchmarkScrape scrapes 1,250 topics of 8 queues, each with a group that lags in every queue.
func BenchmarkScrape(bench *testing.B) {
	registry := prometheus.NewRegistry()
	network := new(remotingtest.Network)
	b := startBroker(bench, network, Deps{FS: vfs.NewMem(), Listen: network.Listen, Dial: network.Dial, Metrics: registry}, func(c *Config) {
		c.ConsumeQueueFileSize = 20 * 10
	})
	const topics, queues = 1250, 8
	var configs []*protocol.TopicConfig
	var groups []*protocol.GroupConfig
	for i := range topics {
		configs = append(configs, protocol.NewTopicConfig(fmt.Sprintf("topic-%04d", i), queues, queues, 6))
		groups = append(groups, protocol.NewGroupConfig(fmt.Sprintf("group-%04d", i)))
	}
	require.NoError(bench, b.topics.PutAll(configs))
	require.NoError(bench, b.groups.PutAll(groups))
	for i := range topics {
		topic, group := configs[i].TopicName, groups[i].GroupName
		for queue := range int32(queues) {
			receipt, err := b.store.Put(&message.Message{Topic: topic, QueueID: queue, Body: []byte("x")})
			require.NoError(bench, err)
			b.stats.Put(topic, stats.Normal, 1, int64(receipt.Size))
			b.stats.Get(topic, group, 1, int64(receipt.Size))
			b.offsets.Commit(group, topic, queue, 0)
		}
	}
	bench.ReportAllocs()
	for bench.Loop() {
		families, err := registry.Gather()
		require.NoError(bench, err)
		text := expfmt.NewEncoder(io.Discard, expfmt.NewFormat(expfmt.TypeOpenMetrics))
		series := 0
		for _, f := range families {
			require.NoError(bench, text.Encode(f))
			series += len(f.Metric)
		}
		bench.ReportMetric(float64(series), "series")
	}
}
