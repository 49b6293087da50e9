// SPDX-License-Identifier: Apache-2.0

// send.go: sends, CONSUMER_SEND_MSG_BACK(36) and END_TRANSACTION(37). Java: SendMessageActivity, TransactionActivity.

package relay

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"rocketd/internal/model/publish"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Limits of the table of undecided transactions. A transaction that is missing there is decided by its check-back.
const (
	transactionTTL  = 10 * time.Minute
	maxTransactions = 100_000
)

// transaction identifies a half message across Brokers, whose offsets may well be equal.
type transaction struct {
	commitLogOffset, queueOffset int64
	idHash                       uint32 // of the client's message ID, which may have any length
}

func transactionOf(commitLogOffset, queueOffset int64, id string) transaction {
	return transaction{commitLogOffset, queueOffset, crc32.ChecksumIEEE([]byte(id))}
}

func send(ctx context.Context, r *request, h *protocol.SendHeader) (*protocol.Command, error) {
	if err := r.server.cfg.CheckSend(ctx, r.stored(h.Topic), h.Properties); err != nil {
		return nil, err
	}
	broker := h.BrokerName
	if broker == "" {
		var err error
		if broker, err = r.chooseBroker(ctx, h); err != nil {
			return nil, err
		}
	}
	resp, err := r.call(ctx, broker, brokerTimeout)
	if half, _ := message.Property(h.Properties, message.PropTranMsg); err == nil && half != "" {
		r.server.recordHalf(broker, h, resp)
	}
	return resp, err
}

// chooseBroker returns a Broker for a send that names none. The queue ID decides, so that ordered messages stay
// together. A topic that the send auto-creates is placed on one Broker, so that such clients can also consume it.
func (r *request) chooseBroker(ctx context.Context, h *protocol.SendHeader) (string, error) {
	choice := crc32.ChecksumIEEE([]byte(h.Topic))
	route, err := r.server.cfg.Cluster.TopicRoute(ctx, r.stored(h.Topic), false)
	if route != nil {
		choice += uint32(h.QueueID)
	} else if err == nil {
		route, err = r.server.cfg.Cluster.TopicRoute(ctx, r.stored(h.DefaultTopic), false)
	}
	if err != nil {
		return "", noNameServer(err)
	}
	if route == nil || len(route.QueueDatas) == 0 {
		return "", noRoute(h.Topic)
	}
	ordered, err := publish.OrderedQueues(route.OrderTopicConf)
	if err != nil {
		return "", protocol.Errorf(protocol.SystemError, "topic %.255s: %v", h.Topic, err)
	}
	var names []string
	for _, q := range ordered {
		if h.QueueID < q.WriteQueueNums {
			names = append(names, q.BrokerName)
		}
	}
	if len(names) > 0 {
		return names[choice%uint32(len(names))], nil
	}
	for _, q := range route.QueueDatas {
		hasMaster := func(b protocol.BrokerData) bool { return b.BrokerName == q.BrokerName && b.BrokerAddrs[0] != "" }
		if q.Perm&protocol.PermWrite != 0 && h.QueueID < q.WriteQueueNums && slices.ContainsFunc(route.BrokerDatas, hasMaster) {
			names = append(names, q.BrokerName)
		}
	}
	if len(names) == 0 {
		return route.QueueDatas[0].BrokerName, nil // which reports why it rejects the send
	}
	slices.Sort(names)
	return names[choice%uint32(len(names))], nil
}

// sendBack forwards a failed message to its Broker.
func sendBack(ctx context.Context, r *request, h *protocol.SendBackHeader) (*protocol.Command, error) {
	broker, err := r.soleBroker(ctx, h.BrokerName, cmp.Or(h.OriginTopic, message.RetryTopic(h.Group)))
	if err != nil {
		return nil, err
	}
	return r.call(ctx, broker, brokerTimeout)
}

// recordHalf records the Broker of a half message, from the response to its send.
func (s *Server) recordHalf(broker string, h *protocol.SendHeader, resp *protocol.Command) {
	var result protocol.SendResult
	if protocol.CodecOf[protocol.SendResult]("rmq").Decode(resp.Fields, &result) != nil {
		return
	}
	if _, offset, err := message.ParseOffsetMsgID(result.MsgID); err == nil {
		id, _ := message.Property(h.Properties, message.PropUniqKey)
		s.transactions.Put(transactionOf(offset, result.QueueOffset, id), broker)
	}
}

// recordCheck records the Broker of a half message, from its check-back. The producer may respond on another connection.
func (s *Server) recordCheck(req *protocol.Command) {
	var h protocol.CheckTransactionStateHeader
	if protocol.CodecOf[protocol.CheckTransactionStateHeader]("rmq").Decode(req.Fields, &h) == nil && h.BrokerName != "" {
		s.transactions.Put(transactionOf(h.CommitLogOffset, h.TranStateTableOffset, h.MsgID), h.BrokerName)
	}
}

func endTransaction(ctx context.Context, r *request, h *protocol.EndTransactionHeader) (*protocol.Command, error) {
	if h.CommitOrRollback == protocol.TransactionUnknown { // changes nothing, and a Java Broker would not respond
		return &protocol.Command{}, nil
	}
	recorded, _ := r.server.transactions.Remove(transactionOf(h.CommitLogOffset, h.TranStateTableOffset, h.MsgID))
	broker := cmp.Or(recorded, h.BrokerName)
	if broker == "" {
		names, err := r.server.allBrokers(ctx)
		if err != nil {
			return nil, err
		}
		if len(names) != 1 {
			return nil, r.needsBrokerName("this Proxy has no record of the half message at offset " + strconv.FormatInt(h.CommitLogOffset, 10))
		}
		broker = names[0]
	}
	return r.call(ctx, broker, brokerTimeout)
}
