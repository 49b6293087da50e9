// SPDX-License-Identifier: Apache-2.0

// convert.go: converts stored messages to gRPC messages. Java: GrpcConverter.

package proxy

import (
	"cmp"
	"crypto/md5" //nolint:gosec // clients compare it
	"encoding/hex"
	"strconv"
	"strings"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rocketd/internal/model/publish"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// decodeMessage converts a commit log record to a gRPC message for the client's Telemetry stream.
func (c *client) decodeMessage(record []byte) (*v2.Message, error) {
	out := c.newestOutbox()
	if out == nil {
		return nil, remoting.ErrClosed
	}
	var m message.Message
	if err := message.DecodeRecord(record, &m); err != nil {
		return nil, err
	}
	return toGRPCMessage(&out.reader, &m, m.Topic)
}

// toGRPCMessage converts m and reports it under topic, because a redelivered message is stored in a retry topic.
// Invalid UTF-8 in properties is replaced, since protobuf strings cannot carry it.
func toGRPCMessage(who *caller, m *message.Message, topic string) (*v2.Message, error) {
	body, encoding, err := bodyFor(who, m)
	if err != nil {
		return nil, err
	}
	all := message.ParseProperties(strings.ToValidUTF8(m.Properties, "\ufffd"))
	system := &v2.SystemProperties{
		MessageId: cmp.Or(all[message.PropUniqKey], m.MsgID), MessageType: typeOf(all), BodyEncoding: encoding,
		BodyDigest:    &v2.Digest{Type: v2.DigestType_MD5, Checksum: checksum(body)},
		BornTimestamp: timeOf(m.BornTimestampMs), BornHost: cmp.Or(all[message.PropBornHost], m.BornHost.Addr().String()),
		StoreTimestamp: timeOf(m.StoreTimestampMs), StoreHost: m.StoreHost.String(),
		QueueId: m.QueueID, QueueOffset: &m.QueueOffset, DeliveryAttempt: new(m.ReconsumeTimes + 1),
		Tag: optional(all, message.PropTags), MessageGroup: optional(all, message.PropShardingKey),
		LiteTopic: optional(all, message.PropLiteTopic), TraceContext: optional(all, message.PropTraceContext),
	}
	if keys := all[message.PropKeys]; keys != "" {
		system.Keys = strings.FieldsFunc(keys, func(r rune) bool { return r == ' ' })
	}
	if ms, ok := optionalInt(all[message.PropTimerDeliverMs], 64); ok {
		system.DeliveryTimestamp = timeOf(ms)
	}
	if priority, ok := optionalInt(all[message.PropPriority], 32); ok && priority >= 0 {
		system.Priority = new(int32(priority))
	}
	if from, id := all[message.PropDLQOriginTopic], all[message.PropDLQOriginMessageID]; from != "" && id != "" {
		system.DeadLetterQueue = &v2.DeadLetterQueue{Topic: from, MessageId: id}
	}
	for name := range all {
		if publish.IsReservedProperty(name) || name == protocol.PropClientInstance {
			delete(all, name)
		}
	}
	return &v2.Message{Topic: &v2.Resource{Name: topic}, UserProperties: all, SystemProperties: system, Body: body}, nil
}

func checksum(body []byte) string {
	sum := md5.Sum(body) //nolint:gosec // clients compare it
	return strings.ToUpper(hex.EncodeToString(sum[:]))
}

// optionalInt parses a numeric property. It avoids allocating an error in the common case that the property is absent.
func optionalInt(text string, bits int) (int64, bool) {
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseInt(text, 10, bits)
	return n, err == nil
}

func timeOf(ms int64) *timestamppb.Timestamp {
	return &timestamppb.Timestamp{Seconds: ms / 1000, Nanos: int32(ms%1000) * 1e6}
}

// optional returns a property, or nil if it is absent.
func optional(properties map[string]string, name string) *string {
	if value, ok := properties[name]; ok {
		return new(value)
	}
	return nil
}
