// SPDX-License-Identifier: Apache-2.0

// errors.go: tracks the current error of each part of a route, logs changes, and publishes errors for status and
// console.

package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/routestate"
)

const (
	stalledAfter   = time.Minute
	remindInterval = 10 * time.Minute
)

type errorState struct {
	mu       sync.Mutex
	err      error
	since    time.Time
	remindAt time.Time
}

func (t *errorState) get() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

// report records the result of an attempt. It logs a warning at the first failure, periodic errors while failures
// continue, and the recovery.
func (r *Route) report(ctx context.Context, t *errorState, log *zerolog.Logger, err error) {
	if ctx.Err() != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch now := r.clock.Now(); {
	case err == nil && t.err != nil:
		log.Info().Msg("cross-cluster replication resumed")
	case err != nil && t.err == nil:
		t.since, t.remindAt = now, now.Add(stalledAfter)
		log.Warn().Err(err).Msg("cross-cluster replication failed, retrying")
	case err != nil && now.After(t.remindAt):
		t.remindAt = now.Add(remindInterval)
		log.Error().Err(err).Stringer("for", now.Sub(t.since).Round(time.Second)).Msg("cross-cluster replication stalled: still failing, retrying")
	}
	t.err = err
}

// warnOnce logs each text at most once per remindInterval.
func (r *Route) warnOnce(texts []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock.Now()
	maps.DeleteFunc(r.warned, func(_ string, at time.Time) bool { return now.Sub(at) > remindInterval })
	for _, text := range texts {
		if _, logged := r.warned[text]; !logged {
			r.warned[text] = now
			r.log.Warn().Msg(text)
		}
	}
}

// Troubles returns the errors that block the whole route or whole topics.
func (r *Route) Troubles() (all []error) {
	if err := r.CheckReady(); err != nil {
		return []error{err}
	}
	for _, t := range r.allTopics() {
		if err := t.errState.get(); err != nil {
			all = append(all, fmt.Errorf("%s: %w", t.name, err))
		}
	}
	return all
}

// blockingError returns the error that blocks copying this queue. It is nil while another process holds the lock.
func (qc *queueCopier) blockingError() error {
	if qc.dest.locked.Load() == nil {
		return qc.dest.errState.get()
	}
	return qc.errState.get()
}

// publish stores the topic's current error in the target's NameServers, for the status command and the console. It
// keeps another process's error as long as that process may own some of the queues.
func (t *topic) publish(ctx context.Context, b *kvState) error {
	first, ownsAll := t.errState.get(), true
	var offsets error
	for _, tq := range t.allTargetQueues() {
		if tq.locked.Load() == nil {
			ownsAll = false
		} else {
			offsets = cmp.Or(offsets, tq.offsetErrState.get())
		}
		for _, qc := range tq.copiers {
			if err := qc.blockingError(); err != nil && first == nil {
				first = fmt.Errorf("queue %s: %w", qc.From, err)
			}
		}
	}
	key, text := routestate.TroubleKey+t.route.cfg.From+":"+t.name, ""
	if err := cmp.Or(first, offsets); err != nil {
		text = err.Error()
	}
	if written := b.get(key); !ownsAll && written != "" && written != t.published {
		return nil
	}
	t.published = text
	return b.put(ctx, key, text)
}

// publishLost adds the messages that were lost or skipped since the last reconcile to the counters in the target's KV state.
func (t *topic) publishLost(ctx context.Context, b *kvState) error {
	refusedKey := diagnostics.RouteRefusedKey + t.route.cfg.From + ":" + t.name
	return errors.Join(b.addTo(ctx, t.route.lostKey(t.name), &t.unpublishedLost), b.addTo(ctx, refusedKey, &t.unpublishedRefused))
}

// addTo moves a count to the counter with a key.
func (b *kvState) addTo(ctx context.Context, key string, unpublished *atomic.Int64) error {
	count := unpublished.Load()
	if count == 0 {
		return nil
	}
	earlier, _ := strconv.ParseInt(b.get(key), 10, 64) // 0 if the key is missing
	err := b.put(ctx, key, strconv.FormatInt(earlier+count, 10))
	if err == nil {
		unpublished.Add(-count)
	}
	return err
}

// clearStaleErrors deletes the published errors of topics that are no longer selected, or the console would show them
// forever.
func (r *Route) clearStaleErrors(ctx context.Context, b *kvState) error {
	key := routestate.TroubleKey + r.cfg.From + ":"
	return each(slices.DeleteFunc(b.suffixes(key), r.selector.selects), func(name string) error { return b.put(ctx, key+name, "") })
}
