// SPDX-License-Identifier: Apache-2.0

// deadletter.go: a consumer group's dead-letter queue (DLQ) on any kind of Broker. Codes: 14, 202, 9485.

package adminclient

import (
	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// SeenGroup is the consumer group that the console of 0.3.0 creates.
const SeenGroup = deadletter.SeenGroup

// DeadLetters describes a consumer group's dead-letter queue on one Broker.
type DeadLetters struct {
	deadletter.Queue
	Holder Holder
	Before int64 // see deadletter.Selection
	// Stateless is set for Apache RocketMQ and rocketd 0.3.0, which can neither redrive nor discard. Their dead letters are
	// discarded below FirstNew, and new from there on.
	Stateless bool
}

// DeadLettersAt returns the state of a consumer group's dead-letter queue on one Broker.
func (a *Admin) DeadLettersAt(at Holder, group string) (DeadLetters, error) {
	resp, err := a.QueryDeadLetters(at, group, deadletter.Request{})
	if CodeOf(err) == protocol.RequestCodeNotSupported {
		return a.StatelessDeadLettersAt(at, group)
	} else if err != nil {
		return DeadLetters{}, err
	}
	return DeadLetters{Queue: resp.Queue, Holder: at, Before: resp.Before}, nil
}

// StatelessDeadLettersAt is DeadLettersAt for a Broker without GET_DEAD_LETTERS.
func (a *Admin) StatelessDeadLettersAt(at Holder, group string) (DeadLetters, error) {
	mq := protocol.MessageQueue{Topic: message.DLQTopic(group), BrokerName: at.Name}
	stats, err := a.TopicStatsAt(at.Addr, mq.Topic)
	if err != nil {
		return DeadLetters{}, err
	}
	seen, err := a.Committed(at.Addr, SeenGroup, mq)
	stored := stats.OffsetTable[mq]
	q := deadletter.Queue{First: stored.MinOffset, End: stored.MaxOffset, NewestMs: stored.LastUpdateTimestampMs}
	q.FirstNew = min(max(seen, q.First), q.End)
	q.Counts = deadletter.Counts{New: q.End - q.FirstNew, Discarded: q.FirstNew - q.First}
	return DeadLetters{Queue: q, Holder: at, Stateless: true}, err
}

// Committed returns a consumer group's committed offset in a queue, or 0 if it has none.
func (a *Admin) Committed(addr, group string, mq protocol.MessageQueue) (int64, error) {
	offset, err := a.QueryOffset(addr, Request(protocol.QueryConsumerOffset, protocol.QueryConsumerOffsetHeader{ConsumerGroup: group, Topic: mq.Topic, QueueID: mq.QueueID}))
	if CodeOf(err) == protocol.QueryNotFound {
		return 0, nil
	}
	return offset, err
}
