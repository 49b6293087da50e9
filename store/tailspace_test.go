// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
)

// An append that found the tails full resumes while the dispatcher still has much to write.
func TestAppendResumesBeforeAllTailsAreWritten(t *testing.T) {
	fsys, cfg := vfs.NewMem(), smallConfig("/store")
	s := newStore(t, fsys, cfg)
	for i := range cfg.QueueTailMaxUnits {
		mustPut(t, s, newMessage("T", int32(i/2), "x"))
	}
	writes, reached, resume := 0, make(chan bool), make(chan bool)
	fsys.SetFault(func(op vfs.Op) error {
		if op.Kind == "write" && strings.Contains(op.Name, "consumequeue") {
			if writes++; writes == cfg.QueueTailMaxUnits/4 { // half of the queues, with two entries each
				close(reached)
				<-resume
			}
		}
		return nil
	})
	written := make(chan error)
	go func() { written <- s.dispatchAll() }()
	<-reached
	require.Less(t, int(s.tailEntries.Load()), cfg.QueueTailMaxUnits)
	for s.tailEntries.Load() < int64(cfg.QueueTailMaxUnits) {
		mustPut(t, s, newMessage("T", 0, "more"))
	}
	put := make(chan error)
	go func() {
		_, err := s.Put(newMessage("T", 0, "last"))
		put <- err
	}()
	select {
	case err := <-put:
		t.Fatal("Put returned although the tails were full", err)
	case resume <- true:
	}
	require.NoError(t, <-put)
	require.NoError(t, <-written)
	fsys.SetFault(nil)
	require.NoError(t, s.Close())
}

func TestTailSpace(t *testing.T) {
	var r tailSpace
	require.False(t, r.wait(func() bool { return true }), "no writer is active")
	require.True(t, r.wait(func() bool { return false }))
	r.begin()
	full := make(chan bool, 1)
	full <- true
	isFull := func() bool {
		f := <-full
		full <- f
		return f
	}
	ended := make(chan bool)
	go func() { ended <- r.wait(isFull) }()
	<-full
	full <- false
	r.freed(100, 200)
	require.True(t, <-ended)
	<-full
	full <- true
	go func() { ended <- r.wait(isFull) }()
	r.end()
	require.False(t, <-ended, "the writer gave up")
}

// The dispatcher lingers in proportion to the dirty queues, unless they have enough entries.
func TestDispatcherLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := smallConfig("/store")
		cfg.CommitLogFileSize, cfg.QueueTailMaxUnits = 1<<20, 1<<20
		clock := clockwork.NewFakeClock()
		deps := newDeps(vfs.NewMem())
		deps.Clock = clock
		s, err := Open(cfg, deps)
		require.NoError(t, err)
		ctx := context.Background()
		countTimers := func() (timers int) {
			ended := make(chan bool)
			go func() {
				s.linger(ctx)
				close(ended)
			}()
			for {
				if !tick(t, clock, ended) {
					return timers
				}
				timers++
			}
		}
		mustPut(t, s, newMessage("T", 0, "a"))
		mustPut(t, s, newMessage("T", 1, "b"))
		require.Equal(t, 1, countTimers())
		for id := range int32(200) {
			mustPut(t, s, newMessage("T", id, "c"))
		}
		require.Equal(t, int(200*lingerPerQueue/dispatchLinger), countTimers())
		for range 200 * lingerEntries {
			mustPut(t, s, newMessage("T", 0, "d"))
		}
		require.Equal(t, 1, countTimers())
		s.log.mu.Lock()
		dirty := s.dirty
		s.dirty = make([]*queue, 100_000)
		s.log.mu.Unlock()
		require.Equal(t, int(maxDispatchLinger/dispatchLinger), countTimers())
		s.dirty = dirty
		s.urgent <- struct{}{}
		s.linger(ctx) // returns immediately
		require.NoError(t, s.Close())
	})
}

// tick fires the next timer, or returns false if ended is closed first.
func tick(t *testing.T, clock *clockwork.FakeClock, ended chan bool) bool {
	ctx, cancel := context.WithCancel(context.Background())
	waits := make(chan error, 1)
	go func() { waits <- clock.BlockUntilContext(ctx, 1) }()
	defer cancel()
	select {
	case <-ended:
		return false
	case err := <-waits:
		require.NoError(t, err)
		clock.Advance(dispatchLinger)
		return true
	case <-time.After(time.Minute):
		t.Fatal("linger neither set a timer nor returned")
		return false
	}
}
