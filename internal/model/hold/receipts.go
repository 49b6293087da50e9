// SPDX-License-Identifier: Apache-2.0

// receipts.go: the revive queue ids that mark the receipts of ordered pops.

package hold

import "rocketd/protocol"

// KeyReviveQueue is the revive queue id in the receipts of an ordered pop that has locked keys. It differs from
// protocol.OrderedReviveQueue because a promoted Java slave does not know the pop, and would commit the offset after each
// acknowledged message. With this id it only stores the ack in a queue that nothing reads.
const KeyReviveQueue int32 = 997

// IsOrdered reports whether a receipt with this revive queue id belongs to an ordered pop.
func IsOrdered(reviveQueue int32) bool {
	return reviveQueue == protocol.OrderedReviveQueue || reviveQueue == KeyReviveQueue
}
