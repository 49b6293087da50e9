// SPDX-License-Identifier: Apache-2.0

// cache.go: caches the metadata fetched from NameServers and Brokers, and keeps serving it while they are unreachable.
// Java: TopicRouteService, ClusterMetadataService.

package backend

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/internal/base/ttlcache"
)

const (
	cacheTTL        = 5 * time.Second
	failureTTL      = time.Second // replaces cacheTTL for a failure without an earlier value
	maxCacheEntries = 10_000
	staleWait       = 500 * time.Millisecond // how long get waits for a reload before it returns the stale value
	briefWait       = 200 * time.Millisecond // how long getQuickly waits for a value that is missing or long expired
	slowFor         = time.Minute            // how long after a slow load get returns the stale value without waiting
)

// errNotFound is a load result that is not cached, because the value may exist a moment later.
var errNotFound = errors.New("proxy: not found")

// loadingCache loads missing and expired values, with at most one load in progress per key.
type loadingCache[T any] struct {
	clock   clockwork.Clock
	mu      sync.Mutex // guards the fields of the entries
	entries *ttlcache.Cache[string, *entry[T]]
}

type entry[T any] struct {
	value     T
	err       error           // the load error; a failed reload keeps the old value and leaves this nil
	loadedAt  time.Time       // time of the last load; zero if never loaded or invalidated
	loading   <-chan struct{} // nil unless a load is in progress; closed when callers should stop waiting
	slow      bool            // the last load took longer than staleWait, as it does while a server hangs
	waitUntil time.Time       // deadline up to which getQuickly waits for the load in progress
}

func newLoadingCache[T any](clock clockwork.Clock) *loadingCache[T] {
	return newLoadingCacheWithTTL[T](clock, cacheTTL)
}

func newLoadingCacheWithTTL[T any](clock clockwork.Clock, ttl time.Duration) *loadingCache[T] {
	return &loadingCache[T]{clock: clock, entries: ttlcache.New[string, *entry[T]](clock, ttl, maxCacheEntries)}
}

// get returns the value of key, loading it if necessary. A failure is cached too, so that not every caller waits for it.
func (c *loadingCache[T]) get(ctx context.Context, key string, load func(context.Context) (T, error)) (value T, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, fresh := c.lookup(key)
	if fresh {
		return e.value, e.err
	}
	if e.loading == nil {
		c.startLoad(ctx, key, e, load)
	}
	if e.slow && e.err == nil && c.clock.Since(e.loadedAt) < slowFor {
		return e.value, nil
	}
	loading := e.loading
	c.mu.Unlock()
	select {
	case <-loading:
	case <-ctx.Done():
		err = ctx.Err()
	}
	c.mu.Lock()
	if err != nil && e.err != nil {
		return value, err
	}
	return e.value, e.err
}

// getQuickly is get for hot paths. It reloads a frequently used key in the background, and waits briefly for others.
func (c *loadingCache[T]) getQuickly(ctx context.Context, key string, load func(context.Context) (T, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, fresh := c.lookup(key)
	if fresh {
		return e.value, e.err
	}
	now := c.clock.Now()
	if e.loading == nil {
		if now.Sub(e.loadedAt) > 2*cacheTTL {
			e.waitUntil = now.Add(briefWait)
		}
		c.startLoad(ctx, key, e, load)
	}
	if loading := e.loading; now.Before(e.waitUntil) {
		timer := c.clock.NewTimer(e.waitUntil.Sub(now))
		defer timer.Stop()
		c.mu.Unlock()
		select {
		case <-loading:
		case <-timer.Chan():
		}
		c.mu.Lock()
	}
	return e.value, e.err
}

// invalidate makes the next call reload key. The value remains as a fallback.
func (c *loadingCache[T]) invalidate(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, _ := c.lookup(key)
	e.loadedAt = time.Time{}
}

// lookup returns the entry of key, creating it if necessary. The caller holds mu.
func (c *loadingCache[T]) lookup(key string) (e *entry[T], fresh bool) {
	if e, fresh = c.entries.GetStale(key); e == nil {
		e = &entry[T]{err: errNotFound}
		c.entries.Put(key, e)
	}
	if e.err != nil && c.clock.Since(e.loadedAt) >= failureTTL {
		return e, false
	}
	return e, fresh && !e.loadedAt.IsZero()
}

// startLoad loads an entry in the background. The caller holds mu.
func (c *loadingCache[T]) startLoad(ctx context.Context, key string, e *entry[T], load func(context.Context) (T, error)) {
	ctx = context.WithoutCancel(ctx) // other callers need the result even if this one gives up
	var wait context.Context
	var done context.CancelFunc
	if e.err == nil {
		wait, done = clockwork.WithTimeout(ctx, c.clock, staleWait)
	} else {
		wait, done = context.WithCancel(ctx)
	}
	e.loading = wait.Done()
	run.Spawn("metadata load", func() {
		defer done()
		began := c.clock.Now()
		value, err := load(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		e.loading, e.loadedAt = nil, c.clock.Now()
		e.slow = e.loadedAt.Sub(began) > staleWait
		c.entries.Put(key, e)
		if errors.Is(err, errNotFound) {
			c.entries.Remove(key)
		} else if err != nil && e.err == nil {
			return // keep the stale value
		}
		e.value, e.err = value, err
	})
}
