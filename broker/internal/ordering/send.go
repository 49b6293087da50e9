// SPDX-License-Identifier: Apache-2.0

// send.go: accepts a Proxy's send only in the queue that the active placement gives its message group, and serves GET_PLACEMENT(9462).
// Outcomes: PlacementChanged, with the placement unless it is still changing; 9462: Success, TopicNotExist.

package ordering

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/placement"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// maxSendWait is how long a send waits for a check or a change. Producers give up after 3 s.
const maxSendWait = time.Second

// MustWait reports whether a send must call Await first.
func (s *Service) MustWait(req *protocol.Command, name string) bool {
	claim, ok := placement.ClaimOf(req)
	if !ok {
		return false
	}
	if _, exists := s.Topics.Get(name); !exists {
		return false
	}
	t, queues := s.topic(name), s.writeQueues(name)
	if st := t.state.Load(); !st.isActive() && st.Placement.Version == claim.Version {
		s.activate(t, claim.Version) // a Proxy learns only active versions
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.used, t.local = true, claim.Local
	st := t.state.Load()
	switch {
	case t.closed || !st.isActive():
		return true
	case claim.Version > st.Placement.Version && claim.Version != t.checkedClaim:
		t.claim = claim.Version
		return true
	case st.Placement.Version == 0:
		return !t.checkedInUse
	}
	return t.checkedQueues != neverChecked && t.checkedQueues != queues && st.Placement.On(s.BrokerName) != queues
}

// Await returns when the topic's placement is up to date, or after maxSendWait.
func (s *Service) Await(ctx context.Context, req *protocol.Command, name string) {
	if !s.MustWait(req, name) {
		return
	}
	ctx, cancel := clockwork.WithTimeout(ctx, s.Clock, maxSendWait)
	defer cancel()
	for ctx.Err() == nil {
		changed := s.topic(name).changed.Changed()
		if !s.MustWait(req, name) {
			return
		}
		s.kick.Notify()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Ticket lets a send be stored while its version lasts. The zero value is that of a send without a placement.
type Ticket struct {
	topic   *topic
	version int64
}

// Admit checks the queue of a send.
func (s *Service) Admit(c *remoting.Call, h *protocol.SendHeader) (Ticket, error) {
	claim, ok := placement.ClaimOf(c.Request())
	if !ok {
		return Ticket{}, nil
	}
	if _, exists := s.Topics.Get(h.Topic); !exists {
		return Ticket{}, nil
	}
	t := s.topic(h.Topic)
	st := t.state.Load()
	if !st.isActive() {
		return Ticket{}, t.changingError()
	}
	p := &st.Placement
	misplaced := claim.Version > p.Version // the topic has been created again
	if !misplaced && len(p.Queues) > 0 {
		group, _ := message.Property(h.Properties, message.PropShardingKey)
		broker, queueID := p.Locate(group)
		misplaced = broker != s.BrokerName || queueID != h.QueueID
	}
	if misplaced {
		p.AddTo(c)
		return Ticket{}, protocol.Errorf(protocol.PlacementChanged, "the queues of the topic %s have changed", h.Topic)
	}
	return Ticket{t, p.Version}, nil
}

// Begin must precede the append. Unless it fails, End must follow it.
func (k Ticket) Begin() error {
	t := k.topic
	if t == nil {
		return nil
	}
	t.mu.Lock()
	open := !t.closed && t.state.Load().Placement.Version == k.version
	if open {
		t.storing++
	}
	t.mu.Unlock()
	if !open {
		return t.changingError()
	}
	return nil
}

// End lets a seal proceed.
func (k Ticket) End() {
	t := k.topic
	if t == nil {
		return
	}
	t.mu.Lock()
	t.storing--
	last := t.closed && t.storing == 0
	t.mu.Unlock()
	if last {
		t.changed.Notify()
	}
}

func (t *topic) changingError() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failure != nil {
		return protocol.Errorf(protocol.PlacementChanged, "a change of the queues of the topic %s cannot be completed: %v", t.name, t.failure)
	}
	return protocol.Errorf(protocol.PlacementChanged, "the queues of the topic %s are being changed", t.name)
}

// Get serves GET_PLACEMENT, which a Proxy sends when a send has failed. The response lacks the placement while that is changing.
func (s *Service) Get(ctx context.Context, c *remoting.Call, h *protocol.PlacementHeader) (*protocol.Empty, error) {
	if err := s.CheckMaster(); err != nil {
		return nil, err
	}
	if _, exists := s.Topics.Get(h.Topic); !exists {
		return nil, rpc.TopicNotExist(h.Topic)
	}
	t := s.topic(h.Topic)
	t.mu.Lock()
	t.requested = true // the loop limits the rate, and the Proxy repeats its request
	t.mu.Unlock()
	s.kick.Notify()
	s.Await(ctx, c.Request(), h.Topic)
	if st := t.state.Load(); st.isActive() && st.Placement.Version > 0 {
		st.Placement.AddTo(c)
	}
	return nil, nil
}
