// SPDX-License-Identifier: Apache-2.0

package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func remoteOffsets(t *testing.T, text string) *Committed {
	c, err := ReadCommitted([]byte(`{"offsetTable":` + text + `}`))
	require.NoError(t, err)
	return c
}

// Offsets committed on a slave survive replication and restarts until the master has them.
func TestOffsetsCommittedOnASlaveAreKept(t *testing.T) {
	fsys := vfs.NewMem()
	load := func() *Offsets {
		o := NewOffsets(file(fsys, "consumerOffset.json"))
		require.NoError(t, o.Load())
		o.BeginFollowing()
		return o
	}
	at := func(o *Offsets, topic string) int64 {
		offset, ok := o.Query("g", topic, 0)
		if !ok {
			return -1
		}
		return offset
	}
	o := load()
	o.Follow(remoteOffsets(t, `{"T@g":{0:10},"U@g":{0:20},"Gone@g":{0:1}}`))
	o.Commit("g", "T", 0, 50)
	o.Commit("g", "New", 0, 5)
	require.NoError(t, o.Save())

	o = load()
	master := remoteOffsets(t, `{"T@g":{0:10},"U@g":{0:3}}`)
	ahead := o.Ahead(master)
	require.ElementsMatch(t, []Offset{{"T", "g", 0, 50}, {"New", "g", 0, 5}}, ahead)
	o.Follow(master)
	require.Equal(t, []int64{50, 3, 5, -1}, []int64{at(o, "T"), at(o, "U"), at(o, "New"), at(o, "Gone")}, "the master has reset U and deleted Gone")

	for _, a := range ahead {
		o.Forwarded(a)
		master.Add(a)
	}
	require.Empty(t, o.Ahead(master))
	o.Follow(master) // a snapshot fetched before the offsets were sent to the master
	require.Equal(t, []int64{50, 5}, []int64{at(o, "T"), at(o, "New")}, "it does not go back")
	o.Follow(remoteOffsets(t, `{"T@g":{0:0},"New@g":{0:5}}`))
	require.Equal(t, int64(0), at(o, "T"), "a reset on the master takes effect")

	o.Commit("g", "T", 0, 7)
	require.NoError(t, o.Save())
	o = load()
	require.True(t, o.EndFollowing())
	require.Equal(t, int64(7), at(o, "T"))
	require.NoError(t, o.Save())
	require.NotContains(t, mustRead(t, fsys, "consumerOffset.json"), localMember, "a master has no unreplicated local commits")
	require.False(t, o.EndFollowing())
}

func TestAFormerMasterDeletesTheOffsetsThatItsSuccessorLacks(t *testing.T) {
	o := newOffsets(t, vfs.NewMem())
	o.Commit("deleted", "T", 0, 30)
	o.Commit("g", "T", 1, 30)
	o.BeginFollowing()
	o.Follow(remoteOffsets(t, `{"T@g":{0:2}}`))
	require.Equal(t, []string{"g"}, o.GroupsOf("T"))
	require.Equal(t, map[int32]int64{0: 2}, o.QueryAll("g", "T"))
}

// A snapshot waits for the commit log, so it can be applied after a newer one has introduced a group.
func TestAnOlderSnapshotKeepsIntroducedOffsets(t *testing.T) {
	o := NewOffsets(file(vfs.NewMem(), "consumerOffset.json"))
	require.NoError(t, o.Load())
	o.BeginFollowing()
	older := remoteOffsets(t, `{}`)
	o.Introduce(older)
	o.Introduce(remoteOffsets(t, `{"T@g":{0:2}}`))
	o.Follow(older)
	offset, _ := o.Query("g", "T", 0)
	require.EqualValues(t, 2, offset)

	o.Follow(remoteOffsets(t, `{}`))
	_, kept := o.Query("g", "T", 0)
	require.False(t, kept, "the master has deleted the group")
}

func TestASlaveRecoversItsMastersFirstPops(t *testing.T) {
	o := NewOffsets(file(vfs.NewMem(), "consumerOffset.json"))
	o.BeginFollowing()
	older, newer := remoteOffsets(t, `{}`), remoteOffsets(t, `{"T@g":{0:2}}`)
	newer.popsBefore = 500
	o.Introduce(newer)
	require.EqualValues(t, 500, o.PopsBefore(), "a new slave cannot know whether a reset has followed the old pops")
	o.Follow(older)
	require.EqualValues(t, 1, o.PopsBefore())

	o.Follow(older)
	o.Introduce(newer)
	require.EqualValues(t, 1, o.PopsBefore())
}
