// SPDX-License-Identifier: Apache-2.0

// sendtypes.go: the effects of a message's type: a priority selects the queue. lightqueues.go handles lite topics.
// Java: SendMessageProcessor.sendMessage, TopicMessageType.

package broker

import (
	"strconv"

	"rocketd/broker/internal/stats"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	liteQueuePrefix = "%LMQ%$"
)

// kind returns the message type for metrics. Priority and lite topic messages count as normal.
func (p *sendProps) kind() stats.Kind {
	switch {
	case !p.specialType:
		return stats.Normal
	case p.tran:
		return stats.Transaction
	case p.sharded:
		return stats.FIFO
	}
	return stats.Delay
}

// applyType sets the queue and the properties that the message's type requires.
func (p *sendProps) applyType(m *message.Message, topic *protocol.TopicConfig) {
	if p.priority == "" {
		return
	}
	priority, err := strconv.ParseInt(p.priority, 10, 32)
	switch {
	case err != nil || priority < 0: // not a valid priority: keep it as an ordinary property
	case p.specialType:
		m.RemoveProperty(message.PropPriority)
	default:
		m.QueueID = max(min(int32(priority), topic.WriteQueueNums-1), 0)
	}
}
