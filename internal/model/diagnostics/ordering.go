// SPDX-License-Identifier: Apache-2.0

// ordering.go: what a Broker reports about the order of messages across changes of a topic's queues.

package diagnostics

import "rocketd/protocol"

// FenceWait is an ordered group that may not read the messages after a change, because it has not finished those before it.
type FenceWait struct {
	Group    string         `json:"group"`
	Topic    string         `json:"topic"`
	Queues   []int32        `json:"queues"` // where it waits on the reporting Broker
	Blockers []FenceBlocker `json:"blockers"`
	ForMs    int64          `json:"forMs"`
}

// FenceBlocker is a Broker that has such messages, or does not respond.
type FenceBlocker struct {
	Broker    string `json:"brokerName"`
	Remaining int64  `json:"remaining,omitempty"`
	Error     string `json:"error,omitempty"`

	Oldest *FenceMessage `json:"oldest,omitempty"` // of the remaining messages
}

// FenceMessage identifies a message before a fence.
type FenceMessage struct {
	QueueID      int32  `json:"queueId"`
	Offset       int64  `json:"offset"`
	ID           string `json:"id,omitempty"`
	MessageGroup string `json:"messageGroup,omitempty"`
}

// PlacementDenial is a topic whose message groups have no placement, because a Broker rejects the reporting one's requests.
type PlacementDenial struct {
	Topic  string `json:"topic"`
	Broker string `json:"brokerName"`
}

// Reordering is a change of a topic's queues that may have reordered the messages of remoting producers.
type Reordering struct {
	protocol.OrderRisk
	AgoMs int64 `json:"agoMs"`
}
