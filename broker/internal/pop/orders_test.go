// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/vfs"
)

const ordersPath = "/store/config/consumerOrderInfo.json"

func loadOrders(t require.TestingT, fsys vfs.FS, clock clockwork.Clock) *Orders {
	o := NewOrders(&jsontable.File{Path: ordersPath, FS: fsys, Clock: clock, Log: zerolog.Nop()})
	require.NoError(t, o.Load())
	return o
}

func (o *Orders) Blocked(q Queue, attemptID string) bool {
	_, blocked := o.position(q, 0, attemptID)
	return blocked
}

// Two groups pop a queue in order, acknowledge, change invisible times and retry, while messages arrive, time passes
// and the Broker restarts. Invariants: a group gets nothing while it has an invisible message, except on a retried
// request; a pop returns what Java's would, so no message is skipped and the final deliveries are in order.
func TestOrderedGroups(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := &orderedModel{T: rt, clock: clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000)), disk: vfs.NewMem()}
		s.orders = loadOrders(rt, s.disk, s.clock)
		for _, name := range []string{"one", "two"} {
			s.groups = append(s.groups, &orderedGroup{
				orderedModel: s, queue: Queue{Topic: "T", Group: name, QueueID: 3},
				acked: map[int64]bool{}, everAcked: map[int64]bool{}, tries: map[int64]int32{}, visible: map[int64]time.Time{},
			})
		}
		group := rapid.SampledFrom(s.groups)
		rt.Repeat(map[string]func(*rapid.T){
			"send": func(rt *rapid.T) {
				s.matches = append(s.matches, rapid.SliceOfN(rapid.Bool(), 1, 6).Draw(rt, "matches")...)
			},
			"pop": func(rt *rapid.T) {
				group.Draw(rt, "group").pop(rapid.SampledFrom([]string{"", "a", "b"}).Draw(rt, "attempt"), rapid.IntRange(1, 6).Draw(rt, "most"),
					time.Duration(rapid.IntRange(1, 20).Draw(rt, "invisible"))*time.Second)
			},
			"ack": func(rt *rapid.T) {
				g := group.Draw(rt, "group")
				g.ack(g.receipt(rt))
			},
			"hide": func(rt *rapid.T) {
				g := group.Draw(rt, "group")
				g.hide(g.receipt(rt), time.Duration(rapid.IntRange(0, 30).Draw(rt, "for"))*time.Second)
			},
			"pass": func(rt *rapid.T) { s.pass(time.Duration(rapid.IntRange(1, 20_000).Draw(rt, "ms")) * time.Millisecond) },
			"restart": func(rt *rapid.T) {
				require.NoError(rt, s.orders.Save())
				s.orders = loadOrders(rt, s.disk, s.clock)
			},
		})
		for _, g := range s.groups {
			g.drain()
		}
	})
}

// orderedModel is a queue with its consumer groups.
type orderedModel struct {
	*rapid.T
	clock   *clockwork.FakeClock
	disk    *vfs.Mem
	orders  *Orders
	matches []bool // by offset: whether the message matches the groups' filter
	groups  []*orderedGroup
}

// pass advances the clock and requires that Freed reports each unblocked queue once.
func (s *orderedModel) pass(d time.Duration) {
	var waiting, freed []Queue
	for _, g := range s.groups {
		if g.waits() {
			waiting = append(waiting, g.queue)
		}
	}
	s.clock.Advance(d)
	for _, g := range s.groups {
		if slices.Contains(waiting, g.queue) && !g.waits() {
			freed = append(freed, g.queue)
		}
	}
	free, _ := s.orders.Freed()
	require.ElementsMatch(s, freed, free)
}

// orderedGroup is the expected state of a group.
type orderedGroup struct {
	*orderedModel
	queue     Queue
	committed int64

	receipts  []receipt      // of all pops
	last      []int64        // the offsets of the last pop
	popMs     int64          // the time of the last pop
	attempt   string         // the attempt id of the last pop
	acked     map[int64]bool // in the last pop
	everAcked map[int64]bool
	tries     map[int64]int32
	visible   map[int64]time.Time
}

type receipt struct{ offset, popMs int64 }

// waits reports whether the group has an invisible message.
func (g *orderedGroup) waits() bool {
	return slices.ContainsFunc(g.last, func(offset int64) bool { return !g.acked[offset] && g.visible[offset].After(g.clock.Now()) })
}

// window returns the offsets that Java's pop would deliver.
func (g *orderedGroup) window(most int) (offsets []int64) {
	for offset := g.committed; offset < int64(len(g.matches)) && len(offsets) < most; offset++ {
		if g.matches[offset] {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

func (g *orderedGroup) pop(attempt string, most int, invisible time.Duration) {
	g.pass(time.Millisecond) // no two pops have the same time
	repeated := attempt != "" && attempt == g.attempt
	require.Equal(g, g.waits() && !repeated, g.orders.Blocked(g.queue, attempt))
	if g.waits() && !repeated {
		return
	}
	got := g.window(most)
	if len(got) == 0 {
		return
	}
	clear(g.acked)
	maps.DeleteFunc(g.tries, func(offset int64, _ int32) bool { return !slices.Contains(got, offset) })
	now, before := g.clock.Now(), make([]int32, len(got))
	for i, offset := range got {
		if !repeated || !slices.Contains(g.last, offset) {
			g.tries[offset]++
		}
		before[i] = g.tries[offset] - 1
		g.visible[offset] = now.Add(invisible)
		g.receipts = append(g.receipts, receipt{offset, now.UnixMilli()})
	}
	g.last, g.popMs, g.attempt = got, now.UnixMilli(), attempt
	require.Equal(g, before, g.orders.Record(g.queue, OrderedPop{AttemptID: attempt, TimeMs: g.popMs, InvisibleMs: invisible.Milliseconds(), Offsets: got}))
}

// receipt draws a receipt of a recent pop, or a forged one.
func (g *orderedGroup) receipt(rt *rapid.T) receipt {
	if len(g.receipts) == 0 || rapid.IntRange(0, 9).Draw(rt, "forged") == 0 {
		return receipt{rapid.Int64Range(0, 20).Draw(rt, "offset"), g.popMs}
	}
	newest := g.receipts[max(0, len(g.receipts)-8):]
	return rapid.SampledFrom(newest).Draw(rt, "receipt")
}

// wantError returns the expected error for a receipt.
func (g *orderedGroup) wantError(r receipt) error {
	switch {
	case len(g.last) == 0 || r.popMs != g.popMs:
		return ErrOtherPop
	case !slices.Contains(g.last, r.offset):
		return ErrNotPopped
	}
	return nil
}

func (g *orderedGroup) ack(r receipt) {
	if r.offset < g.committed {
		return // the Broker does not call Ack for committed offsets
	}
	next, err := g.orders.Ack(g.queue, r.offset, r.popMs)
	require.ErrorIs(g, err, g.wantError(r))
	if err != nil {
		return
	}
	g.acked[r.offset], g.everAcked[r.offset] = true, true
	want := int64(0)
	for _, offset := range slices.Sorted(maps.Keys(g.tries)) {
		if want = offset; !g.acked[offset] {
			break
		}
		want++
	}
	require.Equal(g, want, next)
	g.committed = next
}

func (g *orderedGroup) hide(r receipt, d time.Duration) {
	if r.offset < g.committed {
		return
	}
	until := g.clock.Now().Add(d)
	err := g.orders.Hide(g.queue, r.offset, r.popMs, until.UnixMilli())
	require.ErrorIs(g, err, g.wantError(r))
	if err == nil {
		g.visible[r.offset] = until
	}
}

// drain consumes the remaining messages.
func (g *orderedGroup) drain() {
	for len(g.window(1)) > 0 {
		g.pass(time.Minute)
		g.pop("", 6, time.Second)
		for _, offset := range slices.Backward(g.last) {
			g.ack(receipt{offset, g.popMs})
		}
	}
	for offset, wanted := range g.matches {
		require.Equal(g, wanted, g.everAcked[int64(offset)], fmt.Sprint("offset ", offset))
	}
}
