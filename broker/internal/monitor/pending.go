// SPDX-License-Identifier: Apache-2.0

// pending.go: metrics of messages that are not deliverable yet: transactional half messages and scheduled
// (timer) messages. Java: TransactionMetrics, TimerMetrics, DefaultStoreMetricsManager.

package monitor

import (
	"strconv"
	"time"

	"rocketd/broker/internal/delay"
	"rocketd/broker/internal/transaction"
	"rocketd/internal/base/metrics"
	"rocketd/protocol/message"
)

var (
	transactionMetrics metrics.Table
	halfMessages       = transactionMetrics.Row("rocketmq_half_messages", "Half messages whose transactions are neither committed nor rolled back.", "topic")
	commits            = transactionMetrics.Row("rocketmq_commit_messages_total", "Transactions that were committed.", "topic")
	rollbacks          = transactionMetrics.Row("rocketmq_rollback_messages_total", "Transactions that were rolled back.", "topic")
	transactionAges    = transactionMetrics.Row("rocketmq_finish_message_latency_milliseconds",
		"Time from the creation of a half message to its commit, in seconds despite the name.", "topic")
)

func (m *Monitor) collectTransactions(s *metrics.Scrape) {
	for _, t := range m.transactions.Topics() {
		s.Send(halfMessages, t.Waiting, t.Topic)
		s.Send(commits, t.Committed, t.Topic)
		s.Send(rollbacks, t.RolledBack, t.Topic)
		s.SendHistogram(transactionAges, inSeconds(transaction.AgeBounds[:]), t.Ages[:], t.AgeSum.Seconds(), t.Topic)
	}
	for _, topic := range m.writableTopics() {
		s.SendZero(commits, topic.TopicName)
		s.SendZero(rollbacks, topic.TopicName)
	}
}

func inSeconds(times []time.Duration) (seconds []float64) {
	for _, t := range times {
		seconds = append(seconds, t.Seconds())
	}
	return seconds
}

// earlierTopic is the topic label of timer messages scheduled before startup; the timer's files do not record their
// topics.
const earlierTopic = "from before the start"

// aheadBounds are Java's histogram buckets for the time that remains until a scheduled message is delivered.
var aheadBounds = []time.Duration{
	5 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 4 * time.Hour, 8 * time.Hour, 24 * time.Hour,
}

var (
	storageLabels      = []string{"storage_type", "storage_medium"}
	storageTopicLabels = []string{"storage_type", "storage_medium", "topic"}
	timerMetrics       metrics.Table
	timerEnqueueLag    = timerMetrics.Row("rocketmq_timer_enqueue_lag", "Scheduled messages not yet enqueued in the timer wheel.", storageLabels...)
	timerEnqueueAge    = timerMetrics.Row("rocketmq_timer_enqueue_latency_milliseconds", "Age of the oldest scheduled message not yet enqueued in the timer wheel.", storageLabels...)
	timerDequeueLag    = timerMetrics.Row("rocketmq_timer_dequeue_lag", "Scheduled messages waiting for their delivery time.", storageLabels...)
	timerDequeueAge    = timerMetrics.Row("rocketmq_timer_dequeue_latency_milliseconds", "How far the delivery of scheduled messages is behind schedule.", storageLabels...)
	timingMessages     = timerMetrics.Row("rocketmq_timing_messages", "Scheduled messages waiting for their delivery time, by topic.", storageTopicLabels...)
	timerIn            = timerMetrics.Row("rocketmq_timer_enqueue_total", "Scheduled messages enqueued in the timer wheel.", storageTopicLabels...)
	timerOut           = timerMetrics.Row("rocketmq_timer_dequeue_total", "Scheduled messages that reached their delivery time.", storageTopicLabels...)
	timerDelays        = timerMetrics.Row("rocketmq_delay_message_latency_seconds", "Requested delay of scheduled messages.", storageTopicLabels...)
	timerAhead         = timerMetrics.Row("rocketmq_timer_message_snapshot", "Scheduled messages by time until delivery: at most timer_bound_s seconds, and more than the next lower bound.",
		"storage_type", "storage_medium", "timer_bound_s")
)

func (m *Monitor) collectTimer(s *metrics.Scrape) {
	const local, disk = "local", "disk"
	if m.timer == nil {
		return
	}
	state := m.timer.State()
	s.Send(timerEnqueueLag, state.Unentered, local, disk)
	s.Send(timerEnqueueAge, m.timerEnqueueLatency(state.Unentered), local, disk)
	s.Send(timerDequeueLag, state.Waiting, local, disk)
	s.Send(timerDequeueAge, state.Late.Milliseconds(), local, disk)
	for _, t := range m.timer.Topics() {
		if t.Topic == "" {
			s.Send(timingMessages, t.Waiting, local, disk, earlierTopic)
			continue
		}
		s.Send(timingMessages, t.Waiting, local, disk, t.Topic)
		s.Send(timerIn, t.Entered, local, disk, t.Topic)
		s.Send(timerOut, t.Fired, local, disk, t.Topic)
		s.SendHistogram(timerDelays, inSeconds(delay.DelayBounds[:]), t.Delays[:], t.DelaySum.Seconds(), local, disk, t.Topic)
	}
	for _, topic := range m.writableTopics() {
		s.SendZero(timerIn, local, disk, topic.TopicName)
		s.SendZero(timerOut, local, disk, topic.TopicName)
	}
	for i, messages := range m.timer.Ahead(aheadBounds) {
		s.Send(timerAhead, messages, local, disk, strconv.Itoa(int(aheadBounds[i].Seconds())))
	}
}

// timerEnqueueLatency returns the age in ms of the oldest of the last n messages in the timer topic, or 0 if n is 0.
func (m *Monitor) timerEnqueueLatency(n int64) int64 {
	if n <= 0 {
		return 0
	}
	_, end, _ := m.store.QueueRangeWithUnconfirmed(message.TimerTopic, 0)
	nowMs := m.nowMs()
	return max(nowMs-m.storeTime(message.TimerTopic, 0, end-n, nowMs), 0)
}
