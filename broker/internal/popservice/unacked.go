// SPDX-License-Identifier: Apache-2.0

// unacked.go: finds the unacknowledged pops from the checkpoints and acks in the timer, whichever master has written them. The
// offsets in the archive must not pass these pops.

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
	"rocketd/store"
)

var ackTagsCode, batchAckTagsCode = message.TagsCode("ack"), message.TagsCode("bAck")

// unackedPops is the result of the timer queue's records before next.
type unackedPops struct {
	next int64
	last recordID // of the record before next, which a slave may truncate
	set  unackedSet
	// rolled says that set has the timer's copy of a checkpoint with a long invisible time. A copy can follow its acks.
	rolled bool
}

type recordID struct{ phyOffset, storeMs int64 }

// OldestUnacked returns a function for the lowest offset that a group has popped from a queue and not acknowledged, which is
// math.MaxInt64 if there is none. After its invisible time, a message is a pending retry and no longer counts.
// OldestUnacked reads the disk, and is not safe for concurrent use.
func (s *Service) OldestUnacked(ctx context.Context) (func(group, topic string, queueID int32) int64, error) {
	checkpoints, acks := s.buffer.Records() // first, because they move from the buffer to the timer
	if err := s.updateUnacked(ctx); err != nil {
		return nil, fmt.Errorf("reading the pop checkpoints and acks in the timer: %w", err)
	}
	buffered, nowMs := unackedSet{}, s.nowMs()
	for i := range checkpoints {
		buffered.add(&checkpoints[i], checkpoints[i].StartOffset, nowMs)
	}
	for i := range acks {
		s.unacked.set.ack(&acks[i])
	}
	s.unacked.set.expire(nowMs)
	oldest := map[pop.Queue]int64{}
	for _, set := range []unackedSet{s.unacked.set, buffered} {
		for key, b := range set {
			offset := key.first + int64(bits.TrailingZeros64(b.mask))
			if other, ok := oldest[key.Queue]; (!ok || offset < other) && !s.isDeletedSince(key.Queue, b.logEnd) {
				oldest[key.Queue] = offset
			}
		}
	}
	return func(group, topic string, queueID int32) int64 {
		q := pop.Queue{Topic: topic, Group: group, QueueID: queueID}
		offset, ok := oldest[q]
		if !ok {
			offset = math.MaxInt64
		}
		if s.Role.AcceptsWrites() { // an invisible time of at most a second bypasses the timer
			offset = min(offset, s.inflight.Oldest(q))
		}
		return offset
	}, nil
}

// isDeletedSince reports whether the topic or the group was deleted after a checkpoint with this LogEnd.
func (s *Service) isDeletedSince(q pop.Queue, logEnd int64) bool {
	topicAt, _ := s.Topics.Tombstone(q.Topic)
	groupAt, _ := s.Topics.Tombstone(GroupTombstone(q.Group))
	return logEnd > 0 && logEnd < max(topicAt, groupAt)
}

// updateUnacked reads the timer queue to its end. It starts again from the timer's wheel if that has fewer records to read.
func (s *Service) updateUnacked(ctx context.Context) (err error) {
	if s.timer == nil {
		return nil
	}
	u := &s.unacked
	_, end, _ := s.store.QueueRangeWithUnconfirmed(message.TimerTopic, 0)
	if state := s.timer.State(); u.set == nil || end-u.next > state.Waiting+state.Unentered || u.last != s.timerRecordID(u.next-1) {
		*u = unackedPops{set: unackedSet{}}
		u.next, err = s.readWaiting(ctx, s.applyRecord)
	} else {
		u.next, err = s.readTimerQueue(ctx, u.next, s.applyRecord)
	}
	if err == nil && u.rolled {
		_, err = s.readWaiting(ctx, s.applyAck)
	}
	if err != nil {
		u.set = nil
		return err
	}
	u.last, u.rolled = s.timerRecordID(u.next-1), false
	return nil
}

// readWaiting reads the checkpoints and acks that the revive service has not finished, and returns the end of the timer queue.
func (s *Service) readWaiting(ctx context.Context, apply func(*message.Message)) (end int64, err error) {
	inWheel, next, err := s.timer.WaitingFor(ctx, s.ReviveTopic)
	if err != nil {
		return 0, err
	}
	// The timer passes a checkpoint on to its revive queue before the invisible time ends.
	passedOn, err := s.unprocessedRecords()
	if err != nil {
		return 0, err
	}
	for _, phyOffset := range append(passedOn, inWheel...) {
		if err := errors.Join(s.readPopRecord(phyOffset, apply), ctx.Err()); err != nil {
			return 0, err
		}
	}
	return s.readTimerQueue(ctx, next, apply)
}

// readTimerQueue reads the checkpoints and acks from an offset on, and returns the end of the queue.
func (s *Service) readTimerQueue(ctx context.Context, from int64, apply func(*message.Message)) (end int64, err error) {
	first, end, _ := s.store.QueueRangeWithUnconfirmed(message.TimerTopic, 0)
	for offset := max(from, first); offset < end && ctx.Err() == nil; offset++ {
		phyOffset, _, tags, ok := s.store.TagsCodeAt(message.TimerTopic, 0, offset)
		if !ok {
			return 0, fmt.Errorf("offset %d of %s cannot be read", offset, message.TimerTopic)
		}
		if tags == checkpointTagsCode || isAck(tags) {
			if err := s.readPopRecord(phyOffset, apply); err != nil {
				return 0, err
			}
		}
	}
	return end, ctx.Err()
}

// unprocessedRecords returns the commit log offsets of the records that the revive service has not finished.
func (s *Service) unprocessedRecords() (phyOffsets []int64, err error) {
	for id := range s.ReviveQueues {
		first, end, _ := s.store.QueueRangeWithUnconfirmed(s.ReviveTopic, id)
		if last, ok := s.Offsets.Query(message.ReviveGroup, s.ReviveTopic, id); ok {
			first = max(first, last+1)
		}
		for offset := first; offset < end; offset++ {
			phyOffset, _, _, ok := s.store.TagsCodeAt(s.ReviveTopic, id, offset)
			if !ok {
				return nil, fmt.Errorf("offset %d of queue %d of %s cannot be read", offset, id, s.ReviveTopic)
			}
			phyOffsets = append(phyOffsets, phyOffset)
		}
	}
	return phyOffsets, nil
}

// readPopRecord ignores a deleted record, because that redelivers nothing either.
func (s *Service) readPopRecord(phyOffset int64, apply func(*message.Message)) error {
	m, err := s.store.Message(phyOffset)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if target, _ := m.Property(message.PropRealTopic); target == s.ReviveTopic || m.Topic == s.ReviveTopic {
		apply(m)
	}
	return nil
}

// applyRecord applies a checkpoint or an ack.
func (s *Service) applyRecord(m *message.Message) {
	if message.TagsCode(m.Tags()) != checkpointTagsCode {
		s.applyAck(m)
		return
	}
	var c pop.Checkpoint
	if fastjson.Unmarshal(m.Body, &c) != nil || c.Elsewhere(s.BrokerName) {
		return
	}
	popStart := c.StartOffset
	if m.Flag == pending.CheckpointFlag {
		popStart = unknownStart
	}
	s.unacked.set.add(&c, popStart, s.nowMs())
	if _, rolled := m.Property(message.PropTimerRollTimes); rolled {
		s.unacked.rolled = true
	}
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

func isAck(tagsCode int64) bool { return tagsCode == ackTagsCode || tagsCode == batchAckTagsCode }

// timerRecordID returns the zero value if the timer queue lacks the offset.
func (s *Service) timerRecordID(offset int64) (id recordID) {
	if phyOffset, _, _, ok := s.store.TagsCodeAt(message.TimerTopic, 0, offset); ok {
		id.phyOffset = phyOffset
		id.storeMs, _ = s.store.StoreTime(message.TimerTopic, 0, offset)
	}
	return id
}
