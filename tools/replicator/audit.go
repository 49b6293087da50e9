// SPDX-License-Identifier: Apache-2.0

// audit.go: verifies that the target has a copy of every message that a consumer group has not finished in the source.
// It compares messages rather than offsets, so the result is correct even if a cluster lost data or the route started
// late.

package replicator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

const (
	maxWanted         = 1 << 20 // most messages that one search of the target looks for
	maxBackwardSearch = 1 << 20 // a backward search stops after this many consecutive messages without a match
	maxListedKeys     = 5       // message keys listed in an error

	// The status command checks only the oldest messages of a backlog, and abandons a long search.
	sampleMessages = 1000
	sampleSearch   = 10 * searchMessages
)

// identity identifies a message across clusters: an original and its copies have the same identity.
type identity struct {
	origin              string
	offset, fingerprint int64
}

// identity returns the identity of m, which was read from the queue named localQueue.
func (m entry) identity(localQueue string) identity {
	if m.origin == "" {
		return identity{localQueue, m.offset, m.fingerprint}
	}
	return identity{m.origin, m.originOffset, m.fingerprint}
}

// location is the position of a message in the source.
type location struct {
	queue  Queue
	offset int64
}

// gap summarizes the messages of one source queue that are missing in the target.
type gap struct{ count, first, last int64 }

type audit struct {
	*groupMove
	sample bool // check only a sample, for the status command

	mu      sync.Mutex
	wanted  map[identity]location
	retries map[retryID]retry
	gaveUp  bool

	gaps map[Queue]gap
}

// audit checks that the target cluster has every message that the group has not finished in the source, and moves the
// new offsets back to the oldest of them. The result missing describes the messages that the target lacks.
func (m *groupMove) audit(ctx context.Context, p *progress, sample bool) (missing, err error) {
	a := &audit{groupMove: m, sample: sample, wanted: map[identity]location{}, retries: maps.Clone(p.retries), gaps: map[Queue]gap{}}
	lags := false
	for at := range p.offsets {
		lag, err := a.wantUnfinished(ctx, p, at)
		if err != nil {
			return nil, err
		}
		lags = lags || lag
	}
	if sample && lags { // the originals of these retries may not have been copied yet
		maps.DeleteFunc(a.retries, func(_ retryID, m retry) bool { return !m.ofCopy })
	}
	if err := a.search(ctx); err != nil || a.gaveUp {
		return nil, err
	}
	return a.missingError(), nil
}

// wantUnfinished adds the unfinished messages of a source queue to a.wanted. It skips those that the route has not
// copied yet, because their copies will be appended after the group's new offset.
func (a *audit) wantUnfinished(ctx context.Context, p *progress, at Queue) (lags bool, err error) {
	r := a.route
	q, err := r.from.open(ctx, a.topic, at)
	if err != nil {
		return false, err
	}
	bounds, err := q.bounds(ctx)
	if err != nil {
		return false, err
	}
	copied, err := q.offsetOf(ctx, r.progressGroup())
	if err != nil {
		return false, err
	}
	committed, popped := p.offsets[at], slices.Sorted(slices.Values(p.popped[at]))
	if i := slices.IndexFunc(a.mapping.Pairs, func(p pair) bool { return p.From == at }); i >= 0 {
		begin := a.mapping.Pairs[i].Begin.Offset
		if copied == noOffset {
			copied = begin
		}
		if committed == noOffset || committed == 0 && !q.reportsMissingOffsets(ctx) {
			committed = min(begin, bounds.end) // the group has never consumed this queue
		}
	}
	if _, known := a.ends[at]; !known {
		a.ends[at] = bounds.end
	}
	unread := offsetRange{max(bounds.first, p.firstUnfinished(at, committed)), min(bounds.end, a.ends[at])}
	if a.sample {
		unread.end = min(unread.end, unread.first+sampleMessages)
	}
	return copied < bounds.end, r.budget.forward(ctx, q, unread, func(m entry) (bool, error) {
		_, inFlight := slices.BinarySearch(popped, m.offset)
		_, fromTarget := queueOf(m.origin, r.cfg.To)
		notCopiedYet := m.origin == "" && m.offset >= copied || a.sample && m.origin != "" && !fromTarget
		if (inFlight || m.offset >= committed) && !notCopiedYet {
			a.wanted[m.identity(at.in(r.cfg.From))] = location{at, m.offset}
		}
		if len(a.wanted) < maxWanted {
			return true, nil
		}
		return true, a.search(ctx)
	})
}

// search scans each target queue for the wanted messages, first forward from the group's new offset and then backward.
// Messages that it does not find are recorded as gaps.
func (a *audit) search(ctx context.Context) error {
	for _, searchFn := range []func(context.Context, *offsetSyncer, offsetRange) error{a.searchForward, a.searchBackward} {
		if len(a.wanted)+len(a.retries) == 0 {
			break
		}
		err := each(a.syncers, func(sy *offsetSyncer) error {
			bounds, err := sy.target.bounds(ctx)
			if err != nil {
				return err
			}
			sy.newOffset = min(max(sy.newOffset, bounds.first), bounds.end)
			return searchFn(ctx, sy, bounds)
		})
		if err != nil {
			return err
		}
	}
	for _, s := range a.wanted {
		g, exists := a.gaps[s.queue]
		if !exists {
			g.first = s.offset
		}
		a.gaps[s.queue] = gap{g.count + 1, min(g.first, s.offset), max(g.last, s.offset)}
	}
	clear(a.wanted)
	return nil
}

func (a *audit) searchForward(ctx context.Context, sy *offsetSyncer, bounds offsetRange) error {
	return a.route.budget.forward(ctx, sy.target, offsetRange{sy.newOffset, bounds.end}, func(m entry) (bool, error) {
		_, more := a.markFound(sy, m, m.offset-sy.newOffset)
		return more, nil
	})
}

func (a *audit) searchBackward(ctx context.Context, sy *offsetSyncer, bounds offsetRange) error {
	return a.route.budget.backward(ctx, sy.target, offsetRange{bounds.first, sy.newOffset}, func(m entry) (bool, error) {
		found, more := a.markFound(sy, m, sy.newOffset-m.offset)
		if found {
			sy.newOffset = m.offset
		}
		return more && sy.newOffset-m.offset < maxBackwardSearch, nil
	})
}

// markFound records that message m exists in the target. It reports whether m was searched for, and whether to
// continue.
func (a *audit) markFound(sy *offsetSyncer, m entry, distance int64) (found, more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := len(a.wanted) + len(a.retries)
	delete(a.wanted, m.identity(sy.target.in(a.route.cfg.To)))
	delete(a.retries, idByKey(m.fingerprint))
	delete(a.retries, idByBody(m.fingerprint))
	left := len(a.wanted) + len(a.retries)
	a.gaveUp = a.gaveUp || a.sample && distance > sampleSearch
	return left < before, left > 0 && !a.gaveUp
}

func (a *audit) missingError() error {
	count := int64(len(a.retries))
	var where []string
	for _, at := range slices.SortedFunc(maps.Keys(a.gaps), Queue.compare) {
		g := a.gaps[at]
		count += g.count
		where = append(where, fmt.Sprintf("%d in queue %s between the offsets %d and %d", g.count, at, g.first, g.last))
	}
	if len(a.retries) > 0 {
		var keys []string
		for _, m := range a.retries {
			keys = append(keys, m.key)
		}
		slices.Sort(keys)
		where = append(where, fmt.Sprintf("%d waiting for a retry, such as %s", len(keys), strings.Join(keys[:min(len(keys), maxListedKeys)], " ")))
	}
	if count == 0 {
		return nil
	}
	cfg := &a.route.cfg
	return fmt.Errorf("%d unfinished messages of %s in %s have no copy in %s (%s: %s); the group must consume them in %[3]s",
		count, a.group, cfg.From, cfg.To, a.topic, strings.Join(where, ", "))
}
