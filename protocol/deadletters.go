// SPDX-License-Identifier: Apache-2.0

// deadletters.go: GET_DEAD_LETTERS(9485), REDRIVE_DEAD_LETTERS(9486) and DISCARD_DEAD_LETTERS(9487), which only rocketd has.
// internal/model/deadletter has their bodies.

package protocol

// DeadLettersHeader names the consumer group whose dead-letter queue a request reads or changes.
type DeadLettersHeader struct {
	Group      string `rmq:"group,required" names:"group"`
	BrokerName string `rmq:"bname"`
}
