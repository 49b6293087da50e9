// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/jsontable"
	"rocketd/protocol/message"
)

// ackedPop has a checkpoint and its ack, and a Service that counts redeliveries.
type ackedPop struct {
	*Reviver
	log         reviveLog
	ck, ack     *message.Message
	redelivered int
}

func newAckedPop(t *testing.T) *ackedPop {
	p := new(ackedPop)
	var err error
	p.ck, err = (&Checkpoint{Topic: "T", Group: "G", Count: 1, Diffs: []int32{0}}).Message()
	require.NoError(t, err)
	p.ack, err = (&Ack{Topic: "T", Group: "G"}).Message(0)
	require.NoError(t, err)
	p.ck.PhyOffset, p.ack.PhyOffset = 1, 2
	p.Reviver = NewReviver(ReviverDeps{
		Log: &p.log, Offsets: reviveOffsets{}, Queues: 1, Clock: clockwork.NewFakeClockAt(time.UnixMilli(1)), Logger: zerolog.Nop(),
		Every: func() time.Duration { return time.Second }, PastMs: func() int64 { return math.MaxInt64 },
		Ended: func(*Checkpoint) {}, Read: func(*message.Message, *Checkpoint, *Ack) {}, Known: func(*Checkpoint) bool { return true },
		Retry: func(*Checkpoint, *message.Message) error { p.redelivered++; return nil },
	})
	return p
}

// oneRound runs a service until it has finished its first round.
func (p *ackedPop) oneRound(t *testing.T, service func(context.Context) error) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p.Every = func() time.Duration { cancel(); return time.Second }
	require.NoError(t, service(ctx))
}

// The master has moved the checkpoint to its revive queue, but not the ack. The slave's timer delivers both.
func TestAnActingMasterKeepsTheAcksOfACheckpointThatItMayReadAgain(t *testing.T) {
	p, buffer := newAckedPop(t), NewInterim(new(jsontable.File))
	p.log.records = []*message.Message{p.ck}
	require.NoError(t, buffer.Take(p.ck, 0, ""))
	require.NoError(t, buffer.Take(p.ack, 0, ""))
	for range 2 { // a crash loses the offset
		p.Offsets = reviveOffsets{}
		p.oneRound(t, func(ctx context.Context) error { return p.RunActing(ctx, buffer) })
		require.Zero(t, p.redelivered)
	}
	require.Empty(t, buffer.due(math.MaxInt64, 1+keepDoneMs))
	require.False(t, buffer.Holds())
}

// The slave replicates the master's copy of the checkpoint only between two turns as acting master.
func TestAnActingMasterKeepsTheAcksOfAnOverdueCheckpoint(t *testing.T) {
	p, buffer := newAckedPop(t), NewInterim(new(jsontable.File))
	act := func(ctx context.Context) error { return p.RunActing(ctx, buffer) }
	p.PastMs = func() int64 { return 0 }
	ctx, cancel := context.WithCancel(t.Context())
	p.Every = func() time.Duration { // after the first round
		require.NoError(t, buffer.Take(p.ck, 0, ""))
		require.NoError(t, buffer.Take(p.ack, 0, ""))
		cancel()
		return time.Second
	}
	require.NoError(t, act(ctx))

	p.log.records, p.PastMs = []*message.Message{p.ck}, func() int64 { return math.MaxInt64 }
	p.oneRound(t, act)
	require.Zero(t, p.redelivered)
}

func TestACheckpointThatASlaveReturnsLateIsNotRedelivered(t *testing.T) {
	p := newAckedPop(t)
	p.Clock = clockwork.NewFakeClockAt(time.UnixMilli(-10_000)) // the slave's clock is ahead
	p.log.records = []*message.Message{p.ck, p.ack}
	p.oneRound(t, p.Run)
	p.log.records = append(p.log.records, p.ck)
	require.NoError(t, p.round(t.Context(), 0, math.MaxInt64))
	require.Zero(t, p.redelivered)
}

func TestADuplicateCheckpointIsNotRedeliveredAfterARestart(t *testing.T) {
	p := newAckedPop(t)
	waiting, err := (&Checkpoint{Topic: "T", Group: "other", Count: 1, Diffs: []int32{0}, InvisibleMs: 60_000}).Message()
	require.NoError(t, err)
	p.log.records = []*message.Message{p.ck, p.ack, waiting, p.ck}
	p.Redelivered = func(a *Ack, invisibleMs int64, _ int32) {
		m, err := a.Message(invisibleMs)
		require.NoError(t, err)
		p.log.records = append(p.log.records, m)
	}
	p.PastMs = func() int64 { return 30_000 }
	p.oneRound(t, p.Run)
	p.Offsets.Commit("", "", 0, 2) // the other checkpoint has ended, too
	p.oneRound(t, p.Run)
	require.Zero(t, p.redelivered)
}

func TestAnAckWaitsForItsCheckpointWhileTheTimerCatchesUp(t *testing.T) {
	p := newAckedPop(t)
	p.PastMs = func() int64 { return 0 }
	p.ack.PhyOffset, p.ck.PhyOffset = 1, 2
	p.log.records = []*message.Message{p.ack}
	p.oneRound(t, p.Run)
	p.log.records = append(p.log.records, p.ck)
	require.NoError(t, p.round(t.Context(), 0, math.MaxInt64))
	require.Zero(t, p.redelivered)
}
