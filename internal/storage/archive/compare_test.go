// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

func TestSlaveCopiesWhatItHasDeletedEarlyOnceItsMasterHasRestarted(t *testing.T) {
	_, catalog := golden(t, catalogFile)
	master := startReplica(t, goldenDisk(t, catalog), "master", nil, nil)
	slave := startReplica(t, goldenDisk(t, catalog), "slave", nil, master)
	slave.deps.Policy = func(string) Policy { return Policy{ReserveHours: 1} }
	slave.deps.PolicyVersion = func() string { return "1" }
	slave.deps.Consumed = func(string) map[int32]int64 { return nil }
	for range 3 {
		slave.deps.Clock.(*clockwork.FakeClock).Advance(deletionDelay)
		require.NoError(t, slave.expire(t.Context()))
		require.NoError(t, slave.catchUp(t.Context()))
	}
	require.True(t, slave.catalog.isEmpty())

	master.started = master.started.Add(time.Hour)
	require.NoError(t, slave.Follow(t.Context(), master.Serve))
	require.NoError(t, slave.catchUp(t.Context()))
	requireGoldenMessages(t, slave)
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
	for range 2 {
		require.NoError(t, slave.catchUp(t.Context()))
		require.Equal(t, variants, reads)
		clock.Advance(fullListInterval)
	}

	require.NoError(t, slave.objects.Remove(t.Context(), slave.catalog.all(0)[0].name.String()))
	require.NoError(t, master.objects.Remove(t.Context(), slave.catalog.all(0)[0].name.String()))
	require.NoError(t, slave.list(t.Context()))
	for range 2 {
		require.NoError(t, slave.catchUp(t.Context()))
	}
	requireGoldenMessages(t, slave) // from an object that was covered
}
