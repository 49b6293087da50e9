// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// A record without properties ends with their length, whose zeros are no zeroed sector.
func TestARecordWithoutPropertiesThatEndsAtTheStartOfASectorIsIntact(t *testing.T) {
	cfg := smallConfig("/store")
	for _, over := range []int{1, 2} {
		fsys, _ := unsealedStore(t, cfg, 1, func(m *message.Message) {
			m.Properties, m.Body = "", make([]byte, sectorBytes+over-message.MinRecordBytes-len(m.Topic))
		})
		s := newStore(t, fsys, cfg)
		require.EqualValues(t, sectorBytes+over, s.Marks().Appended)
		mustPut(t, s, newMessage("T", 0, "sealed"))
		require.Len(t, consumed(t, s, "T", 0), 2)
		require.Zero(t, s.DamagedBytes())
		require.NoError(t, s.Close())
	}
}

// Replicas connect only after the recovery, which may read the whole commit log.
func TestALongRecoveryDoesNotUseUpTheWaitForAReplica(t *testing.T) {
	p := newReplicaPair(t, smallConfig("/store"), "killed")
	flipBit(t, p.fs, p.cfg, p.puts[20].PhyOffset+88, 0)
	deps := newDeps(p.fs)
	deps.Sources = func(int64) ([]Source, bool) { return nil, false }
	deps.Log = zerolog.New(new(strings.Builder)).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, text string) {
		if text == "store recovered" {
			deps.Clock.(*clockwork.FakeClock).Advance(2 * repairPatience)
		}
	}))
	s, err := Open(p.cfg, deps)
	require.NoError(t, err)
	_, err = s.Get(GetRequest{Topic: "U", Offset: 10, MaxMsgs: 1, NoWait: true})
	require.True(t, AwaitsRepair(err), err)
	require.NoError(t, s.Close())
}

// The Broker stops after it has written some or all records of the range back, and before it has added their consume queue entries.
func TestAnInterruptedRepairStillQueuesItsRecords(t *testing.T) {
	for name, cfg := range damageConfigs() {
		for _, written := range []int{1, 3} {
			t.Run(fmt.Sprint(name, "/", written), func(t *testing.T) {
				p := newReplicaPair(t, cfg, "killed")
				p.connected.Store(false)
				flip := func(fsys *vfs.Mem, puts []Receipt) {
					for _, r := range puts {
						flipBit(t, fsys, cfg, r.PhyOffset+5, 0)
					}
				}
				s, fsys := p.open(true, func(fsys *vfs.Mem) { flip(fsys, p.puts[56:59]) })
				require.NoError(t, s.Close())

				p.fs = fsys
				s, fsys = p.open(true, func(fsys *vfs.Mem) { flip(fsys, p.puts[56:56+written]) })
				p.connected.Store(true)
				p.advanceUntil(func() bool { return s.DamagedBytes() == 0 && len(mustList(t, fsys, "/store/damaged")) == 0 })
				require.Empty(t, p.consume(s))
				p.requireRepaired(s)
				require.NoError(t, s.Close())
			})
		}
	}
}

func TestAReadThatOverlapsTheEndOfARepairSkipsNothing(t *testing.T) {
	p := newReplicaPair(t, smallConfig("/store"), "killed")
	p.connected.Store(false)
	s, _ := p.open(true, func(fsys *vfs.Mem) { flipBit(t, fsys, p.cfg, p.puts[20].PhyOffset+5, 0) })
	b, ms := mustGet(t, s, GetRequest{Topic: "U", Offset: 10, MaxMsgs: 1, MatchTags: func(int64) bool { // the entry has been read
		p.connected.Store(true)
		p.advanceUntil(func() bool { return s.DamagedBytes() == 0 })
		return true
	}})
	require.Zero(t, b.Unreadable)
	require.Equal(t, "20", string(ms[0].Body))
	require.NoError(t, s.Close())
}

// A replica that has joined later lacks the old files. It is asked once for each record.
func TestGivingUpManyRecordsTakesLinearTime(t *testing.T) {
	const records = 10_000
	cfg := smallConfig("/store")
	cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize, cfg.MessageIndexEnable = 4<<20, 2*records*cqEntryBytes, false
	fsys := vfs.NewMem()
	s := newStore(t, fsys, cfg)
	var last Receipt
	for range records {
		last = mustPut(t, s, newMessage("T", 0, "lost"))
	}
	mustPut(t, s, newMessage("T", 0, "last"))
	require.NoError(t, s.Close())
	deps := newDeps(fsys)
	deps.Clock = clockwork.NewRealClock() // the fake clock keeps the timer of each read, and sorts them all for the next
	deps.Sources = func(int64) ([]Source, bool) {
		return []Source{{Name: "new", Read: func(context.Context, int64, int) ([]byte, error) { return nil, ErrNoCopy }}}, true
	}
	s, err := Open(cfg, deps)
	require.NoError(t, err)
	overwrite(t, fsys, "/store/commitlog/"+segmentName(0), 0, make([]byte, last.EndOffset))
	healing, _ := errors.AsType[*Healing](s.damageAt(0))
	if healing != nil {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.NoError(t, healing.Wait(ctx))
	}
	require.Len(t, lostMessages(s), records)
	require.NoError(t, s.Close())
}

// Apache RocketMQ replicates a record whose queue offset a flipped bit has made 0, which would mean a recreated topic.
func TestADamagedQueueOffsetDoesNotDropTheQueueOfASlave(t *testing.T) {
	cfg := smallConfig("/store")
	master, slave := newStore(t, vfs.NewMem(), cfg), newStore(t, vfs.NewMem(), cfg)
	mustPut(t, master, newMessage("T", 0, "first"))
	second := mustPut(t, master, newMessage("T", 0, "second"))
	log := logBytes(t, master, 0, second.EndOffset)
	log[second.PhyOffset+recordHeadBytes-1] ^= 1
	require.ErrorIs(t, slave.AppendRaw(0, log), message.ErrSeal)
	require.Equal(t, map[int64]string{0: "first"}, consumed(t, slave, "T", 0))
}

// A rebuild would drop the keys of the record, and the query would not find it.
func TestADamagedRecordDoesNotProveTheIndexWrong(t *testing.T) {
	p := newReplicaPair(t, smallConfig("/store"), "closed")
	p.connected.Store(false)
	s, _ := p.open(true, func(fsys *vfs.Mem) { flipBit(t, fsys, p.cfg, p.puts[20].EndOffset-20, 0) })
	found, _, _, err := s.QueryIndex("U", "K20", 10, 0, math.MaxInt64)
	require.NoError(t, err)
	require.Equal(t, []int64{p.puts[20].PhyOffset}, found)
	require.Empty(t, s.Repairs().Recent())
	require.NoError(t, s.Close())
}

// The master loses a record that no queue knows yet, while its slave is away. Its next message gets the same queue offset.
func TestASlaveKeepsItsQueueIfTheMasterReusesAnOffset(t *testing.T) {
	p := newReplicaPair(t, smallConfig("/store"), "killed")
	p.connected.Store(false)
	master, _ := p.open(true, func(fsys *vfs.Mem) {
		name, pos := logFileAt(p.cfg, p.puts[58].PhyOffset)
		overwrite(t, fsys, name, pos+4, []byte(strings.Repeat("?", 36)))
	})
	p.advanceUntil(func() bool { return len(master.Damage()) == 1 && master.Damage()[0].Unreadable })
	for range 2 {
		r := mustPut(t, master, newMessage("U", 0, "new"))
		require.NoError(t, p.intact.AppendRaw(r.PhyOffset, logBytes(t, master, r.PhyOffset, r.EndOffset)))
	}
	want := consumed(t, master, "U", 0)
	require.Len(t, want, 31)
	require.Equal(t, want, consumed(t, p.intact, "U", 0))
	require.NoError(t, p.intact.Close())
	require.Equal(t, want, consumed(t, newStore(t, p.intact.deps.FS, p.cfg), "U", 0))
	require.NoError(t, master.Close())
}

// The replica connects between the repairer's looks at two ranges, whose next attempts are a minute away.
func TestAReplicaThatConnectsDuringAPassRestoresAllRanges(t *testing.T) {
	p := newReplicaPair(t, smallConfig("/store"), "killed")
	first, second := p.puts[20], p.puts[40]
	flipBit(t, p.fs, p.cfg, first.PhyOffset+88, 0)
	flipBit(t, p.fs, p.cfg, second.PhyOffset+88, 0)
	var returning, connected atomic.Bool
	deps := newDeps(p.fs)
	deps.Sources = func(end int64) ([]Source, bool) {
		if returning.Load() && end == second.EndOffset {
			connected.Store(true)
		}
		if !connected.Load() {
			return nil, true
		}
		return []Source{{Name: "replica", Read: func(_ context.Context, phyOffset int64, n int) ([]byte, error) {
			b := make([]byte, n)
			n, err := p.intact.ReadForRepair(phyOffset, b)
			return b[:n], err
		}}}, true
	}
	s, err := Open(p.cfg, deps)
	require.NoError(t, err)
	require.Len(t, lostMessages(s), 2)
	p.clock = deps.Clock.(*clockwork.FakeClock)
	s.damage.mu.Lock()
	for _, r := range s.damage.ranges {
		r.retryAt = p.clock.Now().Add(time.Minute)
	}
	s.damage.mu.Unlock()

	returning.Store(true)
	require.Eventually(t, func() bool {
		s.damage.added.Notify() // starts a pass while the clock stands still
		return s.DamagedBytes() == 0
	}, 10*time.Second, time.Millisecond)
	require.NoError(t, s.Close())
}

func TestTheReportSaysWhetherAReplicaMayHaveACopy(t *testing.T) {
	p := newReplicaPair(t, smallConfig("/store"), "killed")
	p.connected.Store(false)
	for _, replicated := range []bool{false, true} {
		s, _ := p.open(replicated, func(fsys *vfs.Mem) { flipBit(t, fsys, p.cfg, p.puts[20].PhyOffset+88, 0) })
		damage := NewScrubber(s).Report().Damage
		require.Len(t, damage, 1)
		require.Equal(t, !replicated, damage[0].NoReplica)
		require.NoError(t, s.Close())
	}
}
