// SPDX-License-Identifier: Apache-2.0

// unreadable.go: the errors for messages that a Broker has left out of a response, because their records are damaged.

package adminclient

import (
	"errors"
	"fmt"

	"rocketd/protocol"
)

// ErrUnreadable is wrapped by each error about a damaged record.
var ErrUnreadable = errors.New("unreadable")

func errSkipped(mq protocol.MessageQueue, from, count int64) error {
	queue := fmt.Sprintf("queue %d of %s at %s", mq.QueueID, mq.Topic, mq.BrokerName)
	if count == 1 {
		return fmt.Errorf("the message at offset %d in %s is %w: its record is damaged", from, queue, ErrUnreadable)
	}
	return fmt.Errorf("the messages at offsets %d to %d in %s are %w: their records are damaged", from, from+count-1, queue, ErrUnreadable)
}

// damageIn returns an error if the response to a lookup names a damaged record.
func damageIn(resp *protocol.Command) error {
	if damage, ok := resp.Field("rocketdDamaged"); ok {
		return fmt.Errorf("a message is %w: %s", ErrUnreadable, damage)
	}
	return nil
}
