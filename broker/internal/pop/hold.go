// SPDX-License-Identifier: Apache-2.0

// hold.go: pops of a group whose members subscribe differently. With subscription.hold a pop stops at a message that
// only another member subscribes to, and wakes a pop of that member.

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

// wakeFilter returns the filter of a parked pop. With a guard it compares the tag itself: a pop that is held at a tag
// with the same hash would otherwise be woken in place of the subscriber.
func (t *request) wakeFilter() Filter {
	if t.guard != nil && t.filter.Tags != nil {
		return Filter{Tags: t.filter.Tags, Record: t.guard.Subscribes}
	}
	return t.filter
}

func (t *request) get(r store.GetRequest) (*store.Batch, error) {
	if t.guard == nil {
		return t.getOwn(r)
	}
	batch, held, err := t.guard.Get(t.getOwn, r)
	if held != nil {
		t.held = append(t.held, *held)
	}
	return batch, err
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
