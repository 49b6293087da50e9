// SPDX-License-Identifier: Apache-2.0

// state.go: per-queue route state, stored on the Broker as consumer offsets of system groups, so that it is restored
// and deleted together with the queue. No value may exceed the queue's end offset, because a Broker lowers such offsets
// after a crash.

package replicator

import (
	"context"
	"fmt"
	"hash/fnv"

	"rocketd/internal/model/routestate"
	"rocketd/protocol/message"
)

// The kinds of state offsets. Cluster names are lower case, so these groups never collide with a route's own group.
const (
	stateSet    = "SET"    // per consumer group, in the target: the offset that a route set last
	stateNext   = "NEXT"   // per consumer group, in the target: the offset that a route is about to set
	stateActive = "ACTIVE" // per consumer group, in the target: flag that the group consumes there
	stateBoth   = "BOTH"   // per consumer group, in the source: flag that the group has consumed in both regions at once
	statePops   = "POPS"   // per consumer group, in the source's timer topic: offset of its oldest open POP checkpoint
	stateBegin  = "BEGIN"  // per route, in the source: the offset at which copying started
	stateLast   = "LAST"   // per route, in the source: the offset after the last message copied to the current target queue
)

// stateGroup returns the system group that stores one kind of state for a group or route. The owner's name is hashed,
// because it may already have the maximum length.
func stateGroup(kind, owner string) string {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(owner)) // a hash never returns an error
	return fmt.Sprintf("%s%s%s_%016X", message.SystemGroupPrefix, routestate.GroupPrefix, kind, hash.Sum64())
}

// readState reads a state offset. It returns noOffset for the 0 that 4.x Brokers return for a missing offset.
func (q *queueConn) readState(ctx context.Context, group string) (int64, error) {
	offset, err := q.offsetOf(ctx, group)
	if err == nil && offset == 0 && !q.reportsMissingOffsets(ctx) {
		return noOffset, nil
	}
	return offset, err
}
