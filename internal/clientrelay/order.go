// SPDX-License-Identifier: Apache-2.0

// order.go: relays a request after the connection's earlier one-way requests for the same queue. Clients commit offsets and
// unlock queues one-way, and query or lock right afterwards. Commits, locks and unlocks never overtake those requests, and
// other requests only after maxOrderWait. Queues do not wait for each other, so an unreachable Broker stalls only its own.

package clientrelay

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

const (
	// maxOrderWait leaves a request time to complete before its client gives up.
	maxOrderWait = time.Second
	// maxCommitLag is the wait after which a one-way commit is omitted if the next request of its queue overwrites it. Each
	// commit takes a round trip, so the backlog of a slow link would otherwise grow without a limit.
	maxCommitLag = maxOrderWait / 2
	// startTimeout ends the turn of a request that the server has rejected between Enqueue and Await, as under overload.
	startTimeout = 5 * time.Second
)

// queue is a queue as one consumer group sees it. All requests without a group, such as sends, have the zero value.
type queue struct {
	group string
	protocol.MessageQueue
}

func queuesOf(req *protocol.Command) []queue {
	if req.Code == protocol.LockBatchMQ || req.Code == protocol.UnlockBatchMQ {
		var body protocol.LockBatch
		_ = rpc.DecodeBody(req, &body) // the handler rejects an invalid body
		queues := make([]queue, len(body.MQSet))
		for i, mq := range body.MQSet {
			queues[i] = queue{body.ConsumerGroup, mq}
		}
		return queues
	}
	var q queue
	if q.group, _ = req.Field("consumerGroup"); q.group != "" {
		q.Topic, _ = req.Field("topic")
		q.BrokerName, _ = req.Field("bname")
		q.QueueID = int32(rpc.IntField(req, "queueId"))
	}
	return []queue{q}
}

// Turn is a request's place in the order of its connection.
type Turn struct {
	session *Session
	code    int32
	arrived time.Time
	earlier []chan struct{}

	// Only for a one-way request:
	queues      []queue
	unstarted   clockwork.Timer
	overwritten atomic.Bool
	done        chan struct{}
	end         sync.Once
}

// Enqueue gives a request its turn. Call it on the connection's reader, and then Await and Done on another goroutine.
func (s *Session) Enqueue(req *protocol.Command) *Turn {
	t, queues := &Turn{session: s, code: req.Code, arrived: s.relay.Clock.Now()}, queuesOf(req)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range queues {
		if last := s.lastOneway[q]; last != nil {
			t.earlier = append(t.earlier, last.done)
			if t.code == protocol.UpdateConsumerOffset && last.code == t.code && req.IsOneway() {
				last.overwritten.Store(true)
			}
		}
		unnamed := q // older clients name the Broker in their locks, but not in their commits
		unnamed.BrokerName = ""
		if last := s.lastOneway[unnamed]; last != nil && unnamed != q {
			t.earlier = append(t.earlier, last.done)
		}
	}
	if req.IsOneway() && t.code != protocol.UnregisterClient {
		t.queues, t.done = queues, make(chan struct{})
		for _, q := range queues {
			s.lastOneway[q] = t
		}
		t.unstarted = s.relay.Clock.AfterFunc(startTimeout, t.Done)
	}
	return t
}

// Await waits for the earlier requests. It returns false if this one must not be relayed: either ctx has ended, or it is a
// one-way commit that a later one overwrites. The ctx of a one-way request must outlive its connection.
func (t *Turn) Await(ctx context.Context) bool {
	if t.unstarted != nil {
		t.unstarted.Stop()
	}
	clock, limited := t.session.relay.Clock, ctx
	switch t.code {
	case protocol.UpdateConsumerOffset, protocol.LockBatchMQ, protocol.UnlockBatchMQ: // each earlier request has its own timeout
	case protocol.UnregisterClient:
		t.session.AwaitCommits(ctx)
	default:
		if len(t.earlier) > 0 {
			var cancel context.CancelFunc
			limited, cancel = clockwork.WithTimeout(ctx, clock, maxOrderWait)
			defer cancel()
		}
	}
	for _, done := range t.earlier {
		select {
		case <-done:
		case <-limited.Done():
		}
	}
	obsolete := t.overwritten.Load() && clock.Since(t.arrived) > maxCommitLag
	return ctx.Err() == nil && !obsolete
}

// Done lets the later requests proceed.
func (t *Turn) Done() {
	if t.done == nil {
		return
	}
	t.end.Do(func() {
		s := t.session
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, q := range t.queues {
			if s.lastOneway[q] == t {
				delete(s.lastOneway, q)
			}
		}
		close(t.done)
	})
}

// AwaitCommits waits for the one-way commits and unlocks of all queues, for up to maxOrderWait. If an unregistration overtook
// them, the rest of the group would take the consumer's queues at older offsets.
func (s *Session) AwaitCommits(ctx context.Context) {
	timeout := s.relay.Clock.NewTimer(maxOrderWait)
	defer timeout.Stop()
	for t := s.anyCommit(); t != nil; t = s.anyCommit() {
		select {
		case <-t.done:
		case <-timeout.Chan():
			return
		case <-ctx.Done():
			return
		}
	}
}

func (s *Session) anyCommit() *Turn {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, t := range s.lastOneway {
		if q.group != "" {
			return t
		}
	}
	return nil
}
