// SPDX-License-Identifier: Apache-2.0

// cache.go: keeps indexes, filters and decompressed blocks in memory. Each is fetched once, on its own goroutine, so a request
// can give up while the fetch continues for its retry.

package archive

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
)

const (
	// MinCacheBytes is the lowest Config.CacheBytes.
	MinCacheBytes = 4 << 20
	// readWait is how long a request waits for one fetch. Clients time out after 3 s or more.
	readWait = 2 * time.Second
	// parallelFetches limits the connections. A small cache allows fewer, because each takes fetchBytes outside of it.
	parallelFetches = 16
	fetchBytes      = 2 * blockBytes
	maxFetches      = 4096
	// idleAfter is when a block that no consumer has finished stops counting against read-ahead.
	idleAfter = 30 * time.Second
)

// The parts of an object besides its blocks, which have the numbers from 0.
const (
	partIndex   = -1
	partFilters = -2
)

var errSlow = errors.New("the read is still running")

type partKey struct {
	object *object
	part   int
}

// part is a cache entry. value and err are set when done is closed.
type part struct {
	key   partKey
	done  chan struct{}
	value any
	err   error

	bytes     int64
	usedAt    time.Time
	in        *list.List // nil during the fetch and after the eviction
	element   *list.Element
	readAhead bool // the following blocks have been requested
	finished  bool // its last reader has reached its end
}

type fetchFunc func(ctx context.Context) (value any, bytes int64, err error)

type cache struct {
	limit   int64
	clock   clockwork.Clock
	decoder func() Decoder
	ctx     context.Context
	close   context.CancelFunc
	slots   chan struct{}
	disk    diskCache

	mu    sync.Mutex
	parts map[partKey]*part
	// A block moves to finished when a consumer has read its end. These are evicted first, each list from its back.
	active, finished   list.List
	bytes, activeBytes int64
	fetching           int
	// stalledSince is since when fetches have been running without a success. Requests then fail at once, so that a pop of
	// many queues does not wait for each.
	stalledSince time.Time
	drains       int           // while it is positive, requests wait for no fetch
	draining     chan struct{} // closed while drains is positive
}

func newCache(limit int64, clock clockwork.Clock) *cache {
	c := &cache{limit: limit, clock: clock, decoder: sync.OnceValue(codec.NewDecoder), parts: map[partKey]*part{}}
	c.slots = make(chan struct{}, min(max(limit/fetchBytes, blocksAhead), parallelFetches))
	c.ctx, c.close = context.WithCancel(context.Background())
	c.draining = make(chan struct{})
	return c
}

func (c *cache) drain() (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.drains++; c.drains == 1 {
		close(c.draining)
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.drains--; c.drains == 0 {
			c.draining = make(chan struct{})
		}
	}
}

// start returns a part, and starts its fetch if it is not in the cache. It returns nil if there are too many fetches.
func (c *cache) start(key partKey, fetch fetchFunc) (p *part, stalled bool) {
	now := c.clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if p = c.parts[key]; p == nil && c.fetching < maxFetches {
		p = &part{key: key, done: make(chan struct{})}
		if c.parts[key] = p; c.fetching == 0 {
			c.stalledSince = now
		}
		c.fetching++
		run.Spawn("archive.fetch", func() { c.fetch(p, fetch) })
	} else if p != nil && p.in != nil {
		p.usedAt, p.finished = now, false
		c.move(p, &c.active)
	}
	return p, c.fetching > 0 && now.Sub(c.stalledSince) >= readWait
}

func (c *cache) fetch(p *part, fetch fetchFunc) {
	c.slots <- struct{}{}
	defer func() { <-c.slots }()
	ctx, cancel := clockwork.WithTimeout(c.ctx, c.clock, requestTimeout)
	p.value, p.bytes, p.err = fetch(ctx)
	cancel()
	unfinished := c.insert(p)
	close(p.done)
	for _, evicted := range unfinished {
		c.disk.put(evicted.key, evicted.value.(*records))
		c.mu.Lock()
		delete(c.parts, evicted.key)
		c.mu.Unlock()
	}
}

// insert ends a fetch. It returns the evicted blocks that consumers still need, which stay in parts until they are on disk.
func (c *cache) insert(p *part) (unfinished []*part) {
	now := c.clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fetching--; p.err != nil {
		delete(c.parts, p.key)
		return nil
	}
	c.stalledSince, p.usedAt = now, now
	for c.bytes+p.bytes > c.limit && c.bytes > 0 {
		oldest := c.finished.Back()
		if oldest == nil {
			oldest = c.active.Back()
		}
		evicted := oldest.Value.(*part)
		c.move(evicted, nil)
		if _, isBlock := evicted.value.(*records); isBlock && !evicted.finished && now.Sub(evicted.usedAt) < diskCacheTTL {
			unfinished = append(unfinished, evicted)
		} else {
			delete(c.parts, evicted.key)
		}
	}
	c.move(p, &c.active)
	return unfinished
}

// move puts a part at the front of a list, or into none. The caller holds mu.
func (c *cache) move(p *part, to *list.List) {
	account := func(in *list.List, bytes int64) {
		if c.bytes += bytes; in == &c.active {
			c.activeBytes += bytes
		}
	}
	if p.in != nil && p.in == to {
		to.MoveToFront(p.element)
		return
	}
	if p.in != nil {
		p.in.Remove(p.element)
		account(p.in, -p.bytes)
	}
	if p.in = to; to != nil {
		p.element = to.PushFront(p)
		account(to, p.bytes)
	}
}

// get waits for a part, for at most readWait.
func (c *cache) get(key partKey, fetch fetchFunc) (*part, error) {
	p, stalled := c.start(key, fetch)
	if p == nil {
		return nil, errSlow
	}
	select {
	case <-p.done:
		return p, p.err
	default:
	}
	if stalled {
		return nil, errSlow
	}
	c.mu.Lock()
	draining := c.draining
	c.mu.Unlock()
	timeout := c.clock.NewTimer(readWait)
	defer timeout.Stop()
	select {
	case <-p.done:
		return p, p.err
	case <-timeout.Chan():
		return nil, errSlow
	case <-draining:
		return nil, errSlow
	}
}

func (c *cache) finish(key partKey) {
	c.disk.drop(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.parts[key]; p != nil && p.in != nil {
		p.finished = true
		c.move(p, &c.finished)
	}
}

// firstRead reports whether a consumer reads a block for the first time.
func (c *cache) firstRead(p *part) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := !p.readAhead
	p.readAhead = true
	return first
}

// hasRoomAhead reports whether a block that is read ahead would stay until it is needed.
func (c *cache) hasRoomAhead() bool {
	now := c.clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for oldest := c.active.Back(); oldest != nil && now.Sub(oldest.Value.(*part).usedAt) > idleAfter; oldest = c.active.Back() {
		c.move(oldest.Value.(*part), &c.finished)
	}
	return c.activeBytes+int64(c.fetching+1)*blockBytes <= c.limit/2
}
