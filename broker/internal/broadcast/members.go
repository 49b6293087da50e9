// SPDX-License-Identifier: Apache-2.0

// members.go: where a client starts, how an admin moves it, and when it expires.

package broadcast

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"rocketd/internal/base/run"
	"rocketd/internal/model/deletion"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

const (
	// Times are counted in sweeps, so that neither a pause of the Broker nor a jump of its clock expires a client.
	sweepInterval = 5 * time.Second
	// connectedSweeps is how long a pop shows that a client is connected. It exceeds the polling time.
	connectedSweeps = int(30 * time.Second / sweepInterval)
	// expirySweeps is how long a client that has left keeps its positions.
	expirySweeps = int(10 * time.Minute / sweepInterval)
	// undeclaredSweeps is how long after its last pop a client keeps them in a group without the attribute, connected or not.
	undeclaredSweeps = int(time.Minute / sweepInterval)
	// maxAge limits the older messages of a joining client. They are duplicates if the client was here before, and has expired.
	maxAge = time.Hour
)

// join adds a client, with the messages of the last h.AgeMs.
func (s *Service) join(h *protocol.PopBroadcastHeader, queues int32) (*reader, error) {
	r := &reader{
		group: strings.Clone(h.ConsumerGroup), topic: strings.Clone(h.Topic), clientID: strings.Clone(h.ClientID), id: readerID(h.ClientID),
		push: h.Push, queues: make([]queue, queues),
	}
	ageMs := min(max(*h.AgeMs, 0), maxAge.Milliseconds())
	r.startMs = s.nowMs() - ageMs
	r.tombstone, _ = s.Topics.Tombstone(r.topic)
	for id := range queues {
		_, start, _ := s.Store().QueueRange(r.topic, id)
		if ageMs > 0 {
			var err error
			if start, err = s.Store().OffsetByTime(r.topic, id, r.startMs, false); err != nil {
				return nil, s.ReadError(err)
			}
		}
		r.queues[id].Next = start
	}
	starts := slices.Clone(r.queues)
	added, first, err := s.add(r)
	if first {
		s.skipBacklog(r, starts)
	}
	return added, err
}

// add returns r, or the reader that a concurrent request has added. first means that r is the only one of its subscription.
func (s *Service) add(r *reader) (_ *reader, first bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	others, weight := s.readers[r.subscription], max(len(r.queues), minPositions)
	switch {
	case others[r.id] != nil:
		return others[r.id], false, nil
	case len(others) >= maxReaders:
		return nil, false, protocol.Errorf(protocol.NoPermission, "the broadcasting group %s already has %d clients in topic %s, "+
			"including those that left less than 10 minutes ago: use a further group", r.group, maxReaders, r.topic)
	case s.positions+weight > maxPositions:
		return nil, false, protocol.Errorf(protocol.NoPermission, "this broker already tracks the maximum of %d queues for broadcast clients: "+
			"use fewer clients, or topics with fewer queues", maxPositions)
	case others == nil:
		others = map[int64]*reader{}
		s.readers[r.subscription] = others
	}
	s.joins++
	others[r.id], r.join, s.positions = r, s.joins, s.positions+weight
	return r, len(others) == 1, nil
}

// skipBacklog moves the group's own offsets to the start of its first client, and reports the messages that no client gets.
func (s *Service) skipBacklog(r *reader, starts []queue) {
	for i := range starts {
		id, start := int32(i), starts[i].Next
		if from, ok := s.Offsets.Query(r.group, r.topic, id); ok && from >= 0 && from < start {
			s.Discard(diagnostics.Discard{
				Topic: r.topic, Group: r.group, Cause: diagnostics.CauseStartOffset, Client: r.clientID, Count: start - from,
				Remark: "the first client of a group with consume.mode=broadcast started after these messages",
			}, diagnostics.Place{QueueID: id, From: from, End: start})
		}
		s.advanceGroup(r.subscription, id, start)
	}
}

// advanceGroup raises the offset at which the group continues without the attribute. It never lowers it, because the group may
// be popping there already.
func (s *Service) advanceGroup(sub subscription, queueID int32, offset int64) {
	if committed, ok := s.Offsets.Query(sub.group, sub.topic, queueID); !ok || committed < offset {
		s.Offsets.Commit(sub.group, sub.topic, queueID, offset)
	}
}

// awaitDurable returns when a failover cannot make the next master start the client at a later offset.
func (s *Service) awaitDurable(ctx context.Context, r *reader) error {
	pending := func() (joins uint64, pending bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.joins, r.join > s.published
	}
	if _, waits := pending(); !waits {
		return nil
	}
	select {
	case s.publishing <- struct{}{}:
		defer func() { <-s.publishing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	joins, waits := pending()
	if !waits {
		return nil
	}
	if err := s.Publish(); err != nil {
		return protocol.Errorf(protocol.SystemError, "failed to save the start offsets of the broadcast client: %v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.published = joins
	return nil
}

// fit adapts a reader to its topic's queues, and restarts it in a recreated topic. The caller holds mu.
func (s *Service) fit(r *reader, queues int32, tombstone int64) {
	if added := int(queues) - len(r.queues); added > 0 {
		r.queues = append(r.queues, make([]queue, added)...)
	}
	if tombstone > r.tombstone {
		r.tombstone = tombstone
		for id := range r.queues {
			r.moveTo(int32(id), 0, s.nowMs())
		}
	}
}

// Reset moves all clients of a group to offsets, by queue id, or with onlyBack those that are past them. It returns when that is durable.
func (s *Service) Reset(group, topic string, offsets map[int32]int64, onlyBack bool) error {
	tombstone, _ := s.Topics.Tombstone(topic)
	s.mu.Lock()
	readers := slices.Collect(maps.Values(s.readers[subscription{group, topic}]))
	for _, r := range readers {
		for id, offset := range offsets {
			s.fit(r, id+1, tombstone)
			if q := &r.queues[id]; !onlyBack {
				r.moveTo(id, offset, s.nowMs())
			} else if q.Next > offset {
				r.moveTo(id, min(offset, q.committed()), s.nowMs())
			}
		}
	}
	s.mu.Unlock()
	if len(readers) == 0 {
		return nil
	}
	for _, r := range readers {
		s.wake(r)
	}
	return s.Publish()
}

// Forget drops the clients of a deleted group. Those of a deleted topic stay, so that they get all messages of its successor.
func (s *Service) Forget(deleted deletion.Target) {
	if deleted.IsGroup {
		s.mu.Lock()
		defer s.mu.Unlock()
		maps.DeleteFunc(s.readers, func(sub subscription, _ map[int64]*reader) bool { return sub.group == deleted.Name })
	}
}

// Run expires clients, and advances their groups' offsets, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	for run.Sleep(ctx, s.Clock, sweepInterval); ctx.Err() == nil; run.Sleep(ctx, s.Clock, sweepInterval) {
		for _, sub := range s.subscriptions() {
			s.sweep(sub)
		}
		s.recount()
	}
	return nil
}

func (s *Service) subscriptions() []subscription {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.readers))
}

// members returns the client ids of a group's heartbeats, unless the group has stopped subscribing to the topic.
func (s *Service) members(sub subscription) map[string]bool {
	ids := map[string]bool{}
	info, ok := s.Consumers.Group(sub.group)
	if ok {
		_, ok = info.Subscription(sub.topic)
	}
	if ok {
		for _, id := range info.ClientIDs() {
			ids[id] = true
		}
	}
	return ids
}

// connected also covers a client whose heartbeat has not reached a new master yet.
func (r *reader) connected(members map[string]bool) bool {
	return members[r.clientID] || r.idle < connectedSweeps
}

func (s *Service) sweep(sub subscription) {
	members, declared := s.members(sub), s.Declared(sub.group)
	tombstone, _ := s.Topics.Tombstone(sub.topic)
	s.mu.Lock()
	maps.DeleteFunc(s.readers[sub], func(_ int64, r *reader) bool {
		s.fit(r, 0, tombstone)
		if r.idle, r.absent = r.idle+1, r.absent+1; r.connected(members) {
			r.absent = 0
		}
		return r.absent > expirySweeps || (!declared && r.idle > undeclaredSweeps)
	})
	if len(s.readers[sub]) == 0 {
		delete(s.readers, sub)
	}
	s.mu.Unlock()
	if _, exists := s.Topics.Get(sub.topic); exists {
		for id, offset := range s.slowest(sub, members) {
			s.advanceGroup(sub, id, offset)
		}
	}
}

func (s *Service) recount() {
	s.mu.Lock()
	defer s.mu.Unlock()
	unacked := 0
	s.positions = 0
	for _, readers := range s.readers {
		for _, r := range readers {
			s.positions += max(len(r.queues), minPositions)
			unacked += r.unacked()
		}
	}
	s.crowded = unacked > maxTotalUnacked
}
