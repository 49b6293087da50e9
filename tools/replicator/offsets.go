// SPDX-License-Identifier: Apache-2.0

// offsets.go: syncs consumer offsets to the target. A group's target offset advances over messages that the group has
// finished in the source (progress.go) and stops at the first unfinished one. Offsets are never estimated, so no
// message is skipped.

package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"
)

const offsetSyncInterval = 5 * time.Second

// offsetSyncer maintains one consumer group's offset in one target queue.
type offsetSyncer struct {
	*tracker
	mapping *queueMapping
	target  *queueConn

	// The group's consumption state in the source, from which newOffset was computed.
	progress *progress
	// The group's current offset in the target queue, and the offset translated from the source. newOffset is noOffset
	// if the group does not consume the topic in the source.
	oldOffset, newOffset int64
	used                 map[Queue]int64 // the source offsets from which newOffset was computed

	lastSeen      int64 // the group's target offset at the last check, to detect changes
	lastSeenSince time.Time

	searched map[string]copySearch // cached searches for copies in the source, by the originals' queue
	// The target message that blocks the offset sync because it is not replicated to the source, or nil.
	unrouted *entry
}

// copySearch caches how far a group has consumed the messages that were replicated into the source from one queue.
type copySearch struct {
	queue    *queueConn
	first    int64 // first offset of the source queue
	upTo     int64
	consumed int64 // offset of the original of the last consumed copy, plus one
}

func (tq *targetQueue) syncOffsetsLoop(ctx context.Context, target *queueConn) error {
	r := tq.topic.route
	var syncers []*offsetSyncer
	for _, group := range list(r.cfg.Groups) {
		syncers = append(syncers, newOffsetSyncer(r.observer.trackerOf(group, tq.topic.name), &tq.mapping, target))
	}
	// All target queues sync on the same tick, so that they can share one read of the source.
	for len(syncers) > 0 && r.sleep(ctx, offsetSyncInterval-time.Duration(r.clock.Now().UnixNano())%offsetSyncInterval) {
		r.report(ctx, &tq.offsetErrState, &tq.log, each(syncers, func(sy *offsetSyncer) error {
			if err := sy.sync(ctx); err != nil {
				return fmt.Errorf("failed to sync the offset of %s: %w", sy.group, err)
			}
			return nil
		}))
	}
	return nil
}

func newOffsetSyncer(t *tracker, p *queueMapping, target *queueConn) *offsetSyncer {
	return &offsetSyncer{tracker: t, mapping: p, target: target, searched: map[string]copySearch{}}
}

// sourceQueue returns a source queue for requests about the group, preferring one that is mapped to this target queue.
func (sy *offsetSyncer) sourceQueue() Queue {
	return sy.mapping.Pairs[max(0, slices.IndexFunc(sy.mapping.Pairs, func(p pair) bool { return p.To == sy.target.Queue }))].From
}

func (sy *offsetSyncer) openSource(ctx context.Context) (*queueConn, error) {
	return sy.route.from.open(ctx, sy.topic, sy.sourceQueue())
}

// sync advances the group's offset in the target queue, unless the group is active in the target.
func (sy *offsetSyncer) sync(ctx context.Context) error {
	current, free, err := sy.checkStandby(ctx)
	if !free || err != nil {
		return err
	}
	// Read the target's offset range first: later messages may belong to a recreated topic.
	bounds, err := sy.target.bounds(ctx)
	if err != nil || current >= bounds.end {
		return err
	}
	p, err := sy.read(ctx, sy.mapping.Pairs)
	if err == nil {
		err = sy.translate(ctx, current, bounds, p)
	}
	if err == nil && sy.newOffset > current {
		err = sy.advance(ctx)
	}
	if err != nil {
		return err
	}
	sy.route.warnOnce(p.warnings)
	if sy.unrouted != nil {
		return fmt.Errorf("no route brings the message at offset %d of %s to %s", sy.unrouted.offset, sy.target.in(sy.route.cfg.To), sy.route.cfg.From)
	}
	return nil
}

// advance commits the translated offset in the target, unless the group's offsets have changed unexpectedly meanwhile.
func (sy *offsetSyncer) advance(ctx context.Context) error {
	for at, used := range sy.used {
		// A lower offset means the source topic was recreated during translate, so old offsets were applied to new
		// messages.
		if now, err := sy.committed(ctx, at); err != nil || now < used {
			clear(sy.searched)
			return err
		}
	}
	if now, free, err := sy.checkStandby(ctx); !free || now != sy.oldOffset || err != nil {
		return err
	}
	if sy.oldOffset == noOffset {
		if err := sy.createGroup(ctx); err != nil {
			return err
		}
	}
	return errors.Join(sy.target.moveGroup(ctx, sy.group, sy.newOffset), sy.undoIfRecreated(ctx))
}

// undoIfRecreated resets the offset if the target topic was recreated just before it was set. Recreating the topic also
// cancels ctx, so it ignores that cancellation.
func (sy *offsetSyncer) undoIfRecreated(ctx context.Context) error {
	ctx, cancel := clockwork.WithTimeout(context.WithoutCancel(ctx), sy.route.clock, stopTimeout)
	defer cancel()
	bounds, err := sy.target.bounds(ctx)
	if err != nil || bounds.end >= sy.newOffset {
		return err
	}
	return sy.target.moveGroup(ctx, sy.group, bounds.first)
}

// translate sets sy.newOffset to the group's translated offset within bounds, at or after its current target offset.
func (sy *offsetSyncer) translate(ctx context.Context, current int64, bounds offsetRange, p *progress) (err error) {
	sy.progress, sy.oldOffset, sy.newOffset, sy.unrouted, sy.used = p, current, noOffset, nil, map[Queue]int64{}
	if !p.readsTopic() {
		return p.failed[sy.sourceQueue().Broker]
	}
	sy.newOffset, err = sy.firstUnconsumed(ctx, offsetRange{min(max(current, bounds.first), bounds.end), bounds.end})
	return err
}

// originRun describes the target messages from one origin queue that the group's new offset would skip.
type originRun struct {
	lowest int64 // lowest offset of their originals
	last   entry
}

// firstUnconsumed returns the target offset of the first message in e that the group has not consumed. It compares
// origin offsets. A region that has lost messages reuses offsets, so it verifies the result and falls back to comparing
// fingerprints.
func (sy *offsetSyncer) firstUnconsumed(ctx context.Context, e offsetRange) (int64, error) {
	consumed := map[string]int64{}               // first unconsumed offset of each origin queue
	byFingerprint := map[string]map[int64]bool{} // fingerprints of consumed messages, for origin queues that reused offsets
	for {
		next, runs := e.first, map[string]originRun{}
		err := sy.route.budget.forward(ctx, sy.target, e, func(m entry) (_ bool, err error) {
			if m.origin == "" {
				m.origin, m.originOffset = sy.target.in(sy.route.cfg.To), m.offset
			}
			if _, known := consumed[m.origin]; !known {
				if at, isSource := queueOf(m.origin, sy.route.cfg.From); isSource {
					_, consumed[m.origin], err = sy.inSource(ctx, at)
				} else {
					consumed[m.origin], err = sy.consumedAsCopies(ctx, m)
				}
			}
			seen, useFingerprints := byFingerprint[m.origin]
			if err != nil || m.originOffset >= consumed[m.origin] || useFingerprints && !seen[m.fingerprint] || sy.progress.awaitsRetry(m) {
				return false, err
			}
			if _, asCopy := sy.searched[m.origin]; asCopy && !useFingerprints {
				lowest := m.originOffset
				if s, exists := runs[m.origin]; exists {
					lowest = min(lowest, s.lowest)
				}
				runs[m.origin] = originRun{lowest, m}
			}
			next = m.offset + 1
			return true, nil
		})
		if err != nil {
			return 0, err
		}
		before := len(byFingerprint)
		for origin, s := range runs {
			seen, err := sy.consumedOf(ctx, s)
			if err != nil {
				return 0, err
			}
			if !seen[s.last.fingerprint] {
				byFingerprint[origin] = seen
			}
		}
		if len(byFingerprint) == before {
			return next, nil
		}
	}
}

// consumedOf returns the fingerprints of the messages from s's origin queue that the group has consumed in the source.
// It searches backward until it finds the last message of s or passes the first.
func (sy *offsetSyncer) consumedOf(ctx context.Context, s originRun) (map[int64]bool, error) {
	const maxFingerprints = 1 << 18 // messages beyond this limit are consumed twice
	in, seen := sy.searched[s.last.origin], map[int64]bool{}
	err := sy.route.budget.backward(ctx, in.queue, offsetRange{in.first, in.upTo}, func(c entry) (bool, error) {
		if c.origin != s.last.origin {
			return true, nil
		}
		found := c.fingerprint == s.last.fingerprint
		if found || len(seen) < maxFingerprints {
			seen[c.fingerprint] = true
		}
		if !found && c.originOffset < s.lowest {
			return c.resent, nil
		}
		return !found, nil
	})
	return seen, err
}

// inSource returns the offset up to which the group has finished a source queue, ignoring messages that await a retry.
func (sy *offsetSyncer) inSource(ctx context.Context, at Queue) (*queueConn, int64, error) {
	if err := sy.progress.failed[at.Broker]; err != nil {
		return nil, 0, err
	}
	q, err := sy.route.from.open(ctx, sy.topic, at)
	if err != nil {
		return nil, 0, err
	}
	offset, known := sy.progress.offsets[at]
	if !known { // the queue was removed from the topic
		offset, err = sy.committed(ctx, at)
	}
	sy.used[at] = offset
	return q, sy.progress.firstUnfinished(at, offset), err
}

// amongCopies returns the source queue that receives p's copies and the group's consumed offset in it. After a
// remapping, that is the previous queue until the group has drained it.
func (sy *offsetSyncer) amongCopies(ctx context.Context, p pair) (*queueConn, int64, error) {
	if p.Former.Broker != "" {
		q, offset, err := sy.inSource(ctx, p.Former)
		if err != nil {
			return nil, 0, err
		}
		if bounds, err := q.bounds(ctx); err != nil || max(offset, bounds.first) < bounds.end {
			return q, offset, err
		}
	}
	return sy.inSource(ctx, p.To)
}

// consumedAsCopies handles a message that was produced in the target or a third region. It returns the origin offset up
// to which the group has consumed that queue's copies in the source.
func (sy *offsetSyncer) consumedAsCopies(ctx context.Context, m entry) (int64, error) {
	region, _, _ := strings.Cut(m.origin, "/")
	mapping := sy.route.sourceKV.Load().mapping(region, sy.target.topic)
	for _, p := range mapping.Pairs {
		if p.From.in(region) != m.origin || mapping.Target != sy.topic {
			continue
		}
		q, offset, err := sy.amongCopies(ctx, p)
		if err != nil {
			return 0, err
		}
		if m.originOffset < p.Begin.Offset {
			break
		}
		bounds, err := q.bounds(ctx)
		if err != nil {
			return 0, err
		}
		old, now := sy.searched[m.origin], copySearch{queue: q, first: bounds.first, upTo: offset}
		if old.upTo > now.upTo || old.queue != nil && old.queue.Queue != q.Queue {
			old = copySearch{}
		}
		err = sy.route.budget.backward(ctx, q, offsetRange{max(bounds.first, old.upTo), now.upTo}, func(c entry) (bool, error) {
			if c.origin != m.origin || c.resent {
				return true, nil
			}
			now.consumed = c.originOffset + 1
			return false, nil
		})
		if now.consumed = cmp.Or(now.consumed, old.consumed); err == nil {
			sy.searched[m.origin] = now
		}
		return now.consumed, err
	}
	sy.unrouted = &m
	return 0, nil
}
