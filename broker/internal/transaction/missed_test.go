// SPDX-License-Identifier: Apache-2.0

package transaction

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
)

func TestTheWaitForAProducerIsBounded(t *testing.T) {
	f := newFixture(t)
	f.checkProducer = func(context.Context, *message.Message, int) bool { return false }
	discardedAfter := func(rounds int, interval time.Duration) (names []string) {
		for range rounds {
			f.clock.Advance(interval)
			f.check()
		}
		for _, m := range f.log.queues[message.TransCheckMaxTimeTopic] {
			names = append(names, strings.TrimSpace(string(m.Body)))
		}
		return names
	}
	f.half("large" + strings.Repeat(" ", maxMissedBytes))
	f.half("small")
	f.clock.Advance(1000 * time.Hour)
	f.half("future")
	f.clock.Advance(-1000 * time.Hour)

	require.Equal(t, []string{"future"}, discardedAfter(60, time.Minute))
	require.Equal(t, []string{"future", "large"}, discardedAfter(71, time.Hour))
	require.LessOrEqual(t, len(f.decisions.copies), 3*(1+maxTrackedCopies))
	require.Equal(t, []string{"future", "large", "small"}, discardedAfter(1, time.Hour))
	require.Empty(t, f.missed.uncounted)
}

func TestYoungTransactionsWithoutAProducerHaveAByteLimit(t *testing.T) {
	f := newFixture(t)
	f.checkProducer = func(context.Context, *message.Message, int) bool { return false }
	for _, name := range []string{"first", "second"} {
		f.half(name + strings.Repeat(" ", maxYoungMissedBytes/2))
	}
	for range 20 {
		f.clock.Advance(time.Minute)
		f.check()
	}
	require.Len(t, f.log.queues[message.TransCheckMaxTimeTopic], 1)
}
