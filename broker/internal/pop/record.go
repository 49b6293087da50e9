// SPDX-License-Identifier: Apache-2.0

// Package pop implements POP consumption: pops, acks, changes of invisible time and ordered pops. It tracks popped
// messages until they are acknowledged, and redelivers those that are not.
//
// A pop writes a checkpoint that lists the invisible messages of a queue and their invisible time. Each ack is a record
// too. The timer delivers both to a queue of the revive topic when the invisible time expires, the checkpoint one
// second before the acks, and the revive service matches them there (revive.go). All records use Java's format, so
// either server can continue where the other stopped.
//
// record.go: checkpoints and acks as messages. Java: PopCheckPoint, AckMsg, BatchAckMsg, PopMessageProcessor.
package pop

import (
	"fmt"
	"slices"
	"strconv"

	"rocketd/compat/fastjson"
	"rocketd/protocol/message"
)

// The message tags of the record types.
const (
	tagCheckpoint = "ck"
	tagAck        = "ack"
	tagBatchAck   = "bAck"
)

// checkpointLeadMs is how much earlier a checkpoint reaches the revive topic than its acks.
const checkpointLeadMs = 1000

// Checkpoint records the messages that one pop delivered from one queue.
type Checkpoint struct {
	Acked      int32  `json:"bm"` // bit i is set if the i-th message is acknowledged
	BrokerName string `json:"bn"`
	Group      string `json:"c"`
	// message offsets relative to StartOffset; absent in old records, whose offsets are consecutive
	Diffs        []int32 `json:"d"`
	InvisibleMs  int64   `json:"it"`
	LogEnd       int64   `json:"le,omitempty"` // the popped messages lie below this commit log offset; 0 in Java's records
	Count        int32   `json:"n"`
	PopTimeMs    int64   `json:"pt"`
	QueueID      int32   `json:"q"`
	DueMs        int64   `json:"reviveTime"`
	ReviveOffset int64   `json:"ro"`
	Attempts     string  `json:"rp,omitempty"` // the number of failed redeliveries
	StartOffset  int64   `json:"so"`
	Suspended    bool    `json:"sp"` // the next delivery does not count as a retry
	Topic        string  `json:"t"`
}

// Ack acknowledges messages of a checkpoint.
type Ack struct {
	Offset      int64   `json:"ao" also:"ackOffset"` // queue offset of the message; -1 in a batch ack, which uses Offsets
	Offsets     []int64 `json:"aol,omitempty" also:"ackOffsetList"`
	BrokerName  string  `json:"bn" also:"brokerName"`
	Group       string  `json:"c" also:"consumerGroup"`
	PopTimeMs   int64   `json:"pt" also:"popTime"`
	QueueID     int32   `json:"q" also:"queueId"`
	StartOffset int64   `json:"so" also:"startOffset"`
	Topic       string  `json:"t" also:"topic"`
}

// ID matches a checkpoint with its acks.
type ID struct {
	Topic, Group, BrokerName string
	QueueID                  int32
	StartOffset, PopTimeMs   int64
}

func (c *Checkpoint) id() ID {
	return ID{c.Topic, c.Group, c.BrokerName, c.QueueID, c.StartOffset, c.PopTimeMs}
}

func (a *Ack) id() ID {
	return ID{a.Topic, a.Group, a.BrokerName, a.QueueID, a.StartOffset, a.PopTimeMs}
}

// offsets returns the queue offsets of a single or batch ack.
func (a *Ack) offsets() []int64 {
	if a.Offsets == nil {
		return []int64{a.Offset}
	}
	return a.Offsets
}

// Elsewhere reports whether the checkpoint's messages are stored on another Broker. A Java acting master forwards its
// checkpoints to other masters; rocketd's checkpoints always refer to the commit log that contains them.
func (c *Checkpoint) Elsewhere(brokerName string) bool {
	return c.LogEnd == 0 && c.BrokerName != "" && c.BrokerName != brokerName
}

// offset returns the queue offset of the i-th message.
func (c *Checkpoint) offset(i int) int64 {
	if len(c.Diffs) == 0 {
		return c.StartOffset + int64(i)
	}
	return c.StartOffset + int64(c.Diffs[i])
}

// count returns the number of messages, clamped in case the record is corrupt.
func (c *Checkpoint) count() int {
	if len(c.Diffs) == 0 {
		return int(min(max(c.Count, 0), 32))
	}
	return int(min(max(c.Count, 0), 32, int32(len(c.Diffs))))
}

// ack marks a message as acknowledged.
func (c *Checkpoint) ack(offset int64) {
	i := int(offset - c.StartOffset)
	if len(c.Diffs) > 0 {
		i = slices.Index(c.Diffs, int32(offset-c.StartOffset))
	}
	if i >= 0 && i < c.count() {
		c.Acked |= 1 << i
	}
}

func (c *Checkpoint) ackAll(offsets []int64) {
	for _, offset := range offsets {
		c.ack(offset)
	}
}

// done reports whether all messages are acknowledged.
func (c *Checkpoint) done() bool { return c.Acked == int32(uint32(uint64(1)<<c.count()-1)) }

// record builds the timer message that delivers a record to its revive queue at dueMs.
func record(tag, uniqKey string, body any, dueMs int64) (*message.Message, error) {
	text, err := fastjson.Marshal(body)
	if err != nil {
		return nil, err
	}
	props := message.AppendProperty(make([]byte, 0, len(uniqKey)+64), message.PropTags, tag)
	props = message.AppendProperty(props, message.PropUniqKey, uniqKey)
	props = message.AppendProperty(props, message.PropTimerDeliverMs, strconv.FormatInt(dueMs, 10))
	return &message.Message{Body: text, Properties: string(props)}, nil
}

// Message encodes the checkpoint as a message without topic, queue, timestamps and hosts.
func (c *Checkpoint) Message() (*message.Message, error) {
	c.DueMs = c.PopTimeMs + c.InvisibleMs
	key := uniqKey(c.Topic, c.QueueID, c.StartOffset, c.Group, c.PopTimeMs, c.BrokerName, tagCheckpoint)
	return record(tagCheckpoint, key, c, c.DueMs-checkpointLeadMs)
}

// Message encodes the ack as a message without topic, queue, timestamps and hosts. invisibleMs is that of the pop.
func (a *Ack) Message(invisibleMs int64) (*message.Message, error) {
	tag := tagAck
	if a.Offsets != nil {
		tag, a.Offset = tagBatchAck, -1
	}
	return record(tag, uniqKey(a.Topic, a.QueueID, a.Offset, a.Group, a.PopTimeMs, a.BrokerName, tagAck), a, a.PopTimeMs+invisibleMs)
}

func uniqKey(topic string, queueID int32, offset int64, group string, popTimeMs int64, brokerName, tag string) string {
	key := make([]byte, 0, 128)
	key = append(append(key, topic...), '@')
	key = append(strconv.AppendInt(key, int64(queueID), 10), '@')
	key = append(strconv.AppendInt(key, offset, 10), '@')
	key = append(append(key, group...), '@')
	key = append(strconv.AppendInt(key, popTimeMs, 10), '@')
	key = append(append(key, brokerName...), '@')
	return string(append(key, tag...))
}

// read decodes the checkpoint or ack in a message. Both are nil for any other message.
func read(m *message.Message, brokerName string) (c *Checkpoint, a *Ack, err error) {
	switch tag := m.Tags(); tag {
	case tagCheckpoint:
		c = new(Checkpoint)
		err = fastjson.Unmarshal(m.Body, c)
	case tagAck, tagBatchAck:
		a = &Ack{}
		if err = fastjson.Unmarshal(m.Body, a); a.BrokerName == "" {
			a.BrokerName = brokerName
		}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("decoding a record of the revive topic: %w", err)
	}
	return c, a, nil
}
