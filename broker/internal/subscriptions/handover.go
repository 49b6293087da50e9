// SPDX-License-Identifier: Apache-2.0

// handover.go: passes the subscriptions of the groups with a hold to the next master, which then need not wait for heartbeats.
// Only a master that stops or steps down lists them. A periodic list would lack the last subscriptions before a crash, and the
// next master would skip their messages. Format: docs/format/tables.md, "Leases".

package subscriptions

import (
	"maps"
	"slices"

	"rocketd/compat/fastjson"
)

// handover is a master's list of subscriptions. The members of a group that it omits are unknown.
type handover struct {
	AtMs   int64                 `json:"atMs"`
	Groups map[string]savedGroup `json:"groups"`
}

// savedGroup has durations instead of deadlines, because no member can return while there is no master.
type savedGroup struct {
	Subscriptions []savedSubscription `json:"subscriptions,omitempty"`
	WaitMs        int64               `json:"waitMs,omitempty"`   // the rest of the master's own wait for unknown members
	Uncopied      []string            `json:"uncopied,omitempty"` // see group.uncopied
}

type savedSubscription struct {
	Topic      string `json:"topic"`
	Type       string `json:"type"`
	Expression string `json:"expression"`
	AbsentMs   int64  `json:"absentMs,omitempty"` // for how long it has had no member
}

// Snapshot returns the list of a master that is handing over, or else the one that Apply has stored. It returns nil if there is none.
func (t *Table) Snapshot() ([]byte, error) {
	h := t.received.Load()
	if t.deps.HandingOver() {
		h = t.list()
	}
	if h == nil || len(h.Groups) == 0 {
		return nil, nil
	}
	return fastjson.Marshal(h)
}

func (t *Table) list() *handover {
	nowMs, graceMs := t.deps.NowMs(), t.deps.GraceMs()
	t.mu.Lock()
	t.publication.noteList(nowMs)
	names := slices.Collect(maps.Keys(t.groups))
	t.mu.Unlock()
	names = slices.DeleteFunc(names, func(name string) bool { return !t.deps.MayHold(name) })

	h := &handover{AtMs: nowMs, Groups: map[string]savedGroup{}}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, name := range names {
		if g := t.groups[name]; g != nil && g.undeclared == 0 {
			h.Groups[name] = g.save(nowMs, graceMs)
		}
	}
	return h
}

func (g *group) save(nowMs, graceMs int64) (saved savedGroup) {
	if g.resumedMs > 0 {
		saved.WaitMs = max(graceMs-(nowMs-g.resumedMs), 0)
	}
	if g.broadcasting {
		return saved // nothing is held for its members
	}
	saved.Uncopied = slices.Sorted(maps.Keys(g.uncopied))
	for name, in := range g.topics {
		for _, v := range in.variants {
			s := savedSubscription{Topic: name, Type: v.expressionType(), Expression: v.expression}
			if v.members == 0 {
				s.AbsentMs = max(nowMs-v.leftMs, 0)
			}
			if s.AbsentMs < graceMs {
				saved.Subscriptions = append(saved.Subscriptions, s)
			}
		}
	}
	return saved
}

// Apply stores a Snapshot for TakeOver, in place of the previous one. shiftMs converts its time to this Broker's clock.
func (t *Table) Apply(snapshot []byte, shiftMs int64) error {
	h := new(handover)
	if err := fastjson.Unmarshal(snapshot, h); err != nil {
		return err
	}
	h.AtMs += shiftMs
	t.received.Store(h)
	return nil
}

// TakeOver makes the stored subscriptions count like those of members that have just left. A master calls it before its first
// request. It ignores a list that is older than the grace period, because the members may have changed since.
//
// A list that is older than this process means that no running replica has taken over. A member with a new filter may have
// started while there was no master, so the groups also wait for heartbeats.
func (t *Table) TakeOver() {
	nowMs, graceMs := t.deps.NowMs(), t.deps.GraceMs()
	h := t.received.Swap(nil)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.publication.noteList(nowMs) // another replica can have a list even if this one has none
	if h == nil || max(nowMs-h.AtMs, h.AtMs-nowMs) >= graceMs {
		return
	}
	for name, saved := range h.Groups {
		if t.absent+len(saved.Subscriptions) > maxAbsent {
			continue
		}
		g := newGroup()
		g.holds = true
		if h.AtMs <= t.deps.BootMs() {
			g.resumedMs = nowMs
		} else if saved.WaitMs > 0 {
			g.resumedMs = nowMs - max(graceMs-saved.WaitMs, 0)
		}
		for _, s := range saved.Subscriptions {
			t.addAbsent(g, s.Topic, newSelector(s.Type, s.Expression), nowMs-s.AbsentMs)
		}
		for _, topic := range saved.Uncopied {
			t.expectCopy(g, name, topic)
		}
		g.added = 0 // the earlier master has published these
		t.groups[name] = g
	}
}
