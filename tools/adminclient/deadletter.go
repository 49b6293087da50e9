// SPDX-License-Identifier: Apache-2.0

// deadletter.go: a consumer group's dead-letter queue (DLQ), and how much of it operators have reviewed. Codes: 14, 15,
// 200, 202.

package adminclient

import (
	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// SeenGroup is the consumer group whose offsets record which dead letters an operator has marked as seen. As ordinary
// consumer offsets, they survive a restart and are shared by all consoles.
const SeenGroup = "CONSOLE"

// DeadLetters describes a consumer group's dead-letter queue on one Broker. First, Seen and End are queue offsets.
type DeadLetters struct {
	Queue            protocol.MessageQueue
	Addr             string
	First, Seen, End int64
	NewestMs         int64
}

// DeadLettersAt returns the state of a consumer group's dead-letter queue on one Broker.
func (a *Admin) DeadLettersAt(at Holder, group string) (DeadLetters, error) {
	d := DeadLetters{Queue: protocol.MessageQueue{Topic: message.DLQTopic(group), BrokerName: at.Name}, Addr: at.Addr}
	stats, err := a.TopicStatsAt(at.Addr, d.Queue.Topic)
	if err != nil {
		return d, err
	}
	seen, err := a.Committed(at.Addr, SeenGroup, d.Queue)
	q := stats.OffsetTable[d.Queue]
	d.First, d.Seen, d.End, d.NewestMs = q.MinOffset, min(max(seen, q.MinOffset), q.MaxOffset), q.MaxOffset, q.LastUpdateTimestampMs
	return d, err
}

// Committed returns a consumer group's committed offset in a queue, or 0 if it has none.
func (a *Admin) Committed(addr, group string, mq protocol.MessageQueue) (int64, error) {
	offset, err := a.QueryOffset(addr, Request(protocol.QueryConsumerOffset, protocol.QueryConsumerOffsetHeader{ConsumerGroup: group, Topic: mq.Topic, QueueID: mq.QueueID}))
	if CodeOf(err) == protocol.QueryNotFound {
		return 0, nil
	}
	return offset, err
}

// MarkSeen marks the dead letters before offset end as seen, creating SeenGroup if necessary.
func (a *Admin) MarkSeen(d DeadLetters, end int64) error {
	err := a.Commit(d.Addr, SeenGroup, d.Queue.Topic, 0, end)
	if CodeOf(err) != protocol.SubscriptionGroupNotExist {
		return err
	}
	req := Request(protocol.UpdateAndCreateSubscriptionGroup, protocol.Empty{})
	if req.Body, err = fastjson.Marshal(protocol.NewGroupConfig(SeenGroup)); err != nil {
		return err
	}
	if _, err := a.CallBroker(d.Addr, req); err != nil {
		return err
	}
	return a.Commit(d.Addr, SeenGroup, d.Queue.Topic, 0, end)
}
