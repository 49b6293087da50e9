// SPDX-License-Identifier: Apache-2.0

// guard.go: compares a request with the filters of its group's other members. read.go reads a queue with the result.

package subscriptions

import (
	"slices"

	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Guard reads the queues for one request.
type Guard struct {
	table                  *Table
	group, topic, clientID string
	peer                   uint64 // see queueKey
	holds                  bool
	filters
	// origins replaces filters in the retry topic of push consumers, which has the messages of all their topics.
	origins map[string]*filters

	retry  string // the topic in which messages are set aside, or "" if the reader waits at them
	peek   bool
	logEnd int64 // later copies may be for a filter that this Guard does not know

	dropped, moved int
}

// filters are the expressions of a group for one topic, as one member sees them.
type filters struct {
	own     *selector
	wanted  []*selector // the expressions whose messages must not be passed over
	former  []former
	unknown bool // the group may have members with further expressions
}

// former is an expression whose last member is gone. The messages that were stored until endMs had been kept for it.
type former struct {
	*selector
	endMs int64
}

// missed reports whether a message was stored in time for the expression. A retry was, however late it is stored again.
func (f former) missed(topic string, rec []byte) bool {
	return message.RecordStoreTimestamp(rec) <= f.endMs || message.IsRetryTopic(topic)
}

var (
	// unknownMember stands for the filters that are about to arrive; see awaitsFilters.
	unknownMember = &selector{}
	// nothing is the filter of a member for a topic that it does not subscribe to.
	nothing = &selector{}
)

// Guard returns nil if a request cannot pass over a message that a member subscribes to. requested is the subscription
// in the request, or nil if it has none.
func (t *Table) Guard(name, topic string, peer uint64, holds bool, requested *protocol.SubscriptionData) *Guard {
	return t.guardIfNeeded(name, topic, peer, holds, false, requested)
}

// PopGuard is Guard for a pop. Popped has recorded its expression, so it differs from its member's only if that is newer.
func (t *Table) PopGuard(name, topic string, peer uint64, holds bool, requested *protocol.SubscriptionData) *Guard {
	return t.guardIfNeeded(name, topic, peer, holds, true, requested)
}

func (t *Table) guardIfNeeded(name, topic string, peer uint64, holds, pops bool, requested *protocol.SubscriptionData) *Guard {
	if (!holds && !t.differs(name, topic)) || message.IsRetryTopic(topic) {
		return nil
	}
	if holds {
		if t.learn(name, topic); t.agrees(name, topic, peer, requested) {
			return nil
		}
	}
	if guard := t.guard(name, topic, peer, holds, pops, requested); guard.wanted != nil || guard.former != nil || guard.unknown {
		return guard
	}
	return nil
}

// AsideGuard is PopGuard for a pop that finds messages in a set-aside queue. These can outlast the filter that they wait for.
func (t *Table) AsideGuard(name, topic string, peer uint64, requested *protocol.SubscriptionData) *Guard {
	return t.guard(name, topic, peer, true, true, requested)
}

// agrees reports whether a request has the only filter that its group has had lately. It does not allocate.
func (t *Table) agrees(name, topic string, peer uint64, requested *protocol.SubscriptionData) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.groups[name]
	if g == nil || t.awaitsFilters(g, topic) {
		return false
	}
	in := g.topics[topic]
	if in == nil {
		return true
	}
	if len(in.variants) != 1 {
		return len(in.variants)+len(in.former) == 0
	}
	only := in.variants[0]
	if len(in.former) > 1 || (len(in.former) == 1 && in.former[0] != only) {
		return false
	}
	if requested == nil {
		return g.subscription(peer, topic) != nil
	}
	if only.selector == everything && requested.SubString == "" {
		return true
	}
	return only.expression == requested.SubString && (only.sql == nil) == filter.IsTag(requested.ExpressionType)
}

// Differs reports whether a group has more than one filter for a topic, with or without members.
func (t *Table) Differs(name, topic string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.groups[name]
	return g != nil && g.topics[topic] != nil && len(g.topics[topic].variants) > 1
}

// MayMatch returns a function that reports whether a tag hash can match any filter that a group has had lately for a topic. It
// returns nil if these are not known.
func (t *Table) MayMatch(name, topic string) func(tagsCode int64) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.groups[name]
	if g == nil || g.topics[topic] == nil || len(g.topics[topic].variants) == 0 || t.awaitsFilters(g, topic) {
		return nil
	}
	var all []*selector
	for _, v := range slices.Concat(g.topics[topic].variants, g.topics[topic].former) {
		all = append(all, v.selector)
	}
	return func(tagsCode int64) bool {
		return slices.ContainsFunc(all, func(s *selector) bool { return s.mayMatch(tagsCode) })
	}
}

// read locks the table for reading and returns a group, which it adds if necessary.
func (t *Table) read(name string) (g *group, unlock func()) {
	t.mu.RLock()
	if g = t.groups[name]; g != nil {
		return g, t.mu.RUnlock
	}
	t.mu.RUnlock()
	return t.lock(name), t.mu.Unlock
}

func (t *Table) guard(name, topic string, peer uint64, holds, pops bool, requested *protocol.SubscriptionData) *Guard {
	guard := &Guard{table: t, group: name, topic: topic, holds: holds, own: everything, logEnd: t.deps.Aside.logEnd()}
	g, unlock := t.read(name)
	defer unlock()
	var declared, superseded *variant
	if s := g.subscription(peer, topic); s != nil {
		m := g.members[peer]
		declared, guard.own, guard.clientID = s.variant, s.variant.selector, m.clientID
		// All pull consumers of the C++ and NewLife clients declare *, whatever they pull with.
		if placeholder := m.active && declared.selector == everything; !pops && (declared.members == 1 || placeholder) {
			superseded = declared
		}
	}
	if requested != nil {
		guard.own = newSelector(requested.ExpressionType, requested.SubString)
	}
	if !g.broadcasting {
		guard.filters = t.filtersOf(g, topic, guard.own, superseded, holds)
	} else if !holds && declared != nil {
		guard.peer, guard.wanted = peer, []*selector{guard.own}
	}
	return guard
}

// RetryGuard is Guard for a pull from the group's own retry topic, whose messages the client does not filter. The group must hold.
func (t *Table) RetryGuard(name string, queueID int32, peer uint64) *Guard {
	t.follow()
	topic := message.RetryTopic(name)
	needed, logEnd := t.deps.Aside.IsQueue(topic, queueID), t.deps.Aside.logEnd()
	g, unlock := t.read(name)
	defer unlock()
	for _, in := range g.topics {
		needed = needed || len(in.variants) > 1
	}
	if !needed || g.broadcasting {
		return nil
	}
	guard := &Guard{table: t, group: name, topic: topic, holds: true, logEnd: logEnd, origins: map[string]*filters{}}
	m := g.members[peer]
	undeclared := m == nil || m.topics == nil
	guard.filters = filters{own: nothing, unknown: undeclared || t.awaitsFilters(g, topic)}
	for origin := range g.topics {
		own := nothing
		if s := g.subscription(peer, origin); s != nil && !s.variant.isRejected() {
			own = s.variant.selector
		}
		f := t.filtersOf(g, origin, own, nil, true)
		if undeclared { // the member may want the message itself
			f.wanted, f.unknown = nil, true
		}
		guard.origins[origin] = &f
	}
	return guard
}

// filtersOf returns the filters of a group beside own. superseded is a declared one that own replaces, or nil. It requires mu.
func (t *Table) filtersOf(g *group, topic string, own *selector, superseded *variant, holds bool) filters {
	graceMs := t.deps.GraceMs()
	f, sinceMs := filters{own: own, unknown: holds && t.awaitsFilters(g, topic)}, t.deps.NowMs()-graceMs
	in := g.topics[topic]
	if in == nil {
		return f
	}
	for _, v := range in.variants {
		switch {
		case v.key == own.key:
			if f.own = v.selector; !holds { // the group's subscription can be narrower than the member's
				f.wanted = append(f.wanted, v.selector)
			}
		case v == superseded:
		case v.members > 0 || (holds && v.leftMs > sinceMs):
			f.wanted = append(f.wanted, v.selector)
		}
	}
	for _, v := range in.former {
		if holds && v.key != own.key {
			f.former = append(f.former, former{v.selector, v.endMs(graceMs)})
		}
	}
	return f
}

// SetAsideIn makes the reader move on from a message that only other members want, after a copy to one of the group's retry
// topics. A peek stores nothing. While this Broker cannot store copies, the reader still waits.
func (g *Guard) SetAsideIn(retry string, peek bool) {
	if g.holds && g.table.deps.Aside.available() {
		g.retry, g.peek = retry, peek
	}
}

// Subscribes reports whether the requesting member subscribes to a message.
func (g *Guard) Subscribes(rec []byte) bool { return g.own.matches(tagAndProperties(rec)) }

// Dropped returns how many of the messages that the last Get has returned the client will filter out.
func (g *Guard) Dropped() int { return g.dropped }

// Moved returns how many messages the last Get has passed because they are set aside or dead letters.
func (g *Guard) Moved() int { return g.moved }
