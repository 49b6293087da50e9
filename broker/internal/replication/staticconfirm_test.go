// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/store"
)

func TestSlavesThatNeverReachTheEndAreAwaitedIfTheirLagIsShort(t *testing.T) {
	var lag slaveLagTracker
	end, acked := int64(0), int64(0)
	inSyncWithLag := func(checks int64) bool {
		for range 200 {
			end++
			acked = max(acked, end-checks)
			lag.check(acked, end, 3*time.Second)
			lag.observe(acked, end)
		}
		return lag.inSync
	}
	require.Equal(t, []bool{true, false, true}, []bool{inSyncWithLag(5), inSyncWithLag(50), inSyncWithLag(5)})
}

func TestHeldArrivalsAreBoundedAndWakeEveryQueue(t *testing.T) {
	var held heldArrivals
	const last = 2 * maxHeldArrivals
	for end := int64(1); end <= last; end++ {
		held.add(store.Arrival{QueueID: int32(end % 2), EndOffset: end})
	}
	require.Len(t, held.release(last-2), maxHeldArrivals)
	require.ElementsMatch(t, []store.Arrival{{QueueID: 1, EndOffset: last - 1}, {EndOffset: last}}, held.release(last))
	require.Empty(t, held.release(last))
}
