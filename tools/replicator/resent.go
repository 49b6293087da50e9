// SPDX-License-Identifier: Apache-2.0

// resent.go: detects an old copy that an admin tool has resent with its ROUTE_FROM marker. If it were mistaken for the
// newest copy, all later messages would be copied or consumed twice. Tools keep the properties but set a new born
// timestamp, so each copy records its own born timestamp in a property.

package replicator

import (
	"strconv"

	"rocketd/protocol/message"
)

// propCopyBorn is the property in which a copy records its born timestamp. Broker deduplication ignores it, so a copy
// that is sent again in another batch is still recognized.
const propCopyBorn = message.PropBornTimestamp

// resent reports whether a message with a ROUTE_FROM marker was resent by an admin tool.
func (r *record) resent() bool {
	recorded, ok := message.Property(r.props, propCopyBorn)
	return ok && recorded != strconv.FormatInt(r.bornMs, 10)
}
