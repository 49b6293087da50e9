// SPDX-License-Identifier: Apache-2.0

// The calls of a gRPC producer. Java: ProducerImpl.

package workload

import (
	"fmt"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

func (c *client) startGRPCProducer() {
	publishing := &v2.Publishing{Topics: []*v2.Resource{resource(c.topic)}}
	c.startGRPC(&v2.Settings{ClientType: new(v2.ClientType_PRODUCER), PubSub: &v2.Settings_Publishing{Publishing: publishing}})
}

// knownBroker returns the replica group that stores the client's messages, or "" if the Proxy chooses it. A local Proxy
// also does, while its own group is drained or has an acting master.
func (c *client) knownBroker() string {
	if len(c.env.Brokers) == 1 {
		return c.env.Brokers[0]
	}
	return ""
}

// publish sends messages in one call, and returns the result of the last.
func (c *client) publish(all ...*outgoing) (r response) {
	req := &v2.SendMessageRequest{}
	var ends []func(response)
	for _, m := range all {
		req.Messages = append(req.Messages, c.toGRPC(m))
		m.Queue.Broker, m.published = c.knownBroker(), true
		if located := m.Queue.Broker != "" && len(c.queues) == len(c.env.Brokers); !located && m.Class == history.Plain {
			m.Class = history.Proxied
		}
		ends = append(ends, c.begin(&m.Op))
	}
	result, r := invoke(c, c.grpc.channelTo(all[0].via).SendMessage, req)
	for i, m := range all {
		if r.ok() || len(result.GetEntries()) > 0 {
			entry := result.Entries[i]
			r, m.Offset = grpcResponse(entry.Status, nil), entry.Offset
			r.SetField("transactionId", entry.TransactionId)
			r.SetField("recallHandle", entry.RecallHandle)
		}
		ends[i](r)
	}
	return r
}

func (c *client) toGRPC(m *outgoing) *v2.Message {
	system := &v2.SystemProperties{MessageId: m.key, Keys: []string{m.Subject}, MessageType: v2.MessageType_NORMAL, BodyEncoding: v2.Encoding_IDENTITY,
		BornTimestamp: timestamppb.New(c.env.Now()), BornHost: c.name}
	user := map[string]string{}
	for name, value := range message.ParseProperties(m.properties) {
		switch name {
		case message.PropUniqKey, message.PropWait, message.PropProducerGroup:
		case message.PropTags:
			system.Tag = &value
		case message.PropTranMsg:
			system.MessageType = v2.MessageType_TRANSACTION
		case message.PropTimerDeliverMs:
			system.MessageType, system.DeliveryTimestamp = v2.MessageType_DELAY, timestamppb.New(m.Due.Truncate(time.Millisecond))
		case message.PropLiteTopic:
			system.MessageType, system.LiteTopic = v2.MessageType_LITE, &value
		default:
			user[name] = value
		}
	}
	if roles[c.topic].messageType == "FIFO" {
		system.MessageType, system.MessageGroup = v2.MessageType_FIFO, new(fmt.Sprint("group", c.intN(8)))
		if m.Key = system.GetMessageGroup(); c.topic == KeyOrder {
			m.Value = m.Key
		}
	}
	if m.sysFlag&message.FlagCompressed != 0 {
		system.BodyEncoding = v2.Encoding_GZIP
	}
	return &v2.Message{Topic: resource(c.topic), SystemProperties: system, UserProperties: user, Body: m.body}
}

func (c *client) recallGRPC(m *outgoing, handle string) {
	parsed, err := protocol.ParseRecallHandle(handle)
	must(err)
	end := c.begin(&history.Op{Kind: history.Recall, Subject: m.Subject, Queue: history.Queue{Broker: parsed.BrokerName, Topic: c.topic}})
	_, r := invoke(c, c.grpc.channelTo(m.via).RecallMessage, &v2.RecallMessageRequest{Topic: resource(c.topic), RecallHandle: handle})
	end(r)
}

func (c *client) endGRPCTransaction(ch *channel, h *protocol.EndTransactionHeader) response {
	req := &v2.EndTransactionRequest{Topic: resource(c.topic), MessageId: h.MsgID, TransactionId: h.TransactionID}
	switch h.CommitOrRollback {
	case protocol.TransactionCommit:
		req.Resolution = v2.TransactionResolution_COMMIT
	case protocol.TransactionRollback:
		req.Resolution = v2.TransactionResolution_ROLLBACK
	}
	if h.FromTransactionCheck {
		req.Source = v2.TransactionSource_SOURCE_SERVER_CHECK
	}
	_, r := invoke(c, ch.EndTransaction, req)
	return r
}
