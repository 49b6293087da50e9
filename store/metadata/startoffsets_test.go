// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// The number of start offsets is limited, and commits free up room.
func TestStartOffsetsAreBounded(t *testing.T) {
	o := NewOffsets(file(vfs.NewMem(), "consumerOffset.json"))
	begins := func(group string, queueID int32) bool {
		_, ok := o.Beginning(group, "T", queueID)
		return ok
	}
	o.Commit("G", "T", 0, 7)
	o.Begin("G", "T", 0, 3)
	require.False(t, begins("G", 0), "there is an offset")

	const queues = 1024
	for i := range maxStartOffsets/queues + 1 {
		for queueID := range int32(queues) {
			o.Begin(fmt.Sprint("G", i), "T", queueID, 5)
		}
	}
	last := fmt.Sprint("G", maxStartOffsets/queues)
	require.False(t, begins(last, 0), "there is no room")
	o.Commit("G0", "T", 0, 5)
	o.Begin(last, "T", 0, 5)
	o.Begin(last, "T", 1, 5)
	require.True(t, begins(last, 0), "another group has committed")
	require.False(t, begins(last, 1))
	o.DeleteGroup("G1")
	o.Begin(last, "T", 1, 5)
	require.True(t, begins(last, 1))
	o.DeleteTopic("T")
	require.Zero(t, o.startCount.Load())
}
