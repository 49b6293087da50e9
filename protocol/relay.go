// SPDX-License-Identifier: Apache-2.0

// Admin requests that a Broker relays to its clients: INVOKE_BROKER_TO_RESET_OFFSET(222) and
// RESET_CONSUMER_CLIENT_OFFSET(220), INVOKE_BROKER_TO_GET_CONSUMER_STATUS(223) and
// GET_CONSUMER_STATUS_FROM_CLIENT(221), GET_CONSUMER_RUNNING_INFO(307), CONSUME_MESSAGE_DIRECTLY(309),
// PUSH_REPLY_MESSAGE_TO_CLIENT(326). Java: the header and body classes of those requests.

package protocol

// ResetOffsetHeader resets a consumer group's offsets for a topic; QueueID -1 means all queues. Without an offset the
// timestamp applies, and a negative timestamp means the end of the queue.
type ResetOffsetHeader struct {
	Topic       string `rmq:"topic,required" names:"topic"`
	Group       string `rmq:"group" names:"group"`
	QueueID     *int32 `rmq:"queueId"` // the queue to reset; all queues if absent
	TimestampMs int64  `rmq:"timestamp"`
	Offset      *int64 `rmq:"offset"` // the new offset; if absent or -1, the timestamp is used
	IsForce     bool   `rmq:"isForce"`
	RPC
}

// MovesOnlyBack reports whether this is a reset by time without force. Java never sets isForce when it resets a single queue.
func (h *ResetOffsetHeader) MovesOnlyBack() bool {
	return !h.IsForce && h.TimestampMs >= 0 && (h.QueueID == nil || *h.QueueID < 0)
}

// ResetOffset is the response body of a reset, and the request body of RESET_CONSUMER_CLIENT_OFFSET.
type ResetOffset struct {
	OffsetTable map[MessageQueue]int64 `json:"offsetTable"`
}

// ResetOffsetForC is ResetOffset for C++ clients.
type ResetOffsetForC struct {
	OffsetTable []QueueOffsetForC `json:"offsetTable"`
}

type QueueOffsetForC struct {
	BrokerName string `json:"brokerName"`
	Offset     int64  `json:"offset"`
	QueueID    int32  `json:"queueId"`
	Topic      string `json:"topic"`
}

// ResetClientOffsetHeader notifies a consumer of its new offsets, which are in the body.
type ResetClientOffsetHeader struct {
	Topic       string `rmq:"topic"`
	Group       string `rmq:"group"`
	QueueID     int32  `rmq:"queueId"`
	TimestampMs int64  `rmq:"timestamp"`
	IsForce     bool   `rmq:"isForce"`
}

// ConsumerStatusHeader queries the offsets that the consumers of a group hold in memory.
type ConsumerStatusHeader struct {
	Topic      string `rmq:"topic" names:"topic"`
	Group      string `rmq:"group" names:"group"`
	ClientAddr string `rmq:"clientAddr,omitempty"` // id of the client to query; empty for all of the group's consumers
	RPC
}

// ClientStatusHeader queries one consumer for its offsets.
type ClientStatusHeader struct {
	Topic string `rmq:"topic"`
	Group string `rmq:"group"`
}

// ClientStatus is a consumer's response to ClientStatusHeader.
type ClientStatus struct {
	MessageQueueTable map[MessageQueue]int64 `json:"messageQueueTable"`
}

// ConsumerStatus is the Broker's response to ConsumerStatusHeader: the consumers' offsets by client id.
type ConsumerStatus struct {
	ConsumerTable     map[string]map[MessageQueue]int64 `json:"consumerTable"`
	MessageQueueTable map[MessageQueue]int64            `json:"messageQueueTable"`
}

type ConsumerRunningInfoHeader struct {
	ConsumerGroup string `rmq:"consumerGroup" names:"group"`
	ClientID      string `rmq:"clientId"`
	JstackEnable  bool   `rmq:"jstackEnable"`
	RPC
}

type ConsumeDirectlyHeader struct {
	ConsumerGroup string `rmq:"consumerGroup" names:"group"`
	ClientID      string `rmq:"clientId"`
	MsgID         string `rmq:"msgId"`
	BrokerName    string `rmq:"brokerName"`
	Topic         string `rmq:"topic" names:"topic"`
	RPC
}

// PushReplyHeader carries a reply to the producer that waits for it, with the reply's body.
type PushReplyHeader struct {
	ProducerGroup         string `rmq:"producerGroup"`
	Topic                 string `rmq:"topic"`
	DefaultTopic          string `rmq:"defaultTopic"`
	DefaultTopicQueueNums int32  `rmq:"defaultTopicQueueNums"`
	QueueID               int32  `rmq:"queueId"`
	SysFlag               int32  `rmq:"sysFlag"`
	BornTimestampMs       int64  `rmq:"bornTimestamp"`
	Flag                  int32  `rmq:"flag"`
	Properties            string `rmq:"properties"`
	ReconsumeTimes        int32  `rmq:"reconsumeTimes"`
	UnitMode              bool   `rmq:"unitMode"`
	BornHost              string `rmq:"bornHost"`
	StoreHost             string `rmq:"storeHost"`
	StoreTimestampMs      int64  `rmq:"storeTimestamp"`
}
