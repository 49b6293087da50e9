// SPDX-License-Identifier: Apache-2.0

// broadcast.go: POP_BROADCAST(9480), which only rocketd has.

package protocol

// BroadcastReviveQueue is the revive queue id in the receipt of a broadcast message. The receipt's StartOffset identifies the client.
const BroadcastReviveQueue int32 = 998

const (
	// ExtBroadcastAge is the field of a successful response to POP_BROADCAST that says how many milliseconds ago the client started.
	ExtBroadcastAge = "rocketdAge"
	// ExtBroadcasts marks the rejection of POP_MESSAGE for a group that broadcasts.
	ExtBroadcasts = "rocketdBroadcasts"
)

// PopBroadcastHeader requests a topic's next messages for one client of a broadcasting group. The response is that of a pop.
type PopBroadcastHeader struct {
	ConsumerGroup  string `rmq:"consumerGroup,required" names:"group"`
	Topic          string `rmq:"topic,required" names:"topic"`
	ClientID       string `rmq:"clientId,required"`
	MaxMsgNums     int32  `rmq:"maxMsgNums"` // 0 requests only ExtBroadcastAge
	InvisibleMs    int64  `rmq:"invisibleTime"`
	PollMs         int64  `rmq:"pollTime"`
	ExpressionType string `rmq:"expType,omitempty"`
	Expression     string `rmq:"exp,omitempty"`
	AttemptID      string `rmq:"attemptId,omitempty"`
	Push           bool   `rmq:"push,omitempty"` // the client is a push consumer
	// AgeMs adds a client that the Broker does not know, with the messages of that many milliseconds. Without it, the response to
	// such a client is CONSUMER_NOT_ONLINE.
	AgeMs *int64 `rmq:"age"`
	RPC
}
