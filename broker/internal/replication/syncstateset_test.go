// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"rocketd/internal/raft/election"
	"rocketd/store"
)

var one, two, three = election.Replica{Broker: 1, Log: 11}, election.Replica{Broker: 2, Log: 22}, election.Replica{Broker: 3, Log: 33}

// replicas is the progress of each replica. One that is missing is not connected.
type replicas map[election.Replica]replicaProgress

func (all replicas) progress(r election.Replica) replicaProgress {
	if p, ok := all[r]; ok {
		return p
	}
	return replicaProgress{offset: -1}
}

func (all replicas) offset(r election.Replica) int64 { return all.progress(r).offset }

func setOf(members ...election.Replica) []election.Replica { return members }

func TestTheConfirmOffsetIsTheLowestOffsetAndNeverDecreases(t *testing.T) {
	s := newSyncStateSet(one, setOf(one, two))
	require.True(t, s.hold(store.Arrival{EndOffset: 50}))
	require.True(t, s.hold(store.Arrival{EndOffset: 100}))

	grown, _ := s.advance(replicas{one: {offset: 100}}.offset, 1)
	require.False(t, grown, "a member has not connected yet")

	grown, confirmed := s.advance(replicas{one: {offset: 100}, two: {offset: 70}, three: {offset: 0}}.offset, 1)
	require.True(t, grown)
	require.EqualValues(t, 70, s.confirmOffset, "a replica outside the set does not hold it back")
	require.Equal(t, []store.Arrival{{EndOffset: 50}}, confirmed)
	require.False(t, s.hold(store.Arrival{EndOffset: 70}), "confirmed before its arrival was reported")

	grown, _ = s.advance(replicas{one: {offset: 100}}.offset, 1)
	require.False(t, grown)
	require.Equal(t, []int64{70, 70}, []int64{s.confirmOffset, s.ackOffset}, "a disconnect lowers nothing")

	_, confirmed = s.advance(replicas{one: {offset: 100}, two: {offset: 120}}.offset, 1)
	require.EqualValues(t, 100, s.confirmOffset, "the master's own fsync is required")
	require.Equal(t, []store.Arrival{{EndOffset: 100}}, confirmed)
}

func TestSendsAreAcknowledgedOnlyWithInSyncReplicasMembers(t *testing.T) {
	all := replicas{one: {offset: 100}, two: {offset: 100}}
	s := newSyncStateSet(one, setOf(one))
	s.advance(all.offset, 2)
	require.Equal(t, []int64{100, 0}, []int64{s.confirmOffset, s.ackOffset})

	require.True(t, s.propose(setOf(one), setOf(one, two), all.progress))
	s.advance(all.offset, 2)
	require.Zero(t, s.ackOffset, "the second member is not committed yet")

	s.commit(setOf(one, two))
	s.advance(all.offset, 2)
	require.EqualValues(t, 100, s.ackOffset)
}

func TestBothSetsAreRequiredUntilAChangeIsCommitted(t *testing.T) {
	s := newSyncStateSet(one, setOf(one, two))
	require.True(t, s.propose(setOf(one, two), setOf(one, three), replicas{three: {offset: 10}}.progress))
	s.advance(replicas{one: {offset: 100}, two: {offset: 50}, three: {offset: 10}}.offset, 1)
	require.EqualValues(t, 10, s.confirmOffset, "the joining replica")

	all := replicas{one: {offset: 100}, two: {offset: 50}, three: {offset: 100}}
	s.advance(all.offset, 1)
	require.EqualValues(t, 50, s.confirmOffset, "the leaving replica")

	s.commit(setOf(one, three))
	s.advance(all.offset, 1)
	require.EqualValues(t, 100, s.confirmOffset)
}

func TestAReplicaJoinsOnlyWithEverythingConfirmed(t *testing.T) {
	for joiner, joins := range map[replicaProgress]bool{
		{offset: 100}: true, {offset: 99}: false, {offset: -1}: false, {offset: 100, metadataBehind: true}: false,
	} {
		all := replicas{one: {offset: 100}, two: joiner}
		s := newSyncStateSet(one, setOf(one))
		s.advance(all.offset, 1)
		next, _ := s.check(setOf(one), setOf(two), 100, all.progress)
		require.Equal(t, joins, slices.Contains(next, two), "%+v", joiner)
		require.Equal(t, joins, s.propose(setOf(one), setOf(one, two), all.progress), "%+v", joiner)
	}
}

func TestALaggingSlaveLeavesAfterMaxLaggingChecksAndTheMasterStays(t *testing.T) {
	members := setOf(one, two, three)
	s := newSyncStateSet(one, members)
	all := replicas{one: {offset: 10}, two: {offset: 10}, three: {offset: 10}}
	for range maxLaggingChecks - 1 {
		next, lagging := s.check(members, nil, 100, all.progress)
		require.Equal(t, members, next)
		require.True(t, lagging)
		require.False(t, s.masterStalled())
	}
	all[three] = replicaProgress{offset: 100}
	next, _ := s.check(members, nil, 100, all.progress)
	require.Equal(t, setOf(one, three), next)
	require.True(t, s.masterStalled())

	next, _ = s.check(next, nil, 200, all.progress)
	require.Equal(t, setOf(one, three), next, "catching up once resets the count")
}

func TestASlaveThatHasLostDataLeavesImmediately(t *testing.T) {
	for _, slave := range []replicaProgress{{offset: 99}, {offset: -1, logReplaced: true}, {offset: 100, metadataStale: true}} {
		s := newSyncStateSet(one, setOf(one, two))
		s.advance(replicas{one: {offset: 100}, two: {offset: 100}}.offset, 1)
		next, _ := s.check(setOf(one, two), setOf(two), 100, replicas{one: {offset: 100}, two: slave}.progress)
		require.Equal(t, setOf(one), next, "%+v", slave)
	}
}
