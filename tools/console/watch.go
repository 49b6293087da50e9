// SPDX-License-Identifier: Apache-2.0

// watch.go: polls the cluster for the snapshot that all viewers share. Every Broker has a console, so polling starts
// only with the first page view, unless a webhook is configured; otherwise a hundred Brokers would all poll each other.

package console

import (
	"context"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/tools/doctor"
)

const (
	watchedInterval   = 5 * time.Second
	watchedFor        = time.Minute      // the console counts as watched for this long after a page view
	unwatchedInterval = time.Minute      // poll interval without viewers, which keeps a history for lag and disk trends
	alertingInterval  = 15 * time.Second // poll interval without viewers if a webhook is configured
	// To limit the load on Brokers, the poll interval is at least this multiple of the last poll's duration.
	watchedPauseFactor, alertingPauseFactor, unwatchedPauseFactor = 20, 600, 4000
	maxAlertingPause                                              = 10 * time.Minute
	// How long a page waits for a snapshot: the first needs two polls; later pages fall back to the previous snapshot.
	firstWait, laterWait = 5 * time.Second, 500 * time.Millisecond
)

// Run polls the cluster and calls the webhook until ctx ends.
func (c *Console) Run(ctx context.Context) error {
	defer c.deadRuns.stopAll()
	g := run.NewGroup(ctx)
	var alerts *alerter
	if c.watcher.alerting {
		sender := c.newWebhook()
		c.webhook.Store(sender)
		alerts = newAlerter(sender.Offer, c.alertLanguage(), c.deps.Log.With().Str("part", "console").Logger())
		alerts.dropped = sender.TakeDropped
		g.Go(0, "webhook", func(ctx context.Context) error { sender.Run(ctx); return nil })
	}
	g.Go(0, "console polling", func(ctx context.Context) error {
		for c.panicked(func() { c.watcher.run(ctx, c.poller(ctx, alerts)) }) {
			c.watcher.reset()
			select {
			case <-ctx.Done():
			case <-c.deps.Clock.After(unwatchedInterval):
			}
		}
		return c.client.Close()
	})
	return g.Wait()
}

// poller returns the function that takes a snapshot. alerts is nil without a webhook.
func (c *Console) poller(ctx context.Context, alerts *alerter) func(before *doctor.Snapshot) *doctor.Snapshot {
	thresholds, _ := doctor.ParseThresholds(c.cfg.ConsoleThresholds) // ConsoleConfig.Validate reports the error
	return func(before *doctor.Snapshot) *doctor.Snapshot {
		a := c.admin(ctx, c.transport(nil))
		s := doctor.Diagnose(a, before, thresholds)
		var rates *clusterRates
		if c.watcher.isWatched() {
			rates = queryRates(a, s)
		}
		// do not alert at shutdown, when all queries fail
		if c.latestRates.Store(rates); alerts != nil && ctx.Err() == nil {
			alerts.observe(s)
		}
		return s
	}
}

type watcher struct {
	clock    clockwork.Clock
	alerting bool // a webhook is configured
	wake     chan struct{}

	mu           sync.Mutex
	latest       *doctor.Snapshot
	next         chan struct{} // closed when a newer snapshot is available
	begun, ended int           // the numbers of the last poll that has begun, and of the one that took latest
	viewed       time.Time
	viewingSince time.Time // time of the first page view after a period without viewers
	outdated     bool      // a user has changed the cluster since the last snapshot
}

func newWatcher(clock clockwork.Clock, alerting bool) *watcher {
	return &watcher{clock: clock, alerting: alerting, wake: make(chan struct{}, 1), next: make(chan struct{})}
}

func (w *watcher) run(ctx context.Context, poll func(before *doctor.Snapshot) *doctor.Snapshot) {
	var registered <-chan time.Time // delays the first poll until this Broker has registered
	if w.alerting {
		registered = w.clock.After(alertingInterval)
	}
	select {
	case <-ctx.Done():
		return
	case <-w.wake:
	case <-registered:
	}
	s := poll(nil)
	for pause := 500 * time.Millisecond; ; pause = w.pause() {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-w.clock.After(pause):
		}
		w.mu.Lock()
		w.begun++
		w.mu.Unlock()
		s = poll(s)
		w.mu.Lock()
		close(w.next)
		w.latest, w.next, w.ended = s, make(chan struct{}), w.begun
		w.mu.Unlock()
	}
}

func (w *watcher) isWatched() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.clock.Since(w.viewed) < watchedFor
}

func (w *watcher) pause() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	pause := min(max(unwatchedInterval, unwatchedPauseFactor*w.latest.Work), time.Hour)
	if w.alerting {
		pause = min(max(alertingInterval, alertingPauseFactor*expectedWork(w.latest)), maxAlertingPause)
	}
	if w.clock.Since(w.viewed) < watchedFor {
		pause = min(pause, max(watchedInterval, watchedPauseFactor*w.latest.Work), watchedFor)
	}
	return pause
}

// expectedWork limits a poll's duration to what a cluster of its size needs. A poll that takes longer has waited for an
// overloaded server, which must not postpone the alerts about it.
func expectedWork(s *doctor.Snapshot) time.Duration {
	const perBroker, perGroupOrTopic = time.Millisecond, 50 * time.Microsecond
	return min(s.Work, time.Duration(len(s.Brokers))*perBroker+time.Duration(len(s.Groups)+len(s.Topics))*perGroupOrTopic)
}

// snapshot records a page view and returns the newest snapshot, or nil if there is none yet.
func (w *watcher) snapshot(ctx context.Context) *doctor.Snapshot {
	w.mu.Lock()
	s, next, wanted := w.latest, w.next, w.outdated || w.clock.Since(w.viewed) >= watchedFor
	if w.clock.Since(w.viewed) >= watchedFor {
		w.viewingSince = w.clock.Now()
	}
	w.viewed, w.outdated = w.clock.Now(), false
	w.mu.Unlock()
	wait := firstWait
	if s != nil {
		if wait = laterWait; !wanted {
			return s
		}
	}
	if wanted {
		w.wakeUp()
	}
	ctx, cancel := clockwork.WithTimeout(ctx, w.clock, wait)
	defer cancel()
	select {
	case <-ctx.Done():
	case <-next:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest
}

func (w *watcher) wakeUp() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// pollNow returns a snapshot that was begun after the call, or else the newest one once wait has passed.
func (w *watcher) pollNow(wait time.Duration) *doctor.Snapshot {
	ctx, cancel := clockwork.WithTimeout(context.Background(), w.clock, wait)
	defer cancel()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wakeUp()
	for begun := w.begun; w.ended <= begun; {
		next := w.next
		w.mu.Unlock()
		select {
		case <-ctx.Done():
			begun = -1
		case <-next:
		}
		w.mu.Lock()
	}
	return w.latest
}

// isStale reports whether a snapshot was taken while nobody was viewing, which can be an hour ago. A viewer gets such a
// snapshot if the new poll is slow, as it is when a server hangs.
func (w *watcher) isStale(s *doctor.Snapshot) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.viewingSince.Sub(s.At) > watchedInterval
}

// invalidate makes the next page view trigger a poll.
func (w *watcher) invalidate() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.outdated = true
}

// reset returns the watcher to its state before the first page view.
func (w *watcher) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.latest, w.viewed = nil, time.Time{}
}
