// SPDX-License-Identifier: Apache-2.0

// checkpoint.go: writes checkpoints and acks, which are timer messages for the revive topic, and runs the revive service
// (revive.go), which stores unacknowledged messages in the consumer group's retry topic.

package pop

import (
	"math"
	"time"

	"rocketd/broker/internal/delay"
	"rocketd/broker/internal/stats"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/rocksdb/pending"
)

// writeCheckpoint stores another checkpoint for a message that was popped earlier.
func (s *Service) writeCheckpoint(c *Checkpoint, reviveQueue int32) error {
	return s.writePop(c, reviveQueue, c.StartOffset)
}

// writePop stores the checkpoint of a pop. Only then may the group's offset move on to next.
func (s *Service) writePop(c *Checkpoint, reviveQueue int32, next int64) error {
	m, err := c.Message()
	if err != nil {
		return err
	}
	m.Flag = int32(next - c.StartOffset) // for Recover
	_, err = s.writeRecord(m, reviveQueue)
	s.checkpointWritten(c, err)
	return err
}

func (s *Service) checkpointWritten(c *Checkpoint, err error) {
	s.count(&s.written, c.Group, c.Topic, checkpointRecord, putStatus(err))
	if err == nil {
		s.inflight.Begin(c)
	}
}

// Import stores the checkpoint of a pop that Java kept in RocksDB. The receipt handles of such pops name revive queue 0.
func (s *Service) Import(p pending.Pop) error {
	c := Checkpoint{
		Topic: p.Topic, Group: p.Group, QueueID: p.QueueID, BrokerName: s.BrokerName, StartOffset: p.Offset, Diffs: []int32{0}, Count: 1,
		PopTimeMs: p.PopTimeMs, InvisibleMs: s.clampInvisibleMs(p.InvisibleMs), Suspended: p.Suspended,
	}
	m, err := c.Message()
	if err == nil {
		m.Flag = pending.CheckpointFlag
		_, err = s.writeRecord(m, 0)
	}
	return err
}

// clampInvisibleMs limits an invisible time to the timer's maximum delay.
func (s *Service) clampInvisibleMs(invisibleMs int64) int64 {
	return min(max(invisibleMs, 0), int64(s.Config().TimerMaxDelaySec)*1000)
}

// writeAck stores an ack for the receipt's checkpoint and returns the end offset of the record in the commit log.
func (s *Service) writeAck(a *Ack, receipt protocol.PopReceipt) (end int64, err error) {
	m, err := s.ackMessage(a, receipt)
	if m == nil {
		return 0, err
	}
	end, err = s.writeRecord(m, receipt.ReviveQueue)
	s.ackWritten(a, err)
	return end, err
}

// ackMessage returns the record that acknowledges messages of the receipt's checkpoint, or nil if none is needed.
func (s *Service) ackMessage(a *Ack, receipt protocol.PopReceipt) (*message.Message, error) {
	a.StartOffset, a.PopTimeMs, a.BrokerName = receipt.StartOffset, receipt.PopTimeMs, receipt.BrokerName
	hiddenMs, nowMs := s.clampInvisibleMs(receipt.InvisibleMs), s.nowMs()
	if a.PopTimeMs < nowMs-hiddenMs-GraceMs {
		s.Accounting.AckedLate(a.Group, a.Topic, a.PopTimeMs)
	}
	if a.PopTimeMs > nowMs+s.clampInvisibleMs(math.MaxInt64)-hiddenMs {
		return nil, nil // ignore an impossible receipt, whose time is beyond the timer's maximum delay
	}
	return a.Message(hiddenMs)
}

func (s *Service) ackWritten(a *Ack, err error) {
	s.count(&s.written, a.Group, a.Topic, ackRecord, putStatus(err))
	if err == nil {
		s.Stats.Acked(a.Topic, a.Group, max(len(a.Offsets), 1))
		before, now := s.inflight.Ack(a)
		s.wakeIfBelowThreshold(Queue{Topic: a.Topic, Group: a.Group, QueueID: a.QueueID}, before, now)
	}
}

// wakeIfBelowThreshold wakes a pop when the in-flight count of a queue drops to popInflightMessageThreshold.
func (s *Service) wakeIfBelowThreshold(q Queue, before, now int) {
	cfg := s.Config()
	if threshold := cfg.PopInflightMessageThreshold; cfg.EnablePopMessageThreshold && int64(before) > threshold && int64(now) <= threshold {
		s.wakePop(q)
	}
}

func (s *Service) address(m *message.Message, reviveQueue int32) {
	m.Topic, m.QueueID = s.ReviveTopic, reviveQueue
	m.BornTimestampMs, m.BornHost, m.StoreHost = s.nowMs(), s.StoreHost, s.StoreHost
}

// schedule addresses a record to the timer, which delivers it to its revive queue.
func (s *Service) schedule(m *message.Message, reviveQueue int32) error {
	s.address(m, reviveQueue)
	dueMs, _ := m.Property(message.PropTimerDeliverMs)
	return s.Schedule(m, dueMs)
}

func (s *Service) writeRecord(m *message.Message, reviveQueue int32) (end int64, err error) {
	if err := s.schedule(m, reviveQueue); err != nil {
		return 0, err
	}
	if !s.Role.AcceptsWrites() {
		return 0, s.BufferRecord(m, reviveQueue)
	}
	receipt, err := s.store.Put(m)
	if err != nil {
		return 0, err
	}
	s.countStored(m, receipt)
	return receipt.EndOffset, nil
}

func (s *Service) countStored(m *message.Message, receipt store.Receipt) {
	s.recordsWritten.Add(1)
	s.Stats.Put(m.Topic, stats.Internal, 1, int64(receipt.Size))
}

// newReviver returns the service that redelivers messages whose invisible time expired without an ack.
func (s *Service) newReviver() *Reviver {
	past := delay.NewPast(s.timer)
	return NewReviver(ReviverDeps{
		Log: unconfirmedStore{s.store}, Offsets: s.Offsets, Topic: s.ReviveTopic, Queues: s.ReviveQueues, BrokerName: s.BrokerName,
		Every:  func() time.Duration { return time.Duration(s.Config().ReviveInterval) * time.Millisecond },
		PastMs: func() int64 { return s.watermark.beginRound(past) },
		Failed: s.watermark.noteFailure,
		Known:  s.isKnown, Redelivered: s.ackRedelivered,
		Read: func(m *message.Message, c *Checkpoint, a *Ack) {
			s.watermark.noteRecordRead()
			s.countRead(m, c, a)
		},
		Fetch: s.fetchPopped, Archived: s.Archived, Retry: s.retryPopped, Write: s.writeCheckpoint,
		GivesUp: func() bool { return s.Config().SkipWhenCKRePutReachMaxTimes },
		Ended: func(c *Checkpoint) {
			before, now := s.inflight.End(c)
			s.wakeIfBelowThreshold(Queue{Topic: c.Topic, Group: c.Group, QueueID: c.QueueID}, before, now)
		},
		Discard: s.Accounting.DiscardPopped, Clock: s.Clock, Logger: s.Log, SlavesMayAct: s.SlavesMayAct,
	})
}

// isKnown reports whether the group and topic of a checkpoint still exist.
func (s *Service) isKnown(c *Checkpoint) bool {
	_, topic := s.Topics.Get(c.Topic)
	_, group := s.Groups.Get(c.Group)
	if c.Elsewhere(s.BrokerName) {
		return true // the topic and group belong to the other Broker
	}
	deletedAt, _ := s.Topics.Tombstone(GroupTombstone(c.Group))
	return topic && group && (c.LogEnd == 0 || c.LogEnd >= deletedAt)
}

// MaxReviveLag is the longest that the revive service is assumed to lag behind.
const MaxReviveLag = 10 * time.Minute

// initReviveOffsets sets the offset of revive queues that have none: a former slave may have replicated the commit log
// but not yet the offsets. Records stored more than MaxReviveLag before the end of the commit log are assumed to have
// been processed by the master. It must be called before anything is appended.
func (s *Service) initReviveOffsets() {
	topic, log, changed := s.ReviveTopic, unconfirmedStore{s.store}, false
	for id := range s.ReviveQueues {
		_, known := s.Offsets.Query(message.ReviveGroup, topic, id)
		if first, end, _ := log.QueueRange(topic, id); known || first == end {
			continue
		}
		var next int64
		last, _, err := log.LastRecord()
		if err == nil && last != nil {
			next, err = log.OffsetByTime(topic, id, message.RecordStoreTimestamp(last)-MaxReviveLag.Milliseconds(), false)
		}
		if err != nil {
			s.Log.Error().Err(err).Int32("queue", id).Msg("failed to find the start offset of a revive queue; old unacknowledged messages may be redelivered again")
			continue
		}
		s.Offsets.Commit(message.ReviveGroup, topic, id, next-1) // even -1, because a later start would skip more records
		changed = true
	}
	if changed {
		_ = s.Offsets.Save() // the periodic save retries, and logs the error
	}
}

// retryPopped stores an unacknowledged message in the retry topic of the checkpoint's group.
func (s *Service) retryPopped(c *Checkpoint, m *message.Message) error {
	m.Topic = c.Topic
	if !message.IsRetryTopic(c.Topic) {
		m.Topic = message.PopRetryTopic(c.Topic, c.Group)
		if s.Config().EnableRetryTopicV2 {
			m.Topic = message.PopRetryTopicV2(c.Topic, c.Group)
		}
	}
	popped := OriginalTopic(c.Topic, c.Group)
	if !s.Role.AcceptsWrites() {
		return s.Cluster.Forward(m, popped)
	}
	if _, here := s.Topics.Get(popped); !here && c.Elsewhere(s.BrokerName) {
		return s.retryAtOrigin(c, m)
	}
	queueID, err := s.retryQueue(m.Topic, c)
	if err != nil {
		return err
	}
	m.QueueID = queueID
	if s.isRedelivered(c, m) {
		return nil
	}
	m.BornHost, m.StoreHost = s.StoreHost, s.StoreHost
	receipt, err := s.store.PutCopy(m)
	s.count(&s.retries, c.Group, c.Topic, putStatus(err))
	if err != nil {
		return err
	}
	s.Stats.Put(m.Topic, stats.Internal, 1, int64(receipt.Size))
	s.Accounting.Unacknowledged(c.Group, c.Topic, false)
	if !c.Elsewhere(s.BrokerName) {
		s.Accounting.Retried(Queue{Topic: c.Topic, Group: c.Group, QueueID: c.QueueID}, c.StartOffset)
	}
	return nil
}

// retryQueue returns the retry topic's queue for a message, and creates or grows that topic if necessary. Java:
// PopReviveService.addRetryTopicIfNotExist, getRetryQueueId.
// Deviation: a retry topic never shrinks with its topic, so that the messages in its queues are still delivered.
func (s *Service) retryQueue(name string, c *Checkpoint) (int32, error) {
	queues := int32(1)
	if s.Config().UseSeparateRetryQueue {
		if from, ok := s.Topics.Get(c.Topic); ok {
			queues = max(queueCount(from.WriteQueueNums), 1)
		}
	}
	topic, err := s.EnsureTopic(protocol.NewTopicConfig(name, queues, queues, protocol.PermRead|protocol.PermWrite))
	if err != nil {
		return 0, err
	}
	if topic.ReadQueueNums < queues || topic.WriteQueueNums < queues {
		larger := *topic
		larger.ReadQueueNums, larger.WriteQueueNums = max(topic.ReadQueueNums, queues), max(topic.WriteQueueNums, queues)
		if err := s.GrowTopic(&larger, topic.ReadQueueNums); err != nil {
			return 0, err
		}
	}
	id := c.QueueID
	if id >= queues {
		id = 0
	}
	if _, ok := s.Offsets.Query(c.Group, name, id); !ok {
		s.Offsets.BeginPops(c.Group, name, id, 0)
	}
	return id, nil
}

// unconfirmedStore lets the revive service read its own records before they are replicated.
type unconfirmedStore struct{ *store.Store }

func (s unconfirmedStore) QueueRange(topic string, queueID int32) (first, end int64, ok bool) {
	return s.QueueRangeWithUnconfirmed(topic, queueID)
}
