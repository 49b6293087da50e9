// SPDX-License-Identifier: Apache-2.0

// consumer.go: consumerProgress, which shows consumer lag. Java: ConsumerProgressSubCommand. Codes: 105, 203, 206, 208,
// 307.
// Deviations: groups are sorted; static topics are not resolved.

package mqadmin

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
)

// statsTimeout is longer than the default, because the Broker reads one message from each queue to build the response.
const statsTimeout = 15 * time.Second

func consumerProgressCommand() *command {
	return &command{
		name: "consumerProgress", class: "ConsumerProgressSubCommand", text: "Query consumer's progress, speed.", run: consumerProgress,
		options: []option{
			{short: "g", long: "groupName", arg: true, text: "consumer group name"},
			{short: "t", long: "topicName", arg: true, text: "topic name"},
			{short: "s", long: "showClientIP", arg: true, text: "Show Client IP per Queue"},
			{short: "c", long: "cluster", arg: true, text: "Cluster name or lmq parent topic, lmq is used to find the route."},
			namespaceOption,
		},
	}
}

func consumerProgress(s *session, o parsedOptions) error {
	s.Timeout = statsTimeout
	if !o.has("g") {
		return s.allGroups(o)
	}
	n, err := s.selectedNamespace(o)
	if err != nil {
		return err
	}
	group := storedName(n, o.text("g"))
	cluster := ""
	if o.has("t") {
		cluster = o.text("c")
	}
	stats, err := s.ConsumeStats(cluster, group, storedName(n, o.text("t")))
	if err != nil {
		return err
	}
	var owners map[protocol.MessageQueue]string
	if strings.EqualFold(o["s"], "true") {
		owners = s.owners(group)
	}
	return s.showProgress(progressOf(group, stats, owners), owners != nil)
}

// groupProgress is a consumer group's offsets and lag.
type groupProgress struct {
	Group         string          `json:"group"`
	ConsumeTPS    float64         `json:"consumeTps"`
	DiffTotal     int64           `json:"diffTotal"`
	InflightTotal int64           `json:"inflightTotal"`
	Queues        []queueProgress `json:"queues"`
}

type queueProgress struct {
	Topic          string `json:"topic"`
	BrokerName     string `json:"brokerName"`
	QueueID        int32  `json:"queueId"`
	BrokerOffset   int64  `json:"brokerOffset"`
	ConsumerOffset int64  `json:"consumerOffset"`
	ClientIP       string `json:"clientIp,omitempty"` // IP address of the queue's consumer; set only with -s true
	Diff           int64  `json:"diff"`
	Inflight       int64  `json:"inflight"`
	LastTimeMs     int64  `json:"lastTimestamp"`
}

// progressOf sums the lag of a consumer group's queues. owners maps each queue to its consumer's IP address.
func progressOf(group string, stats *protocol.ConsumeStats, owners map[protocol.MessageQueue]string) groupProgress {
	all := groupProgress{Group: group, ConsumeTPS: stats.ConsumeTPS}
	for _, mq := range adminclient.SortQueues(stats.OffsetTable) {
		at := stats.OffsetTable[mq]
		q := queueProgress{
			Topic: mq.Topic, BrokerName: mq.BrokerName, QueueID: mq.QueueID, BrokerOffset: at.BrokerOffset, ConsumerOffset: at.ConsumerOffset,
			ClientIP: owners[mq], Diff: at.BrokerOffset - at.ConsumerOffset, Inflight: max(at.PullOffset-at.ConsumerOffset, 0), LastTimeMs: at.LastTimestampMs,
		}
		all.DiffTotal += q.Diff
		all.InflightTotal += q.Inflight
		all.Queues = append(all.Queues, q)
	}
	return all
}

// showProgress prints a consumer group's offsets and lag, one line for each queue.
func (s *session) showProgress(all groupProgress, withIP bool) error {
	ipColumn := func(ip string) string {
		if !withIP {
			return ""
		}
		return fmt.Sprintf("%-20s ", ip)
	}
	s.printf("%-64s  %-32s  %-4s  %-20s  %-20s  %s%-20s %-20s%s\n",
		"#Topic", "#Broker Name", "#QID", "#Broker Offset", "#Consumer Offset", ipColumn("#Client IP"), "#Diff", "#Inflight", "#LastTime")
	for _, q := range all.Queues {
		last := "N/A"
		if q.LastTimeMs != 0 {
			last = formatTime(q.LastTimeMs, time.DateTime)
		}
		s.printf("%-64s  %-32s  %-4d  %-20d  %-20d  %s%-20d %-20d %s\n", truncate(q.Topic, 64), truncate(q.BrokerName, 32), q.QueueID,
			q.BrokerOffset, q.ConsumerOffset, ipColumn(cmp.Or(q.ClientIP, "N/A")), q.Diff, q.Inflight, last)
	}
	s.printf("\nConsume TPS: %.2f\nConsume Diff Total: %d\nConsume Inflight Total: %d\n", all.ConsumeTPS, all.DiffTotal, all.InflightTotal)
	return s.report(all)
}

// allGroups prints a line for each consumer group that has a retry topic.
func (s *session) allGroups(o parsedOptions) error {
	s.printf("%-64s  %-6s  %-24s %-5s  %-14s  %-7s  %s\n", "#Group", "#Count", "#Version", "#Type", "#Model", "#TPS", "#Diff Total")
	topics, err := s.selectedTopics(o)
	if err != nil {
		return err
	}
	all := []groupSummary{}
	for i, topic := range topics {
		if s.timedOut(func() string { return fmt.Sprintf("topic %d of %d", i+1, len(topics)) }) {
			break
		}
		if message.IsRetryTopic(topic) {
			all = append(all, s.showGroup(groupOfRetryTopic(topic)))
		}
	}
	return s.report(all)
}

// groupSummary is one row of consumerProgress without -g.
type groupSummary struct {
	Group        string `json:"group"`
	Count        int    `json:"count"` // number of online consumers
	Version      string `json:"version"`
	ConsumeType  string `json:"consumeType"`
	MessageModel string `json:"messageModel"`
	ConsumeTPS   int32  `json:"consumeTps"`
	DiffTotal    int64  `json:"diffTotal"`
}

func (s *session) showGroup(group string) groupSummary {
	var rate int32
	var lag int64
	stats, err := s.ConsumeStats("", group, "")
	if err == nil {
		rate = int32(stats.ConsumeTPS)
		for _, at := range stats.OffsetTable {
			lag += at.BrokerOffset - at.ConsumerOffset
		}
	}
	s.reportMissing(err)
	count, version, kind, model := 0, "OFFLINE", "", ""
	if c, err := s.Consumers(group); err == nil {
		count = len(c.ConnectionSet)
		lowest := c.ConnectionSet[0].Version
		for _, client := range c.ConnectionSet {
			lowest = min(lowest, client.Version)
		}
		version, kind = compat.VersionName(lowest), "PUSH"
		switch c.ConsumeType {
		case "CONSUME_ACTIVELY":
			kind = "PULL"
		case "CONSUME_PASSIVELY":
			model = c.MessageModel
		}
	}
	s.printf("%-64s  %-6d  %-24s %-5s  %-14s  %-7d  %d\n", truncate(group, 64), count, version, kind, model, rate, lag)
	return groupSummary{group, count, version, kind, model, rate, lag}
}
