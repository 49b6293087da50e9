// SPDX-License-Identifier: Apache-2.0

// message.go: decodes messages from Broker responses and formats them as text or JSON. Java: MessageExt,
// MessageClientExt.

package adminclient

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"rocketd/compat"
	"rocketd/protocol/compression"
	"rocketd/protocol/message"
)

// Message is a stored message with its parsed properties and the Broker that returned it.
type Message struct {
	message.Message
	properties map[string]string
	brokerName string // set only for pulled messages
	Holder     Holder
}

// Holder identifies the Broker that stores a message. Addr may differ from the message's StoreHost, which is the
// address that the Broker advertised when it stored the message.
type Holder struct{ Name, Addr string }

// readMessages decodes the commit log records in a Broker's response.
func (a *Admin) readMessages(body []byte, from Holder) ([]*Message, error) {
	var all []*Message
	for len(body) > 0 {
		m := &Message{Holder: from}
		if err := message.DecodeRecord(body, &m.Message); err != nil {
			return all, JavaError("RuntimeException", "failed to decode the response: %v", err)
		}
		body = body[m.StoreSize:]
		m.properties = message.ParseProperties(m.Properties)
		m.Unpack(a.UnpackBytes)
		all = append(all, m)
	}
	return all, nil
}

// Unpack decompresses a compressed body, truncating it at maxBytes. If decompression fails, the body and its
// compression flag are left unchanged.
func (m *Message) Unpack(maxBytes int64) {
	if m.SysFlag&message.FlagCompressed == 0 || maxBytes == 0 {
		return
	}
	const windowLog = 24 // 16 MiB, the largest body that the console shows
	var body bytes.Buffer
	if _, err := compression.Copy(&body, m.Body, maxBytes, windowLog); err == nil {
		m.Body, m.SysFlag = body.Bytes(), m.SysFlag&^message.FlagCompressed
	}
}

// ID returns the unique ID that the producer assigned, or the offset message ID if there is none.
func (m *Message) ID() string { return cmp.Or(m.properties[message.PropUniqKey], m.MsgID) }

// transactionID returns the transaction ID of a pulled transactional message, or "".
func (m *Message) transactionID() string {
	if m.brokerName != "" && compat.ParseBool(m.properties[message.PropTranMsg]) {
		return m.properties[message.PropUniqKey]
	}
	return ""
}

// PropertiesText formats the properties in the iteration order of Java's HashMap with an initial capacity of 128.
func (m *Message) PropertiesText() string {
	buckets := uint32(128)
	for 4*len(m.properties) > 3*int(buckets) {
		buckets *= 2
	}
	bucket := func(key string) uint32 { h := uint32(compat.HashString(key)); return (h ^ h>>16) % buckets }
	// Within a bucket, keys keep their stored order; MIN_OFFSET and MAX_OFFSET, which Pull adds, come last.
	added := func(key string) uint { return uint(strings.Index(m.Properties, key+"\x01")) }
	keys := slices.SortedFunc(maps.Keys(m.properties), func(a, b string) int {
		return cmp.Or(cmp.Compare(bucket(a), bucket(b)), cmp.Compare(added(a), added(b)))
	})
	for i, key := range keys {
		keys[i] = key + "=" + m.properties[key]
	}
	return "{" + strings.Join(keys, ", ") + "}"
}

// String formats the message like Java's MessageExt.toString, including the bytes of the body.
func (m *Message) String() string {
	const digits = 5 // typical width of one body byte with its comma and space
	text := make([]byte, 0, 1024+digits*len(m.Body))
	text = fmt.Appendf(text, "MessageExt [brokerName=%s, queueId=%d, storeSize=%d, queueOffset=%d, sysFlag=%d, bornTimestamp=%d, bornHost=/%s, "+
		"storeTimestamp=%d, storeHost=/%s, msgId=%s, commitLogOffset=%d, bodyCRC=%d, reconsumeTimes=%d, preparedTransactionOffset=%d, "+
		"toString()=Message{topic='%s', flag=%d, properties=%s, body=[",
		cmp.Or(m.brokerName, "null"), m.QueueID, m.StoreSize, m.QueueOffset, m.SysFlag, m.BornTimestampMs, m.BornHost,
		m.StoreTimestampMs, m.StoreHost, m.MsgID, m.PhyOffset, m.BodyCRC, m.ReconsumeTimes, m.PreparedTransactionOffset,
		m.Topic, m.Flag, m.PropertiesText())
	for i, c := range m.Body {
		if i > 0 {
			text = append(text, ", "...)
		}
		text = strconv.AppendInt(text, int64(int8(c)), 10)
	}
	return string(fmt.Appendf(text, "], transactionId='%s'}]", cmp.Or(m.transactionID(), "null")))
}

// MessageView is the JSON form of a message. A body that is not valid UTF-8 is encoded in base64.
type MessageView struct {
	Topic                     string            `json:"topic"`
	MsgID                     string            `json:"msgId"`
	OffsetMsgID               string            `json:"offsetMsgId"`
	Tags                      string            `json:"tags,omitempty"`
	Keys                      string            `json:"keys,omitempty"`
	BrokerName                string            `json:"brokerName,omitempty"`
	QueueID                   int32             `json:"queueId"`
	QueueOffset               int64             `json:"queueOffset"`
	CommitLogOffset           int64             `json:"commitLogOffset"`
	StoreSize                 int32             `json:"storeSize"`
	ReconsumeTimes            int32             `json:"reconsumeTimes"`
	BornTimestamp             int64             `json:"bornTimestamp"`
	BornHost                  string            `json:"bornHost"`
	StoreTimestamp            int64             `json:"storeTimestamp"`
	StoreHost                 string            `json:"storeHost"`
	Flag                      int32             `json:"flag"`
	SysFlag                   int32             `json:"sysFlag"`
	PreparedTransactionOffset int64             `json:"preparedTransactionOffset"`
	Properties                map[string]string `json:"properties"`
	Body                      *string           `json:"body,omitempty"`
	BodyBase64                string            `json:"bodyBase64,omitempty"`
	Tracks                    []MessageTrack    `json:"tracks,omitempty"` // consumption status for each consumer group
}

func (m *Message) View(withBody bool) MessageView {
	v := MessageView{
		Topic: m.Topic, MsgID: m.ID(), OffsetMsgID: m.MsgID, Tags: m.Tags(), Keys: m.Keys(), BrokerName: m.brokerName,
		QueueID: m.QueueID, QueueOffset: m.QueueOffset, CommitLogOffset: m.PhyOffset, StoreSize: m.StoreSize, ReconsumeTimes: m.ReconsumeTimes,
		BornTimestamp: m.BornTimestampMs, BornHost: m.BornHost.String(), StoreTimestamp: m.StoreTimestampMs, StoreHost: m.StoreHost.String(),
		Flag: m.Flag, SysFlag: m.SysFlag, PreparedTransactionOffset: m.PreparedTransactionOffset, Properties: m.properties,
	}
	switch text := string(m.Body); {
	case !withBody:
	case utf8.ValidString(text):
		v.Body = &text
	default:
		v.BodyBase64 = base64.StdEncoding.EncodeToString(m.Body)
	}
	return v
}
