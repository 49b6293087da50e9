// SPDX-License-Identifier: Apache-2.0

// Package subscriptions knows the subscription of each member of a consumer group. While members disagree, as in a
// rolling deployment, it holds a queue at a message that only another member subscribes to, or else counts that
// message as skipped. Apache RocketMQ keeps one subscription per group (LEDGER.md, subscription-hold).
//
// table.go: the members and their subscriptions, from heartbeats and pops.
package subscriptions

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/jonboulle/clockwork"
	"golang.org/x/sync/singleflight"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/failure"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	// maxAbsent limits the subscriptions that are kept without a member. Further ones get no grace period.
	maxAbsent = 100_000
	// A holding group keeps the last maxFormer expressions of a topic for formerTTLMs after their grace period, to count the
	// messages that they did not get.
	maxFormer   = 8
	formerTTLMs = 3_600_000
)

// Deps are the dependencies of a Table.
type Deps struct {
	Clock   clockwork.Clock
	Cluster func() Cluster
	NowMs   func() int64
	BootMs  func() int64 // the start of the process, which outlives a change of the role
	GraceMs func() int64
	Holds   func(group string) bool
	// MayHold is like Holds, but also true for a group that does not exist yet.
	MayHold func(group string) bool
	// MayHaveMembers reports whether a group that this Broker has not heard from may be running, as after a restart.
	MayHaveMembers func(group string) bool
	// HasUnknownGroups reports whether the other masters of a new topic have yet to name the groups that read it.
	HasUnknownGroups func(topic string) bool
	Discard          func(diagnostics.Discard, diagnostics.Place)
	// HandingOver reports whether this Broker is a master that stops or steps down.
	HandingOver func() bool
	// Publish returns when a new Snapshot has replaced the earlier ones on every replica that may become master, including this one.
	Publish func() error
}

// Table has the subscriptions of all groups. It is safe for concurrent use.
type Table struct {
	deps       Deps
	differing  atomic.Int64 // topics whose members disagree; while it is 0, a group without a hold needs no lookup
	received   atomic.Pointer[handover]
	queries    singleflight.Group // by connection and group
	publishing singleflight.Group

	mu          sync.RWMutex
	groups      map[string]*group
	absent      int // variants without members
	publication publication
}

type group struct {
	members      map[uint64]*member // by connection id
	topics       map[string]*topic
	broadcasting bool
	holds        bool  // as of the last heartbeat or pop
	undeclared   int   // members whose heartbeats have all omitted the subscriptions
	resumedMs    int64 // when the first request came, if other members may have been running then; otherwise 0
	added        int64 // publication.added after the group's last new subscription

	// uncopied has the topics whose subscriptions another master has yet to supply, each with the function that requests them once.
	uncopied  map[string]func()
	scaledOut map[string]bool // the topics that are or were in uncopied
}

type member struct {
	clientID string
	seenMs   int64
	topics   map[string]*subscription // nil until a heartbeat has subscriptions
	outdated atomic.Bool              // a pull had a newer version than the last heartbeat with subscriptions
}

type subscription struct {
	declared *protocol.SubscriptionData // from the last heartbeat
	since    int64                      // the SubVersion with which the member changed its expression, or 0
	variant  *variant                   // that of declared, unless a later pop had another expression
}

type topic struct {
	variants []*variant
	live     int        // variants with members
	former   []*variant // those that have lost their last member, oldest first
	queues   map[queueKey]*queue
}

// variant is one of the expressions with which a group subscribes to a topic.
type variant struct {
	*selector
	members int
	leftMs  int64 // when a member with this expression last left, or popped without being a member
	idleMs  int64 // when it was last found without members
}

// endMs returns until when the messages of a variant without members are held.
func (v *variant) endMs(graceMs int64) int64 { return max(v.idleMs, v.leftMs+graceMs) }

// New returns an empty table.
func New(deps Deps) *Table { return &Table{deps: deps, groups: map[string]*group{}} }

func newGroup() *group { return &group{members: map[uint64]*member{}, topics: map[string]*topic{}} }

// lock locks the table and returns a group, which it adds if necessary.
func (t *Table) lock(name string) *group {
	t.mu.Lock()
	if g := t.groups[name]; g != nil {
		return g
	}
	t.mu.Unlock()
	g := newGroup()
	if t.deps.Holds(name) && t.deps.MayHaveMembers(name) {
		g.resumedMs = t.deps.NowMs()
	}
	t.mu.Lock()
	if t.groups[name] == nil {
		t.groups[strings.Clone(name)] = g
	}
	return t.groups[name]
}

// Heartbeat records a member's subscriptions, and reports whether the client must send them because it has omitted them.
func (t *Table) Heartbeat(peer uint64, clientID string, data protocol.ConsumerData, withoutSub bool) (resend bool) {
	nowMs, holds := t.deps.NowMs(), t.deps.Holds(data.GroupName)
	g := t.lock(data.GroupName)
	defer t.mu.Unlock()
	if withoutSub && g.members[peer] == nil {
		t.publication.noteAddition(g) // the member may subscribe to anything
	}
	m := g.join(peer)
	m.clientID, m.seenMs, g.broadcasting, g.holds = clientID, nowMs, data.MessageModel == protocol.Broadcasting, holds
	if withoutSub {
		return holds && (m.topics == nil || m.outdated.Load())
	}
	m.outdated.Store(false)
	t.declareAll(g, m, data, nowMs)
	return false
}

// join returns a member, which it adds if necessary.
func (g *group) join(peer uint64) *member {
	if g.members[peer] == nil {
		g.members[peer] = new(member)
		g.undeclared++
	}
	return g.members[peer]
}

// declareAll replaces the subscriptions of a member.
func (t *Table) declareAll(g *group, m *member, data protocol.ConsumerData, nowMs int64) {
	if m.topics == nil {
		m.topics = map[string]*subscription{}
		g.undeclared--
	}
	listed := make(map[string]bool, len(data.SubscriptionDataSet))
	for i := range data.SubscriptionDataSet {
		sub := &data.SubscriptionDataSet[i]
		// Java's DefaultMQPullConsumer declares * with version 0, whatever it pulls with.
		placeholder := data.ConsumeType == protocol.ConsumeActively && sub.SubVersion == 0
		if !placeholder && !message.IsRetryTopic(sub.Topic) {
			listed[sub.Topic] = true
			t.declare(g, m, sub)
		}
	}
	for name := range m.topics {
		if !listed[name] {
			t.unsubscribe(g, m, name, nowMs)
		}
	}
}

func (t *Table) declare(g *group, m *member, sub *protocol.SubscriptionData) {
	s := m.topics[sub.Topic]
	switch {
	case s == nil:
		s = new(subscription)
		m.topics[sub.Topic] = s
	case s.declared.SubString == sub.SubString && s.declared.ExpressionType == sub.ExpressionType:
		s.declared = sub
		return
	default:
		s.since = sub.SubVersion
	}
	s.declared = sub
	t.assign(g, g.topic(sub.Topic), s, newSelector(sub.ExpressionType, sub.SubString))
}

func (g *group) topic(name string) *topic {
	if g.topics[name] == nil {
		g.topics[strings.Clone(name)] = new(topic)
	}
	return g.topics[name]
}

// assign gives a subscription another expression. The member has given up the former one, so that gets no grace period.
func (t *Table) assign(g *group, in *topic, s *subscription, to *selector) {
	former := s.variant
	s.variant = t.variant(g, in, to)
	t.count(g, in, s.variant, 1)
	if former != nil {
		t.count(g, in, former, -1)
	}
}

// variant returns the variant for an expression that is being declared.
func (t *Table) variant(g *group, in *topic, of *selector) *variant {
	if i := slices.IndexFunc(in.variants, func(v *variant) bool { return v.key == of.key }); i >= 0 {
		v := in.variants[i]
		if v.members == 0 && t.deps.NowMs()-v.leftMs > t.deps.GraceMs()/2 {
			t.publication.noteAddition(g) // in a list, it could expire before the member's next heartbeat
		}
		return v
	}
	t.publication.noteAddition(g)
	t.absent++
	in.variants = append(in.variants, &variant{selector: of})
	return in.variants[len(in.variants)-1]
}

// count changes the number of a variant's members, and the counters that depend on it.
func (t *Table) count(g *group, in *topic, v *variant, delta int) {
	differed, change := in.live > 1, min(v.members+delta, 1)-min(v.members, 1)
	v.members, in.live, t.absent = v.members+delta, in.live+change, t.absent-change
	if differs := in.live > 1; differs != differed {
		t.differing.Add(int64(change))
	}
	if in.former = slices.DeleteFunc(in.former, func(old *variant) bool { return old.key == v.key }); v.members == 0 && g.holds {
		v.idleMs, in.former = t.deps.NowMs(), append(in.former[max(len(in.former)+1-maxFormer, 0):], v)
	}
	if v.members == 0 && (v.leftMs == 0 || t.absent > maxAbsent) {
		in.variants = slices.DeleteFunc(in.variants, func(other *variant) bool { return other == v })
		t.absent--
	}
}

func (t *Table) unsubscribe(g *group, m *member, topic string, nowMs int64) {
	v := m.topics[topic].variant
	v.leftMs = nowMs
	t.count(g, g.topics[topic], v, -1)
	delete(m.topics, topic)
}

// Popped records the expression of a new pop. A gRPC client declares a change only minutes later, and Apache RocketMQ's
// Proxy forwards no heartbeats.
func (t *Table) Popped(peer uint64, h *protocol.PopHeader, holds bool) {
	if !holds && !t.differs(h.ConsumerGroup, h.Topic) {
		return
	}
	nowMs, with := t.deps.NowMs(), newSelector(h.ExpressionType, h.Expression)
	g := t.lock(h.ConsumerGroup)
	defer t.mu.Unlock()
	g.holds = holds
	if s := g.subscription(peer, h.Topic); s != nil {
		t.assign(g, g.topics[h.Topic], s, with)
	} else if holds {
		t.addAbsent(g, h.Topic, with, nowMs)
	}
}

// addAbsent makes an expression count for the grace period from leftMs on, even without a member.
func (t *Table) addAbsent(g *group, topic string, with *selector, leftMs int64) {
	in := g.topic(topic)
	v := t.variant(g, in, with)
	v.leftMs = leftMs
	t.count(g, in, v, 0)
}

// differs reports whether the members of a group have different expressions for a topic.
func (t *Table) differs(name, topic string) bool {
	if t.differing.Load() == 0 {
		return false
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	g := t.groups[name]
	return g != nil && g.topics[topic] != nil && g.topics[topic].live > 1
}

func (g *group) subscription(peer uint64, topic string) *subscription {
	if m := g.members[peer]; m != nil {
		return m.topics[topic]
	}
	return nil
}

// Leave removes a member. Its subscriptions count for the grace period, in which it may restart or reconnect.
func (t *Table) Leave(name string, peer uint64) {
	nowMs := t.deps.NowMs()
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[name]; g != nil && g.members[peer] != nil {
		t.leave(g, peer, nowMs)
	}
}

func (t *Table) leave(g *group, peer uint64, nowMs int64) {
	m := g.members[peer]
	if m.topics == nil {
		g.undeclared--
	}
	for topic := range m.topics {
		t.unsubscribe(g, m, topic, nowMs)
	}
	delete(g.members, peer)
}

// Expire removes the members whose last heartbeat is older than beforeMs, and the state that is no longer needed. A group
// with a hold stays, so that only its first request to this Broker starts a wait for its members.
func (t *Table) Expire(beforeMs int64) {
	nowMs, graceMs := t.deps.NowMs(), t.deps.GraceMs()
	var empty, expected []string
	t.mu.Lock()
	for name, g := range t.groups {
		for peer, m := range g.members {
			if m.seenMs < beforeMs {
				t.leave(g, peer, nowMs)
			}
		}
		maps.DeleteFunc(g.topics, func(_ string, in *topic) bool {
			before := len(in.variants)
			in.variants = slices.DeleteFunc(in.variants, func(v *variant) bool { return v.members == 0 && nowMs-v.leftMs >= graceMs })
			t.absent -= before - len(in.variants)
			maps.DeleteFunc(in.queues, func(_ queueKey, q *queue) bool { return nowMs-q.lastMs > queueTTLMs })
			in.former = slices.DeleteFunc(in.former, func(v *variant) bool { return nowMs-v.endMs(graceMs) > formerTTLMs })
			return len(in.variants)+len(in.former)+len(in.queues) == 0
		})
		if len(g.uncopied) > 0 {
			expected = append(expected, name)
		} else if len(g.members)+len(g.topics) == 0 {
			empty = append(empty, name)
		}
	}
	t.mu.Unlock()
	empty = append(slices.DeleteFunc(empty, t.deps.Holds), slices.DeleteFunc(expected, t.deps.MayHold)...)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range empty {
		if g := t.groups[name]; g != nil && len(g.members)+len(g.topics) == 0 {
			delete(t.groups, name)
		}
	}
}

var (
	errNoSubscription = failure.OtherSubscription.Errorf(protocol.SubscriptionNotExist,
		"the consumer's subscription not exist: with subscription.hold, each connection must send its own heartbeat")
	errNewerVersion = failure.OtherSubscription.Errorf(protocol.SubscriptionNotLatest, notLatest)
)

const notLatest = "the consumer's subscription not latest"

// Own returns the subscription that a member has declared, for a pull that carries none. Clients filter by tag again, so
// serving any other subscription could make this member drop messages.
func (t *Table) Own(peer uint64, h *protocol.PullHeader) (*protocol.SubscriptionData, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var s *subscription
	g := t.groups[h.ConsumerGroup]
	if g != nil {
		s = g.subscription(peer, h.Topic)
	}
	switch {
	case s == nil:
		return nil, errNoSubscription
	case h.SubVersion > s.declared.SubVersion:
		g.members[peer].outdated.Store(true) // a V2 heartbeat omits subscriptions of which only the version has changed
		return nil, errNewerVersion
	case h.SubVersion != 0 && h.SubVersion < s.since: // the Go client always sends 0
		g.members[peer].outdated.Store(true)
		return nil, failure.OtherSubscription.Errorf(protocol.SubscriptionNotLatest, notLatest)
	}
	return s.declared, nil
}
