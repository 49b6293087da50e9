// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASlaveOfAnEarlierReleaseIsEvictableOnlyAfterItsUpgrade(t *testing.T) {
	master := &electedMaster{node: &node{versions: newVersionTracker()}}
	master.versions.record(three.Broker, slaveReport{predatesEviction: true})
	require.Equal(t, setOf(two), master.evictable(setOf(two, three)), "a Java slave sends no report")
	master.versions.record(three.Broker, slaveReport{})
	require.Equal(t, setOf(two, three), master.evictable(setOf(two, three)))
}
