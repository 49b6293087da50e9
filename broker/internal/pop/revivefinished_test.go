// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALongRunningMasterRecognizesACheckpointThatItsSlaveReturns(t *testing.T) {
	const nowMs = 2 * rememberFinishedMs
	c := &Checkpoint{Topic: "T", Group: "G", PopTimeMs: nowMs - 30_000, InvisibleMs: 30_000, Count: 1}
	finished := newFinishedSet(0, true)
	finished.expire(nowMs)
	finished.add(c)
	finished.expire(nowMs + slaveClockLeadMs + 1)
	require.True(t, finished.has(c))
	finished.expire(nowMs + 3*slaveClockLeadMs)
	require.False(t, finished.has(c))
}
