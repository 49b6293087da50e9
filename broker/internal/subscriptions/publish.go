// SPDX-License-Identifier: Apache-2.0

// publish.go: keeps the lists of handover.go from lacking a subscription. While a replica or a disk may have a list, the request
// that adds a subscription returns only when each such list includes it or is deleted.

package subscriptions

import (
	"rocketd/internal/model/failure"
	"rocketd/protocol"
)

// publication is guarded by Table.mu.
type publication struct {
	added     int64 // counts the added subscriptions
	published int64 // every list has the subscriptions up to this count
	lists     int64 // counts the lists since all were last deleted
	listedMs  int64 // the time of the newest list
}

func (p *publication) noteList(nowMs int64) { p.lists, p.listedMs = p.lists+1, nowMs }

func (p *publication) noteAddition(g *group) {
	p.added++
	g.added = p.added
}

// Unpublished reports whether the next master may take over with a list that lacks a subscription of a group.
func (t *Table) Unpublished(name string) bool { return t.lastUnpublished(name) > 0 }

// lastUnpublished returns the number of a group's last addition if a list may lack it, and otherwise 0.
func (t *Table) lastUnpublished(name string) int64 {
	expiredMs := t.deps.NowMs() - 2*t.deps.GraceMs() // TakeOver's limit, with a margin for the list's time in transit
	t.mu.RLock()
	defer t.mu.RUnlock()
	p, g := &t.publication, t.groups[name]
	if p.lists == 0 || p.listedMs < expiredMs || g == nil || !g.holds || g.broadcasting || g.added <= p.published {
		return 0
	}
	return g.added
}

// Publish returns when no list lacks a group's current subscriptions. It blocks only if Unpublished. After an error the
// subscriptions still count on this Broker.
func (t *Table) Publish(name string) error {
	added := t.lastUnpublished(name)
	for done := added == 0; !done; { // a running attempt may have begun before the addition
		if _, err, _ := t.publishing.Do("", func() (any, error) { return nil, t.publishOnce() }); err != nil {
			return failure.Replicas.Errorf(protocol.SystemBusy, "failed to save a new subscription of the group %s for subscription.hold: %v", name, err)
		}
		t.mu.RLock()
		done = t.publication.published >= added
		t.mu.RUnlock()
	}
	return nil
}

// publishOnce makes one attempt, which concurrent requests share.
func (t *Table) publishOnce() error {
	p := &t.publication
	t.mu.RLock()
	added, lists := p.added, p.lists
	t.mu.RUnlock()
	if err := t.deps.Publish(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p.published = added
	if p.lists == lists { // no Snapshot has returned a list meanwhile, so all are deleted
		p.lists = 0
	}
	return nil
}
