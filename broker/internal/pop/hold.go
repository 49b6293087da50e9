// SPDX-License-Identifier: Apache-2.0

// hold.go: pops of a group whose members subscribe differently. With subscription.hold a pop sets a message aside that
// only another member subscribes to. An ordered pop, and any pop in a set-aside queue, stops there and wakes a pop of that member.

package pop

import (
	"slices"
	"time"

	"rocketd/protocol"
	"rocketd/store"
)

// Guard reads the queues for one pop; see subscriptions.Guard.
type Guard interface {
	Get(read func(store.GetRequest) (*store.Batch, error), r store.GetRequest) (batch *store.Batch, held *store.Arrival, err error)
	Subscribes(rec []byte) bool
	SetAsideIn(retry string, peek bool)
	Moved() int
}

// heldRecheck is how long a pop is parked at a held message before the subscriptions are compared again.
const heldRecheck = time.Second

// guard must precede the reads. first is false when a parked request runs again.
func (s *Service) guard(peer uint64, h *protocol.PopHeader, first, peek bool) (Guard, error) {
	if s.Guard == nil {
		return nil, nil
	}
	return s.Guard(peer, h, first, peek)
}

// filter returns the filter of a pop. A rejected expression still counts as its member's, so that other members keep its messages.
func (s *Service) filter(peer uint64, h *protocol.PopHeader, first, peek bool) (Filter, error) {
	match, err := s.Filter(h)
	if err != nil {
		_, _ = s.guard(peer, h, first, peek) // the client retries after either error
	}
	return match, err
}

// wakeFilter returns the filter of a parked pop. With a guard it compares the tag itself: a pop that is held at a tag
// with the same hash would otherwise be woken in place of the subscriber.
func (t *request) wakeFilter() Filter {
	if t.guard != nil && t.filter.Tags != nil {
		return Filter{Tags: t.filter.Tags, Record: t.guard.Subscribes}
	}
	return t.filter
}

func (t *request) get(r store.GetRequest) (*store.Batch, error) {
	if t.guard == nil && t.inAside && (!t.peek || t.notifies) && t.s.AsideGuard != nil {
		t.guard = t.s.AsideGuard(t.peer, t.h)
	}
	if t.guard == nil {
		return t.getOwn(r)
	}
	if retry := t.asideTopic(r.Topic); retry != "" {
		t.guard.SetAsideIn(retry, t.peek)
	}
	batch, held, err := t.guard.Get(t.getOwn, r)
	if t.moved = t.guard.Moved(); held != nil {
		t.held = append(t.held, *held)
	}
	return batch, err
}

// asideTopic returns the retry topic in which the messages of a topic are set aside, or "" if that would break their order.
func (t *request) asideTopic(topic string) string {
	if group, ok := t.s.Groups.Get(t.h.ConsumerGroup); t.ordered || !ok || group.ConsumeMessageOrderly {
		return ""
	}
	if topic != t.h.Topic {
		return topic
	}
	return t.retryTopics[0]
}

func (t *request) isHeldIn(topic string) bool {
	return slices.ContainsFunc(t.held, func(a store.Arrival) bool { return a.Topic == topic })
}

func (t *request) isHeldAt(q Queue) bool {
	return slices.ContainsFunc(t.held, func(a store.Arrival) bool { return a.QueueID == q.QueueID && a.Topic == q.Topic })
}

// wakeSubscribers wakes a pop for each held message. The queues must be unlocked.
func (t *request) wakeSubscribers() {
	for _, a := range t.held {
		t.s.Parked.WakeMatching(a, t.h.ConsumerGroup)
	}
}
