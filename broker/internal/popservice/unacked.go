// SPDX-License-Identifier: Apache-2.0

// unacked.go: finds the unacknowledged pops, which the offsets in the archive must not pass. The result depends on one prefix
// of the commit log, and not on the clock. A change of invisible time stores the new checkpoint before the ack of the old one,
// so every prefix has the message as unacknowledged.

package popservice

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"

	"rocketd/broker/pop"
	"rocketd/compat/fastjson"
	"rocketd/internal/storage/rocksdb/pending"
	"rocketd/protocol/message"
)

// unackedPops is the result of the timer queue's records before next.
type unackedPops struct {
	next int64
	last recordID   // of the record before next, which a slave may truncate
	set  unackedSet // nil if it must be rebuilt
}

// OldestUnacked returns a function for the lowest offset that a group has popped from a queue and not acknowledged, which is
// math.MaxInt64 if there is none. After its invisible time, a message is a pending retry and no longer counts. known is false
// while the commit log may lack pops of an acting master.
// OldestUnacked reads the disk, and is not safe for concurrent use.
func (s *Service) OldestUnacked(ctx context.Context) (_ func(group, topic string, queueID int32) int64, known bool, err error) {
	if s.timer == nil {
		return s.oldestIn(nil), true, nil
	}
	// In this order, because records move from the buffer to the master's commit log, and from there to this one.
	if known = !s.HasBuffered() && s.Role.AwaitReturnedRecords(ctx); known {
		if err = s.updateUnacked(ctx); err != nil {
			err = fmt.Errorf("reading the pop checkpoints and acks: %w", err)
		}
	}
	if !known || err != nil || s.HasBuffered() { // a slave that has begun to act moves records from its timer to the buffer
		s.unacked.set = nil
		return nil, false, err
	}
	return s.oldestIn(s.unacked.set), true, nil
}

func (s *Service) oldestIn(set unackedSet) func(group, topic string, queueID int32) int64 {
	oldest := map[pop.Queue]int64{}
	for key, b := range set {
		offset := key.first + int64(bits.TrailingZeros64(b.mask))
		if other, ok := oldest[key.Queue]; (!ok || offset < other) && !s.isDeletedSince(key.Queue, b.logEnd) {
			oldest[key.Queue] = offset
		}
	}
	return func(group, topic string, queueID int32) int64 {
		if offset, ok := oldest[pop.Queue{Topic: topic, Group: group, QueueID: queueID}]; ok {
			return offset
		}
		return math.MaxInt64
	}
}

// isDeletedSince reports whether the topic or the group was deleted after a checkpoint with this LogEnd.
func (s *Service) isDeletedSince(q pop.Queue, logEnd int64) bool {
	topicAt, _ := s.Topics.Tombstone(q.Topic)
	groupAt, _ := s.Topics.Tombstone(GroupTombstone(q.Group))
	return logEnd > 0 && logEnd < max(topicAt, groupAt)
}

// updateUnacked applies the new records. It rebuilds the set instead if that has fewer records to read.
func (s *Service) updateUnacked(ctx context.Context) error {
	u, state := &s.unacked, s.timer.State()
	_, end, _ := s.store.QueueRangeWithUnconfirmed(message.TimerTopic, 0)
	if u.set != nil && end-u.next <= state.Waiting+state.Unentered && u.last == s.timerRecordID(u.next-1) {
		rolled, err := s.applyRecords(ctx, s.recordsFrom(nil, u.next), false)
		if err != nil || !rolled {
			return err
		}
	}
	inWheel, next, err := s.timer.WaitingFor(ctx, s.ReviveTopic)
	if err != nil {
		return err
	}
	u.set = unackedSet{}
	records := s.recordsFrom(inWheel, next)
	rolled, err := s.applyRecords(ctx, records, true)
	if err != nil || !rolled {
		return err
	}
	return records.eachInTimer(ctx, s.applyAck)
}

// applyRecords reports whether the timer has rolled a checkpoint. The rolled copy can follow its acks, which must then be
// applied again.
func (s *Service) applyRecords(ctx context.Context, records popRecords, rebuilding bool) (rolled bool, _ error) {
	// A checkpoint reaches its revive queue before its acks. An invisible time of at most a second bypasses the timer.
	checkpointsErr := records.eachInReviveQueues(ctx, func(m *message.Message) {
		if _, fromTimer := m.Property(message.PropTimerDequeueMs); rebuilding || !fromTimer {
			s.applyCheckpoint(m, records.timeMs)
		}
	})
	timerErr := records.eachInTimer(ctx, func(m *message.Message) {
		if s.applyCheckpoint(m, records.timeMs) {
			_, isCopy := m.Property(message.PropTimerRollTimes)
			rolled = rolled || isCopy
		}
		s.applyAck(m)
	})
	acksErr := records.eachInReviveQueues(ctx, s.applyAck)
	u := &s.unacked
	u.set.expire(records.timeMs)
	u.next, u.last = records.timerQueue.end, records.last
	return rolled, errors.Join(checkpointsErr, timerErr, acksErr)
}

// applyCheckpoint reports whether m is a checkpoint for this Broker's messages.
func (s *Service) applyCheckpoint(m *message.Message, timeMs int64) bool {
	var c pop.Checkpoint
	if message.TagsCode(m.Tags()) != checkpointTagsCode || fastjson.Unmarshal(m.Body, &c) != nil || c.Elsewhere(s.BrokerName) {
		return false
	}
	popStart := c.StartOffset
	if m.Flag == pending.CheckpointFlag {
		popStart = unknownStart
	}
	s.unacked.set.add(&c, popStart, timeMs)
	return true
}

// applyAck ignores other records.
func (s *Service) applyAck(m *message.Message) {
	var a pop.Ack
	if !isAck(message.TagsCode(m.Tags())) || fastjson.Unmarshal(m.Body, &a) != nil {
		return
	}
	if a.BrokerName == "" || a.BrokerName == s.BrokerName {
		s.unacked.set.ack(&a)
	}
}
