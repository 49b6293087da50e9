// SPDX-License-Identifier: Apache-2.0

// Names of earlier releases that forward to their replacements.

package txn

import (
	"time"

	"rocketd/protocol/message"
)

// Figures holds the transaction statistics of one topic.
//
// Deprecated: Use TopicStats.
type Figures = TopicStats

// TooLate reports whether a producer's own commit or rollback arrives after the message's immunity time.
//
// Deprecated: The Broker accepts such a decision.
func TooLate(half *message.Message, now time.Time, timeout time.Duration) bool {
	span, own := immunity(half, timeout)
	return own && now.Sub(time.UnixMilli(half.BornTimestampMs)) > span
}
