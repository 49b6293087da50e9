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
	offsets.SendBack(func(string, int32) int64 { return 15 })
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

func TestConsumersBeyondTheEndAreRewound(t *testing.T) {
	for _, c := range []struct {
		pulls, tool int64 // tool: the offset that an admin tool has set in the meantime
		to          int64
		moved       bool
	}{
		{pulls: 30, to: 10, moved: true},
		{pulls: 20, to: 10},
		{pulls: 10, to: 10},
		{pulls: 30, tool: 25, to: 25, moved: true},
		{pulls: 25, tool: 25, to: 25},
	} {
		offsets := newOffsets(t, vfs.NewMem())
		offsets.Commit("g", "T", 0, 10)
		offsets.SendBack(func(string, int32) int64 { return 20 })
		require.True(t, offsets.Outdated("g", "T", 0, 21))
		require.False(t, offsets.Outdated("g", "T", 0, 20), "an offset at the end is valid")
		if c.tool > 0 {
			offsets.Commit("g", "T", 0, c.tool)
		}
		to, moved := offsets.TakeReset("g", "T", 0, c.pulls)
		require.Equal(t, []any{c.to, c.moved}, []any{to, moved}, "%+v", c)
		require.False(t, offsets.Outdated("g", "T", 0, 21), "the rewind was delivered")
	}
}
