// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/protocol/message"
)

const (
	earlyNowMs = 1_000_000
	// laggingMs is a watermark that is behind the clock, but expires all checkpoints of these tests.
	laggingMs = earlyNowMs / 2
	// popsInMemory is how many fully acknowledged pops fit in a generation.
	popsInMemory = maxEarlyOffsets / 32
)

// earlyFixture is a Service with one revive queue. Each pop has 32 messages, and is identified by its pop time.
type earlyFixture struct {
	*Reviver
	t           *testing.T
	log         *reviveLog
	clock       *clockwork.FakeClock
	redelivered map[int64]int // the number of messages, by pop
}

func newEarlyFixture(t *testing.T) *earlyFixture {
	f := &earlyFixture{t: t, log: &reviveLog{}, clock: clockwork.NewFakeClockAt(time.UnixMilli(earlyNowMs)), redelivered: map[int64]int{}}
	f.Reviver = NewReviver(ReviverDeps{
		Log: f.log, Offsets: reviveOffsets{}, Clock: f.clock, Logger: zerolog.Nop(),
		Read:  func(*message.Message, *Checkpoint, *Ack) {},
		Known: func(*Checkpoint) bool { return true },
		Ended: func(*Checkpoint) {},
		Retry: func(c *Checkpoint, _ *message.Message) error {
			f.redelivered[c.PopTimeMs]++
			return nil
		},
	})
	f.queues = []reviveQueue{{byID: map[ID]*Checkpoint{}}}
	return f
}

func (f *earlyFixture) store(m *message.Message, err error) {
	require.NoError(f.t, err)
	f.log.records = append(f.log.records, m)
}

func (f *earlyFixture) checkpoint(pop int64) {
	f.store((&Checkpoint{Topic: "T", PopTimeMs: pop, Count: 32}).Message())
}

func (f *earlyFixture) ack(pop, messages int64) {
	a := &Ack{Topic: "T", PopTimeMs: pop}
	for offset := range messages {
		a.Offsets = append(a.Offsets, offset)
	}
	f.store(a.Message(0))
}

func (f *earlyFixture) mustRound(pastMs int64) {
	f.t.Helper()
	require.NoError(f.t, f.round(f.t.Context(), 0, pastMs))
}

func (f *earlyFixture) offsetsInMemory() (count int) {
	for _, g := range []ackGeneration{f.queues[0].early.previous, f.queues[0].early.current} {
		for _, offsets := range g.offsets {
			count += len(offsets)
		}
	}
	return count
}

func TestAnAckMayPrecedeItsCheckpoint(t *testing.T) {
	f := newEarlyFixture(t)
	f.ack(1, 31)
	f.mustRound(laggingMs)
	f.clock.Advance(time.Second)
	f.ack(2, 30)
	f.mustRound(laggingMs)
	f.checkpoint(1)
	f.mustRound(earlyNowMs)
	require.Equal(t, 30, f.offsetsInMemory(), "the timer has caught up only with the first ack")
	f.checkpoint(2)
	f.mustRound(earlyNowMs + 1000)
	require.Equal(t, map[int64]int{1: 1, 2: 2}, f.redelivered)
	require.Zero(t, f.offsetsInMemory())
}

func TestEarlyAcksBeyondTheMemoryLimitTakeEffect(t *testing.T) {
	const pops = 4 * popsInMemory
	f := newEarlyFixture(t)
	unacked := map[int64]int{3: 1, popsInMemory + 3: 2, pops - 2: 32}
	for pop := range int64(pops) {
		if acked := 32 - unacked[pop]; acked > 0 {
			f.ack(pop, int64(acked))
		}
		if pop == pops/2 { // both generations overflow
			f.mustRound(laggingMs)
		}
	}
	f.mustRound(laggingMs)
	require.LessOrEqual(t, f.offsetsInMemory(), 2*maxEarlyOffsets)

	for pop := range int64(pops) {
		f.checkpoint(pop)
		if pop%700 == 0 {
			f.mustRound(laggingMs)
		}
	}
	f.mustRound(earlyNowMs)
	require.Equal(t, unacked, f.redelivered)
	require.Empty(t, f.queues[0].pending)
	require.Zero(t, f.offsetsInMemory())
}

func TestCheckpointWaitsForAnUnreadableEarlyAck(t *testing.T) {
	f := newEarlyFixture(t)
	for pop := range int64(popsInMemory) {
		f.ack(pop, 32)
	}
	f.ack(popsInMemory, 31)
	f.mustRound(laggingMs)
	f.log.failing = map[int64]error{popsInMemory: errEntry}
	f.mustRound(laggingMs) // without a new checkpoint, nothing is read again
	f.checkpoint(popsInMemory)
	require.Error(t, f.round(t.Context(), 0, earlyNowMs))
	require.Empty(t, f.redelivered)

	f.log.failing = nil
	f.mustRound(earlyNowMs)
	require.Equal(t, map[int64]int{popsInMemory: 1}, f.redelivered)
}

func TestRoundWithALaggingTimerAllocs(t *testing.T) {
	f := newEarlyFixture(t)
	for pop := range int64(100) {
		f.ack(pop, 1)
	}
	f.mustRound(laggingMs)
	require.Zero(t, testing.AllocsPerRun(10, func() { f.mustRound(laggingMs) }))
}
