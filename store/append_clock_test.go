// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// Store times follow the clock after large steps, and stay monotonic across small backward steps.
func TestStoreTimesFollowTheClock(t *testing.T) {
	disk, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, disk, cfg)
	clock := s.deps.Clock.(*clockwork.FakeClock)
	began := clock.Now().UnixMilli()
	for i, c := range []struct{ step, want time.Duration }{
		{0, 0}, {time.Second, time.Second}, {-time.Second, time.Second}, {-1999 * time.Millisecond, time.Second}, {2 * time.Second, time.Second},
		{24 * time.Hour, 24*time.Hour + time.Millisecond}, {-24 * time.Hour, time.Millisecond},
		{-time.Hour, time.Millisecond - time.Hour}, {time.Hour, time.Millisecond}, {24 * time.Hour, 24*time.Hour + time.Millisecond},
	} {
		clock.Advance(c.step)
		got := mustPut(t, s, newMessage("T", 0, "x")).StoreTimestampMs - began
		require.Equal(t, c.want, time.Duration(got)*time.Millisecond, "put %d", i)
	}
	require.NoError(t, s.Close())
	s = newStore(t, disk, cfg) // the new store's clock is back at the initial time
	defer s.Close()
	require.Equal(t, began, mustPut(t, s, newMessage("T", 0, "x")).StoreTimestampMs)
}

// Check reports only the first record after the clock stepped back, not the later ones.
func TestCheckReportsAClockStepOnce(t *testing.T) {
	disk, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, disk, cfg)
	clock := s.deps.Clock.(*clockwork.FakeClock)
	for _, step := range []time.Duration{24 * time.Hour, -24 * time.Hour, time.Second, time.Second} {
		clock.Advance(step)
		mustPut(t, s, newMessage("T", 0, "x"))
	}
	require.NoError(t, s.Close())
	notes, damaged := findings(t, disk, cfg)
	require.Zero(t, damaged)
	require.Len(t, notes, 1, "%v", notes)
	require.Contains(t, notes[0], "the store time is earlier than that of the previous record")
}

// A delay is measured from the clock's time, even while store times are held back to stay monotonic.
func TestDelaysAreCountedFromTheClock(t *testing.T) {
	disk, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, disk, cfg)
	clock := s.deps.Clock.(*clockwork.FakeClock)
	delayed := newMessage(message.ScheduleTopic, 0, "x")
	delayed.SetProperty(message.PropDelay, "1")
	for _, step := range []time.Duration{2 * time.Second, -2 * time.Second, time.Hour, -time.Hour} {
		clock.Advance(step)
		mustPut(t, s, newMessage("T", 0, "x"))
		at := mustPut(t, s, delayed).QueueOffset
		_, _, dueMs, _ := s.TagsCodeAt(message.ScheduleTopic, 0, at)
		require.Equal(t, clock.Now().UnixMilli()+1000, dueMs)
	}
	crashed := disk.Clone()
	dues := func(s *Store) (all []int64) {
		for at := range int64(4) {
			_, _, dueMs, _ := s.TagsCodeAt(message.ScheduleTopic, 0, at)
			all = append(all, dueMs)
		}
		return all
	}
	want := dues(s)
	require.NoError(t, vfs.RemoveAll(crashed, "/store/consumequeue"))
	s = newStore(t, crashed, cfg)
	defer s.Close()
	require.Equal(t, want, dues(s), "rebuilt from the commit log")
}

// After the clock was ahead, the checkpoint must not cover records stored later: without the recovery marker, as after
// Java, recovery relies on the checkpoint alone.
func TestCheckpointIsLoweredWhenTheClockStepsBack(t *testing.T) {
	for seed := int64(30); seed < 50; seed++ {
		disk, cfg := vfs.NewMem(), smallConfig("/store")
		cfg.ConsumeQueueFileSize = 1000 * cqEntryBytes // several pages
		s := newStore(t, disk, cfg)
		clock := s.deps.Clock.(*clockwork.FakeClock)
		clock.Advance(time.Hour)
		mustPut(t, s, newMessage("T", 0, "ahead"))
		require.NoError(t, s.dispatchAll())
		require.NoError(t, s.flushAll())
		clock.Advance(-time.Hour)
		want := []string{"ahead"}
		for i := range 800 {
			want = append(want, fmt.Sprint(i))
			mustPut(t, s, newMessage("T", 0, want[i+1]))
		}
		require.NoError(t, s.dispatchAll())
		require.NoError(t, s.flushLog())
		require.NoError(t, s.saveCheckpoint())
		crashed := disk.CrashClone(rand.New(rand.NewSource(seed)))
		for _, name := range []string{markerName, listName} {
			require.NoError(t, crashed.Remove("/store/"+name))
		}
		after := newStoreAfter(t, crashed, cfg, "again")
		require.Equal(t, want, readAll(t, after, "T", 0), "seed %d", seed)
		require.NoError(t, after.Close())
		require.NoError(t, s.Close())
	}
}
