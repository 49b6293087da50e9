// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestAResetIsPendingUntilItIsTaken(t *testing.T) {
	offsets := newOffsets(t, vfs.NewMem())
	offsets.Commit("g", "T", 0, 50)
	offsets.AssignReset("g", "T", 0, 10)
	got, ok := offsets.Query("g", "T", 0)
	require.True(t, ok)
	require.EqualValues(t, 10, got)
	require.True(t, offsets.Outdated("g", "T", 0, 5))
	got, ok = offsets.TakeReset("g", "T", 0, 50)
	require.True(t, ok)
	require.EqualValues(t, 10, got)
	_, ok = offsets.TakeReset("g", "T", 0, 50)
	require.False(t, ok)
	require.False(t, offsets.Outdated("g", "T", 0, 5))
}

// A pending reset survives a Broker restart, because consumers keep running.
func TestAResetIsPersisted(t *testing.T) {
	disk := vfs.NewMem()
	offsets := newOffsets(t, disk)
	offsets.Commit("g", "T", 0, 50)
	offsets.AssignReset("g", "T", 0, 10)
	offsets.Redirect("g@client", "T", 0, 20)
	require.NoError(t, offsets.Save())

	offsets = newOffsets(t, disk)
	require.True(t, offsets.RedirectsClients())
	require.True(t, offsets.Outdated("g", "T", 0, 50))
	offsets.Lower(func(string, int32) int64 { return 15 })
	for reader, want := range map[string]int64{"g": 10, "g@client": 15} {
		to, ok := offsets.TakeReset(reader, "T", 0, 50)
		require.True(t, ok)
		require.Equal(t, want, to)
	}
	require.NoError(t, offsets.Save())
	require.NotContains(t, mustRead(t, disk, "consumerOffset.json"), resetsMember)
}

// After a failover, the new master delivers the resets that were pending on the old one.
func TestASlaveKeepsTheResetsOfItsMaster(t *testing.T) {
	disk := vfs.NewMem()
	offsets := newOffsets(t, disk)
	offsets.AssignReset("earlier", "T", 0, 10)
	offsets.BeginFollowing()
	master, err := ReadCommitted([]byte(`{"offsetTable":{"T@g":{0:10}},"resets":{"T@g":{0:10}}}`))
	require.NoError(t, err)
	offsets.Follow(master)
	_, ok := offsets.TakeReset("g", "T", 0, 50)
	require.False(t, ok, "only the master delivers resets")
	require.NoError(t, offsets.Save())

	offsets = newOffsets(t, disk)
	require.True(t, offsets.EndFollowing())
	to, ok := offsets.TakeReset("g", "T", 0, 50)
	require.True(t, ok)
	require.EqualValues(t, 10, to)
	_, ok = offsets.TakeReset("earlier", "T", 0, 50)
	require.False(t, ok, "resets from an earlier time as master are dropped")
}

func TestABackwardResetIsSavedAndReplicated(t *testing.T) {
	disk := vfs.NewMem()
	master := newOffsets(t, disk)
	master.Commit("g", "T", 0, 10)
	master.CommitPull("g", "T", 0, 30)
	master.ResetBack("g", "T", 0, 20)
	master.ResetBack("g", "T", 0, 25)
	require.Equal(t, map[int32]int64{0: 10}, master.QueryAll("g", "T"), "it never raises an offset")
	require.NoError(t, master.Save())
	snapshot, err := ReadCommitted([]byte(mustRead(t, disk, "consumerOffset.json")))
	require.NoError(t, err)

	slave := newOffsets(t, vfs.NewMem())
	slave.BeginFollowing()
	slave.Introduce(snapshot)
	slave.Follow(snapshot)
	require.False(t, slave.Outdated("g", "T", 0, 21), "only the master delivers resets")
	slave.EndFollowing()
	for _, offsets := range []*Offsets{newOffsets(t, disk), slave} {
		require.True(t, offsets.Outdated("g", "T", 0, 21))
		require.False(t, offsets.Outdated("g", "T", 0, 20))
		offsets.FinishBackward("g", "T", 0, 20)
		require.False(t, offsets.Outdated("g", "T", 0, 21))
	}
}
