// SPDX-License-Identifier: Apache-2.0

// check.go: when a master compares a topic's placement with its configured queues.

package ordering

import (
	"context"
	"errors"
	"time"

	"rocketd/internal/base/run"
	"rocketd/internal/model/deletion"
)

const (
	tickInterval = 500 * time.Millisecond
	// routeInterval is how often the first Broker of a placement reads the topic route, and how often a failed check is repeated.
	routeInterval = 5 * time.Second
	// peersInterval is how often each Broker compares its state with the others' although the route has not changed.
	peersInterval = time.Minute
	// retryInterval is how often an interrupted change is tried again, and how often Proxies can cause a check.
	retryInterval = time.Second
	// maxConflictTime is how long a check retries while other Brokers change the placement.
	maxConflictTime = 3 * time.Second

	neverChecked = -1
)

// schedule has the reasons for a topic's next check, and the outcome of the last.
type schedule struct {
	used      bool  // a Proxy has used the placement since the last check began
	local     bool  // that Proxy runs in local mode
	claim     int64 // a version that a Proxy knows, and this Broker does not
	requested bool

	running       bool
	checkedAt     time.Time
	peersAt       time.Time // when the other Brokers were last queried
	checkedQueues int32     // the result of writeQueues when the last check began
	checkedClaim  int64
	checkedInUse  bool // a check was allowed to create the first placement
	failure       error
}

// intent is what a check is to do.
type intent struct {
	create   bool   // create the first placement
	local    bool   // its Local
	thorough bool   // query the other Brokers even if the route matches the placement
	gone     string // a Broker to leave out if it does not respond
}

// Run keeps the placements of a master up to date, and serves the waits of ordered groups, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	g := run.NewGroup(ctx)
	g.Go(0, "fence waits", s.RunWaits)
	g.Go(0, "placement checks", func(ctx context.Context) error {
		for ctx.Err() == nil {
			s.startChecks(g)
			s.pause(ctx, s.kick, tickInterval, s.topics.Size() == 0)
		}
		return nil
	})
	return g.Wait()
}

// pause waits for a signal, and unless there is nothing to do, for at most d.
func (s *Service) pause(ctx context.Context, signal <-chan struct{}, d time.Duration, idle bool) {
	var expired <-chan time.Time
	if !idle {
		timer := s.Clock.NewTimer(d)
		defer timer.Stop()
		expired = timer.Chan()
	}
	select {
	case <-signal:
	case <-expired:
	case <-ctx.Done():
	}
}

func (s *Service) startChecks(g *run.Group) {
	if changed := s.risks.takeChanged(); len(changed) > 0 {
		g.Go(0, "changed queues", func(ctx context.Context) error {
			s.afterChanges(ctx, changed)
			return nil
		})
	}
	if s.topics.Size() == 0 || s.CheckMaster() != nil {
		return
	}
	for name, t := range s.topics.All() {
		if _, exists := s.Topics.Get(name); !exists {
			s.Forget(deletion.Target{Name: name})
			continue
		}
		queues := s.writeQueues(name)
		if in, claim, due := s.beginCheck(t, queues); due {
			g.Go(0, "placement check", func(ctx context.Context) error {
				s.endCheck(t, in, queues, claim, s.check(ctx, t, in))
				return nil
			})
		}
	}
}

// beginCheck reports whether a topic is due for a check, and if so marks that as running.
func (s *Service) beginCheck(t *topic, queues int32) (in intent, claim int64, due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	st, age := t.state.Load(), s.Clock.Since(t.checkedAt)
	placed := st.Placement.Queues
	switch {
	case t.running:
	case st.Placement.Version == 0:
		due = t.used && (!t.checkedInUse || t.claim != t.checkedClaim || age >= peersInterval || (t.failure != nil && age >= retryInterval))
	case !st.isActive():
		due = age >= retryInterval && s.Clock.Since(t.sealedAt) >= sealTime
	case t.checkedQueues != queues, t.claim != t.checkedClaim, s.Clock.Since(t.peersAt) >= peersInterval:
		due = true
	case t.requested, len(st.Fences) > 0 && t.peersAt.Before(t.sealedAt): // a new fence may wait for Brokers without messages
		due = age >= retryInterval
	case t.failure != nil:
		due = age >= routeInterval
	case len(placed) > 0 && placed[0].Broker == s.BrokerName && age >= routeInterval:
		t.running = true
		return intent{}, t.claim, true
	}
	if due {
		in = intent{create: t.used, local: t.local, thorough: true}
		t.running, t.used, t.requested, t.peersAt = true, false, false, s.Clock.Now()
	}
	return in, t.claim, due
}

func (s *Service) endCheck(t *topic, in intent, queues int32, claim int64, err error) {
	t.mu.Lock()
	isNews := err != nil && t.failure == nil && !errors.Is(err, context.Canceled)
	t.running, t.checkedAt, t.checkedQueues, t.checkedClaim, t.failure = false, s.Clock.Now(), queues, claim, err
	t.checkedInUse = t.checkedInUse || in.create
	t.mu.Unlock()
	t.changed.Notify()
	if isNews {
		s.Log.Warn().Err(err).Str("topic", t.name).Msg("failed to update the placement of the topic's message groups; this broker retries")
	}
}

// check reconciles a topic, again if another Broker interferes.
func (s *Service) check(ctx context.Context, t *topic, in intent) error {
	began, backoff := s.Clock.Now(), run.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}
	for {
		err := s.reconcile(ctx, t, in)
		if !errors.Is(err, errConflict) || s.Clock.Since(began) >= maxConflictTime || ctx.Err() != nil {
			return err
		}
		backoff.Sleep(ctx, s.Clock)
	}
}
