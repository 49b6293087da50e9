// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

func TestSlaveCopiesWhatItHasDeletedOnlyIfRetentionNeedsItAgain(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for _, sameName := range []bool{true, false} {
		master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
		if original := master.catalog.all(0); !sameName {
			addVariant(t, master, 1)
			master.forget(original)
		}
		slave := startReplica(t, goldenDisk(t, catalog), "slave", nil, master)
		require.NoError(t, slave.catchUp(t.Context()))
		policy, clock := Policy{ReserveHours: 1}, slave.deps.Clock.(*clockwork.FakeClock)
		slave.deps.Policy = func(string) Policy { return policy }
		slave.deps.PolicyVersion = func() string { return "1" }
		for range 3 {
			clock.Advance(deletionDelay)
			require.NoError(t, slave.expire(t.Context()))
			require.NoError(t, slave.catchUp(t.Context()))
		}
		restartMaster := func() {
			master.started = master.started.Add(time.Hour)
			require.NoError(t, slave.Follow(t.Context(), master.Serve))
		}
		restartMaster()
		require.NoError(t, slave.catchUp(t.Context()))
		require.True(t, slave.catalog.isEmpty())

		if policy.ReserveHours = 8760; sameName {
			restartMaster()
		} else {
			clock.Advance(fullListInterval)
		}
		require.NoError(t, slave.catchUp(t.Context()))
		requireGoldenMessages(t, slave)

		promoted := startReplica(t, slave.fs, "slave", nil, nil)
		rec, err := promoted.RecordAt(goldenQueues[0].topic, goldenQueues[0].id, goldenFirst-1)
		require.NoError(t, err, "a consumer can pass a gap")
		require.Nil(t, rec)
		requireGoldenMessages(t, promoted)
	}
}

func TestSlaveReadsEachCoveredIndexOnceAndInSeveralRounds(t *testing.T) {
	const variants = 40
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	slave := startReplica(t, goldenDisk(t, catalog), "slave", nil, master)
	for range variants {
		addVariant(t, master, 1)
	}
	reads, clock := 0, slave.deps.Clock.(*clockwork.FakeClock)
	require.NoError(t, slave.Follow(t.Context(), func(ctx context.Context, request string) ([]byte, error) {
		if strings.Contains(request, requestRead) {
			reads++
			clock.Advance(time.Second)
		}
		return master.Serve(ctx, request)
	}))
	require.NoError(t, slave.catchUp(t.Context()))
	require.Less(t, reads, variants)
	require.NoError(t, slave.CheckInSync())
	require.NoError(t, slave.catchUp(t.Context()))
	require.Equal(t, variants, reads)

	clock.Advance(listInterval)
	require.NoError(t, slave.objects.Remove(t.Context(), slave.catalog.all(0)[0].name.String()))
	require.NoError(t, master.objects.Remove(t.Context(), slave.catalog.all(0)[0].name.String()))
	require.NoError(t, slave.listFrom(t.Context(), 0, nil))
	for range 2 {
		require.NoError(t, slave.catchUp(t.Context()))
	}
	requireGoldenMessages(t, slave) // from an object that was covered
}

func TestSlaveReplacesAnObjectThatAReadFindsMissingDuringAComparison(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	original := master.catalog.all(0)
	addVariant(t, master, 1)
	master.forget(original)
	slave := startReplica(t, goldenDisk(t, catalog), "slave", nil, master)
	require.NoError(t, slave.catchUp(t.Context()))

	require.NoError(t, slave.objects.Remove(t.Context(), original[0].name.String()))
	require.NoError(t, slave.Follow(t.Context(), func(ctx context.Context, request string) ([]byte, error) {
		if strings.Contains(request, requestObjects) {
			_, err := slave.RecordAt(goldenQueues[0].topic, goldenQueues[0].id, goldenFirst)
			require.ErrorIs(t, err, ErrUnavailable)
		}
		return master.Serve(ctx, request)
	}))
	slave.replica.copying.Store(true) // which makes a comparison due
	for range 2 {
		require.NoError(t, slave.catchUp(t.Context()))
		slave.deps.Clock.(*clockwork.FakeClock).Advance(listInterval)
	}
	requireGoldenMessages(t, slave)
}

func TestSlaveCopiesWhatItHasDeletedAsSoonAsRetentionIsRestored(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for _, comparesAfterDeletion := range []bool{true, false} {
		master, disk := startReplica(t, goldenDisk(t, catalog), "master", nil, nil), goldenDisk(t, catalog)
		slave := startReplica(t, disk, "slave", nil, master)
		policy, clock := Policy{ReserveHours: 1}, slave.deps.Clock.(*clockwork.FakeClock)
		slave.deps.Policy = func(string) Policy { return policy }
		slave.deps.PolicyVersion = func() string { return fmt.Sprint(policy) }
		for i := 0; i < 3 && !slave.catalog.isEmpty(); i++ {
			clock.Advance(deletionDelay)
			require.NoError(t, slave.catchUp(t.Context()))
			require.NoError(t, slave.expire(t.Context()))
			require.NoError(t, slave.publish(t.Context()))
		}
		if comparesAfterDeletion {
			clock.Advance(fullListInterval)
			require.NoError(t, slave.catchUp(t.Context()))
		}
		require.True(t, slave.catalog.isEmpty())

		policy.ReserveHours = 8760
		readable := master.objects
		for _, master.objects = range []Objects{unreadableObjects{readable}, readable} { // a read error only delays the copy
			clock.Advance(listInterval)
			require.NoError(t, slave.catchUp(t.Context()))
			require.False(t, slave.catalog.isEmpty())
		}
		requireGoldenMessages(t, startReplica(t, disk, "slave", nil, nil))
	}
}

// unreadableObjects fails every read, as a failing disk does.
type unreadableObjects struct{ Objects }

func (unreadableObjects) ReadAt(context.Context, string, []byte, int64) error { return syscall.EIO }

func TestSlaveSkipsNothingIfItsMasterCannotReadAnObjectThatItLacks(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	for _, complete := range []bool{true, false} {
		master, disk := startReplica(t, goldenDisk(t, catalog), "master", nil, nil), vfs.NewMem()
		master.cfg.Times = Times{ReservedHours: 8760}
		master.openIdentity()
		require.NoError(t, disk.MkdirAll("/store"))
		slave := startReplica(t, disk, "slave", nil, master)
		require.NoError(t, slave.setComplete(complete))
		master.objects = unreadableObjects{master.objects}
		if err := slave.catchUp(t.Context()); complete {
			require.NoError(t, err)
			require.NoError(t, slave.CheckInSync(), "sends must not wait for the master's disk")
		} else {
			require.ErrorContains(t, err, "the master cannot read the object: input/output error")
			require.Error(t, slave.CheckInSync())
		}
		promoted := openReplica(t, disk, "slave", nil, nil)
		require.NoError(t, promoted.list(t.Context()))
		_, err := promoted.RecordAt(goldenQueues[0].topic, goldenQueues[0].id, goldenFirst)
		require.ErrorIs(t, err, ErrUnavailable)
	}
}

func TestSlaveKeepsItsComparisonWhenItsMastersDiskFails(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	addVariant(t, master, 1)
	slave := startReplica(t, goldenDisk(t, catalog), "slave", nil, master)
	require.NoError(t, slave.catchUp(t.Context()))

	master.objects, master.started = unreadableObjects{master.objects}, master.started.Add(time.Hour)
	require.NoError(t, slave.Follow(t.Context(), master.Serve))
	slave.deps.Clock.(*clockwork.FakeClock).Advance(fullListInterval)
	require.NoError(t, slave.catchUp(t.Context()))
	require.Zero(t, slave.Report().Damaged)
	require.Empty(t, slave.catalog.faulty(), "consumers would wait for these after a promotion")
}
