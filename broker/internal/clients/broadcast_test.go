// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"fmt"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

const (
	testOfflineTTL = 120 * time.Second
	testIdleTTL    = 300 * time.Second
)

func direct(clientID string) Broadcaster { return Broadcaster{"T", "G", clientID, false} }

func proxied(clientID string) Broadcaster { return Broadcaster{"T", "G", clientID, true} }

func TestABroadcasterResumesAfterSwitching(t *testing.T) {
	b := NewBroadcasts(NewConsumers(), clockwork.NewFakeClock())
	moved := func(by Broadcaster, queueID int32, requested int64) string {
		offset, ok := b.Moved(by, queueID, requested)
		return fmt.Sprint(offset, ok)
	}
	require.Equal(t, "-1 false", moved(direct("c"), 0, -1), "the group's first pull")
	require.Equal(t, "-1 true", moved(proxied("c"), 0, -1), "a Proxy requests the start offset")
	require.Equal(t, "-1 false", moved(proxied("c"), 0, 0))
	b.Pulled(proxied("c"), 0, 7, false)
	require.Equal(t, "-1 false", moved(proxied("c"), 0, 7), "goes on")
	require.Equal(t, "7 true", moved(proxied("c"), 0, -1), "a Proxy that lost its offset")
	require.Equal(t, "7 true", moved(direct("c"), 0, 3), "to the Broker")
	require.Equal(t, "-1 true", moved(direct("c"), 1, 3), "a queue that it has not pulled")
	b.Pulled(direct("c"), 0, 9, false)
	b.Pulled(direct("c"), 0, 8, false)
	require.Equal(t, "-1 false", moved(direct("c"), 0, -1))
	require.Equal(t, "9 true", moved(proxied("c"), 0, 2), "and back; what was pulled does not go back")
	require.Equal(t, "-1 false", moved(direct("other"), 0, 3), "each client for itself")
}

func TestTheLowestOffsetCountsUntilItsConsumerExpires(t *testing.T) {
	clock, consumers := clockwork.NewFakeClock(), NewConsumers()
	data := consumer("T")
	data.GroupName = "G"
	consumers.Register("G", newClient(1, "online", clock.Now().UnixMilli()), data)
	b := NewBroadcasts(consumers, clock)
	b.Pulled(proxied("gone"), 0, 3, false)
	b.Pulled(direct("online"), 0, 5, false)
	reached := func() string { return fmt.Sprint(b.Reached(testOfflineTTL, testIdleTTL)) }
	require.Equal(t, "[{T G 0 3}]", reached())
	clock.Advance(testOfflineTTL - time.Second)
	require.Equal(t, "[{T G 0 3}]", reached())
	clock.Advance(time.Second)
	require.Equal(t, "[{T G 0 5}]", reached(), "gone for 120 s")
	clock.Advance(testIdleTTL - testOfflineTTL)
	require.Equal(t, "[{T G 0 5}]", reached(), "there, and silent for 300 s")
	require.Equal(t, "[]", reached())
	require.Zero(t, b.clients)
	require.Empty(t, b.topics)
}

func TestBroadcastersAreBounded(t *testing.T) {
	b := NewBroadcasts(NewConsumers(), clockwork.NewFakeClock())
	for i := range maxBroadcasters + 10 {
		b.Pulled(proxied(fmt.Sprint(i)), 0, 1, false)
	}
	require.Equal(t, maxBroadcasters, b.clients)
	offset, moved := b.Moved(proxied("one more"), 0, -1)
	require.Equal(t, []any{int64(-1), true}, []any{offset, moved}, "served, and not kept")
	require.Equal(t, maxBroadcasters, b.clients)
}

func TestANewBroadcasterSkipsFromWhereTheLastOneLeft(t *testing.T) {
	clock := clockwork.NewFakeClock()
	b := NewBroadcasts(NewConsumers(), clock)
	skipped := func(clientID string, offset int64) int64 {
		n, _, _ := b.RecordPull(direct(clientID), 0, offset, offset, false)
		return n
	}
	require.Zero(t, skipped("first", 7), "a first start")
	require.EqualValues(t, 5, skipped("second", 12))
	require.Zero(t, skipped("second", 20))
	clock.Advance(testOfflineTTL)
	require.Zero(t, skipped("third", 20), "it has found its local offsets")
	b.Reached(testOfflineTTL, testIdleTTL)
	clock.Advance(testOfflineTTL)
	b.Reached(testOfflineTTL, testIdleTTL)
	require.EqualValues(t, 10, skipped("fourth", 30), "after the others have expired")
}
