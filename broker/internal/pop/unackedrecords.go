// SPDX-License-Identifier: Apache-2.0

// unackedrecords.go: reads the checkpoints and acks that the revive service has not finished, up to one commit log offset.

package pop

import (
	"context"
	"errors"
	"fmt"

	"rocketd/protocol/message"
	"rocketd/store"
)

var ackTagsCode, batchAckTagsCode = message.TagsCode("ack"), message.TagsCode("bAck")

func isCheckpoint(tagsCode int64) bool { return tagsCode == checkpointTagsCode }

func isAck(tagsCode int64) bool { return tagsCode == ackTagsCode || tagsCode == batchAckTagsCode }

// popRecords are the same records however often they are read.
type popRecords struct {
	store       *store.Store
	reviveTopic string

	inWheel      []int64 // commit log offsets
	timerQueue   queueRange
	reviveQueues []queueRange
	last         recordID // of the record before timerQueue.end
	timeMs       int64    // the commit log had no later record
}

type queueRange struct {
	topic     string
	queueID   int32
	from, end int64
}

type recordID struct{ phyOffset, storeMs int64 }

// recordsFrom returns the records in the wheel, those from a timer queue offset on, and those in the revive queues. It reads
// the end of the commit log last, so the result has the copy of each record that the timer has rolled or delivered meanwhile.
func (s *Service) recordsFrom(inWheel []int64, timerOffset int64) popRecords {
	r := popRecords{store: s.store, reviveTopic: s.ReviveTopic, inWheel: inWheel}
	unprocessed := make([]int64, max(s.ReviveQueues, 0))
	for id := range s.ReviveQueues {
		if last, ok := s.Offsets.Query(message.ReviveGroup, s.ReviveTopic, id); ok {
			unprocessed[id] = last + 1
		}
	}
	logEnd, timeMs := s.store.LastAppend()
	r.timerQueue = s.rangeBefore(logEnd, message.TimerTopic, 0, timerOffset)
	r.last, r.timeMs = s.timerRecordID(r.timerQueue.end-1), timeMs
	for id := range s.ReviveQueues {
		r.reviveQueues = append(r.reviveQueues, s.rangeBefore(logEnd, s.ReviveTopic, id, unprocessed[id]))
	}
	return r
}

// rangeBefore returns the part of a queue between a queue offset and a commit log offset, including unconfirmed messages.
func (s *Service) rangeBefore(logEnd int64, topic string, queueID int32, from int64) queueRange {
	first, end, _ := s.store.QueueRangeWithUnconfirmed(topic, queueID)
	from = max(from, first)
	for ; end > from; end-- {
		if phyOffset, _, _, ok := s.store.TagsCodeAt(topic, queueID, end-1); !ok || phyOffset < logEnd {
			break
		}
	}
	return queueRange{topic, queueID, from, end}
}

// timerRecordID returns the zero value if the timer queue lacks the offset.
func (s *Service) timerRecordID(offset int64) (id recordID) {
	if phyOffset, _, _, ok := s.store.TagsCodeAt(message.TimerTopic, 0, offset); ok {
		id.phyOffset = phyOffset
		id.storeMs, _ = s.store.StoreTime(message.TimerTopic, 0, offset)
	}
	return id
}

// eachInTimer reads in the order of the commit log.
func (r popRecords) eachInTimer(ctx context.Context, apply func(*message.Message)) error {
	for _, phyOffset := range r.inWheel {
		if err := errors.Join(r.read(phyOffset, apply), ctx.Err()); err != nil {
			return err
		}
	}
	return r.eachIn(ctx, r.timerQueue, func(tagsCode int64) bool { return isCheckpoint(tagsCode) || isAck(tagsCode) }, apply)
}

func (r popRecords) eachInReviveQueues(ctx context.Context, wanted func(tagsCode int64) bool, apply func(*message.Message)) error {
	for _, q := range r.reviveQueues {
		if err := r.eachIn(ctx, q, wanted, apply); err != nil {
			return err
		}
	}
	return nil
}

func (r popRecords) eachIn(ctx context.Context, q queueRange, wanted func(tagsCode int64) bool, apply func(*message.Message)) error {
	for offset := q.from; offset < q.end && ctx.Err() == nil; offset++ {
		phyOffset, _, tags, ok := r.store.TagsCodeAt(q.topic, q.queueID, offset)
		if !ok {
			return fmt.Errorf("offset %d of queue %d of %s cannot be read", offset, q.queueID, q.topic)
		}
		if wanted(tags) {
			if err := r.read(phyOffset, apply); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// read ignores a deleted record, because that redelivers nothing either.
func (r popRecords) read(phyOffset int64, apply func(*message.Message)) error {
	m, err := r.store.Message(phyOffset)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if target, _ := m.Property(message.PropRealTopic); target == r.reviveTopic || m.Topic == r.reviveTopic {
		apply(m)
	}
	return nil
}
