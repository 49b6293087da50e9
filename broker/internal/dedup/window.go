// SPDX-License-Identifier: Apache-2.0

// window.go: the deduplication window, which holds the keys of the last seconds. It is rebuilt from the key index, not
// persisted.

package dedup

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/protocol/message"
)

// Log is the part of the store that a Window reads.
type Log interface {
	Message(phyOffset int64) (*message.Message, error)
	InMemory(phyOffset int64) bool
	NewestKeys(yield func(hash int32, phyOffset, storeMs int64) bool) error
}

// WindowDeps holds the dependencies of a Window.
type WindowDeps struct {
	Log     Log
	LogEnd  int64 // the end of the commit log at startup
	Clock   clockwork.Clock
	Seed    uint32
	MaxKeys func() int
	// Counts reports whether a stored original will still reach consumers, so that its duplicate can safely be dropped.
	Counts func(first *message.Message) bool
}

// Window is the deduplication window for all topics of a Broker. Each key expires after its topic's window.
type Window struct {
	WindowDeps
	began      time.Time
	longest    atomic.Int32 // the longest window of any key so far, in seconds
	skew       atomic.Int64 // wall clock minus monotonic clock, in nanoseconds, when last checked for a jump
	table      table
	conns      conns
	checkLocks [shardCount]sync.Mutex // serializes the checks of attempts whose hash is in the table
}

// NewWindow returns an empty window.
func NewWindow(d WindowDeps) *Window {
	return &Window{
		WindowDeps: d, began: d.Clock.Now(), table: table{seed: d.Seed, maxKeys: d.MaxKeys},
		conns: conns{byAddr: map[netip.AddrPort]*Conn{}, responses: map[string]lastResponse{}, undelivered: map[int64]second{}},
	}
}

// now returns the seconds since startup, by the monotonic clock.
func (w *Window) now() second { return second(max(w.Clock.Since(w.began), 0)/time.Second) + 1 }

// Jumped returns how far the system clock has jumped since the last call. Older records then appear to have the wrong
// age.
func (w *Window) Jumped() time.Duration {
	skew := w.Clock.Now().Round(0).Sub(w.began) - w.Clock.Since(w.began)
	return skew - time.Duration(w.skew.Swap(int64(skew)))
}

func (w *Window) lengthen(seconds int32) {
	for was := w.longest.Load(); was < seconds && !w.longest.CompareAndSwap(was, seconds); {
		was = w.longest.Load()
	}
}

// Fill loads the keys of the last seconds from the index and returns their number. The index has no topic names, so the
// keys of all topics are loaded.
func (w *Window) Fill(seconds int32) (keys int, err error) {
	w.lengthen(seconds)
	now, nowMs, most := w.now(), w.Clock.Now().UnixMilli(), w.MaxKeys()
	err = w.Log.NewestKeys(func(hash int32, phyOffset, storeMs int64) bool {
		left := int64(seconds) - max(nowMs-storeMs, 0)/1000
		if left < 0 {
			return false
		}
		if keys == most {
			w.table.evictedBelow.Store(max(w.table.evictedBelow.Load(), phyOffset+1))
			return false
		}
		keys++
		// +2 seconds, because now and the message's age are both rounded down
		w.table.add(entry{w.table.mix(hash), now + second(left) + 2, phyOffset}, maxPerHash, now)
		return true
	})
	return keys, err
}

// Sweep frees expired entries and returns the number of remaining keys.
func (w *Window) Sweep() (keys int) {
	now := w.now()
	w.conns.sweep(now)
	return w.table.sweep(now)
}

// Reach returns how many of the last seconds the window covers completely: fewer than requested if keys were evicted.
func (w *Window) Reach(seconds int32) int32 {
	if lost := w.table.evictedBelow.Load(); lost > 0 {
		if m, err := w.Log.Message(lost - 1); err == nil {
			return int32(min(max(w.Clock.Now().UnixMilli()-m.StoreTimestampMs, 0)/1000, int64(seconds)))
		}
	}
	return seconds
}
