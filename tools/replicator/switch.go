// SPDX-License-Identifier: Apache-2.0

// switch.go: the planned switchover of a consumer group from the source to the target.

package replicator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// quietPeriod is how long a group's offsets must stay unchanged before it counts as stopped. Consumers behind a Java
// Proxy in cluster mode are not registered with the Brokers.
const quietPeriod = 3 * time.Second

// savedAfter is how long a Broker may take to persist an offset, with the default flushConsumerOffsetInterval.
const savedAfter = 6 * time.Second

// keepAliveEvery is how often Switch uses its idle connections, well within the Brokers' default idle timeout.
const keepAliveEvery = 20 * time.Second

// Moved is a group's new offset in one target queue.
type Moved struct {
	Topic  string `json:"topic"`
	Queue  Queue  `json:"queue"`
	Was    int64  `json:"was"` // the previous offset, or -1
	Offset int64  `json:"offset"`
}

// groupMove is the state of moving one consumer group in one topic to the target.
type groupMove struct {
	*tracker
	mapping  queueMapping
	syncers  []*offsetSyncer // the group's offset syncer for each target queue
	ends     map[Queue]int64 // source end offsets when the check began; later messages need not be copied yet
	warnings []string
}

func (r *Route) movesOf(ctx context.Context, target *kvState, o *observer, group string) (moves []*groupMove, err error) {
	for _, name := range r.topicNames(target, nil) {
		m := &groupMove{tracker: o.trackerOf(group, name), mapping: target.mapping(r.cfg.From, name), ends: map[Queue]int64{}}
		if slices.ContainsFunc(m.mapping.Pairs, func(p pair) bool { return p.To.Broker == "" }) {
			return nil, fmt.Errorf("%s is not copied yet: see rocketd route status for the reason", name)
		}
		queues, err := r.to.layoutOf(ctx, r.cfg.Prefix+name)
		if err != nil {
			return nil, err
		}
		for _, to := range slices.SortedFunc(maps.Keys(m.mapping.byTarget(queues)), Queue.compare) {
			q, err := r.to.open(ctx, m.mapping.Target, to)
			if err != nil {
				return nil, err
			}
			m.syncers = append(m.syncers, newOffsetSyncer(m.tracker, &m.mapping, q))
		}
		if len(m.syncers) > 0 {
			moves = append(moves, m)
		}
	}
	return moves, nil
}

// Switch waits until the group has no consumers and the target has every message that the group has not finished in the
// source. It then sets the group's target offsets to the oldest of those messages. If the wait exceeds timeout, no
// offset is changed. Checks that could not be made are logged as warnings.
func (r *Route) Switch(ctx context.Context, group string, timeout time.Duration) ([]Moved, error) {
	if err := checkGroup(group); err != nil {
		return nil, err
	}
	target, err := r.loadClusters(ctx)
	if err != nil {
		return nil, err
	}
	moves, err := r.movesOf(ctx, target, r.newObserver(false, group), group)
	if err != nil {
		return nil, err
	}
	defer r.keepAlive(ctx, moves)()
	deadline := r.clock.Now().Add(timeout)
	if err := each(moves, func(m *groupMove) error { return m.awaitIdle(ctx, deadline) }); err != nil {
		return nil, err
	}
	if err := each(moves, func(m *groupMove) error { return m.prepare(ctx, deadline) }); err != nil {
		return nil, err
	}
	var moved []Moved
	var warnings []string
	for _, m := range moves {
		for _, sy := range m.syncers {
			if sy.newOffset == noOffset {
				continue
			}
			if err := sy.target.moveGroup(ctx, group, sy.newOffset); err != nil {
				return nil, err
			}
			moved = append(moved, Moved{m.mapping.Target, sy.target.Queue, sy.oldOffset, sy.newOffset})
		}
		warnings = append(warnings, m.warnings...)
	}
	if len(moved) == 0 {
		return nil, fmt.Errorf("%s has no offset in %s for any topic that this route has copied", group, r.cfg.From)
	}
	if err := r.awaitSaved(ctx, moves); err != nil {
		return nil, fmt.Errorf("the new offsets of %s may be lost, so run switch again before its consumers start: %w", group, err)
	}
	if err := each(moves, func(m *groupMove) error { return m.release(ctx, r.from) }); err != nil {
		warnings = append(warnings, fmt.Sprintf("%s is moved, but a route back to %s needs rocketd route follow for it: %v", group, r.cfg.From, err))
	}
	for _, text := range distinct(warnings) {
		r.log.Warn().Msg(text)
	}
	return moved, nil
}

// keepAlive keeps the target from closing idle connections while Switch waits for the source.
func (r *Route) keepAlive(ctx context.Context, moves []*groupMove) (stop func()) {
	queues := map[string]*queueConn{} // one queue per Broker address, to keep each connection busy
	for _, m := range moves {
		for _, sy := range m.syncers {
			queues[sy.target.addr] = sy.target
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, q := range queues {
		running.Go(func() {
			for r.sleep(ctx, keepAliveEvery) {
				_, _ = q.end(ctx) // Switch detects a lost connection when it next uses it
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// awaitSaved waits until the target has persisted the offsets that are new or were moved back. If a crash undid one of
// those, the group could skip messages; an undone forward move only causes duplicates.
func (r *Route) awaitSaved(ctx context.Context, moves []*groupMove) error {
	var unsaved []*offsetSyncer
	for _, m := range moves {
		for _, sy := range m.syncers {
			if sy.newOffset != noOffset && (sy.oldOffset == noOffset || sy.newOffset < sy.oldOffset) {
				unsaved = append(unsaved, sy)
			}
		}
	}
	if len(unsaved) > 0 && !r.sleep(ctx, savedAfter) {
		return ctx.Err()
	}
	return each(unsaved, func(sy *offsetSyncer) error {
		now, err := sy.target.offsetOf(ctx, sy.group)
		if err == nil && (now == noOffset || now > sy.newOffset && now <= sy.oldOffset) {
			err = fmt.Errorf("%s of %s no longer has the offset %d", sy.target.in(r.cfg.To), sy.target.topic, sy.newOffset)
		}
		return err
	})
}

func distinct(texts []string) []string { return slices.Compact(slices.Sorted(slices.Values(texts))) }

// await repeats check until it reports no blocker or fails, or the deadline passes.
func (r *Route) await(ctx context.Context, deadline time.Time, check func() (blocker, err error)) error {
	for {
		blocker, err := check()
		if blocker == nil || err != nil {
			return err
		}
		if r.clock.Now().After(deadline) || !r.sleep(ctx, grace) {
			return fmt.Errorf("no offset is changed: %w", blocker)
		}
	}
}

// awaitIdle waits until the group has no registered consumers in either region and the queues it consumes are copied.
func (m *groupMove) awaitIdle(ctx context.Context, deadline time.Time) error {
	r := m.route
	idle := func(q *queueConn) error {
		return r.await(ctx, deadline, func() (blocker, err error) {
			busy, err := q.hasConsumers(ctx, m.group)
			if busy {
				blocker = fmt.Errorf("%s still has consumers in %s", m.group, q.cluster.name)
			}
			return blocker, err
		})
	}
	err := each(m.syncers, func(sy *offsetSyncer) error {
		s, err := sy.target.groupStateOf(ctx, m.group)
		if err != nil {
			return err
		}
		if s.activity == regional || sy.isRegional(ctx) {
			return fmt.Errorf("no offset is changed: %s", sy.regionalText())
		}
		return idle(sy.target)
	})
	if err != nil {
		return err
	}
	return each(m.mapping.Pairs, func(p pair) error {
		source, err := r.from.open(ctx, m.topic, p.From)
		if err == nil {
			err = idle(source)
		}
		if err != nil {
			return err
		}
		return m.awaitCopies(ctx, source, p.Begin, deadline)
	})
}

func (sy *offsetSyncer) regionalText() string {
	return fmt.Sprintf("%s subscribes to %s by %s, so its offsets in %s do not say what it has handled of the messages in %s; if that has changed, run rocketd route follow",
		sy.group, sy.topic, propRouteFrom, sy.route.cfg.From, sy.route.cfg.To)
}

func (m *groupMove) awaitCopies(ctx context.Context, source *queueConn, begin position, deadline time.Time) error {
	r := m.route
	offset, err := source.offsetOf(ctx, m.group)
	if err != nil || offset == noOffset {
		return err
	}
	bounds, err := source.confirmedBounds(ctx)
	if err == nil && (offset > 0 || source.reportsMissingOffsets(ctx)) {
		err = m.checkBegin(ctx, source, offsetRange{max(offset, bounds.first), bounds.end}, begin)
	}
	if err != nil {
		return err
	}
	return r.await(ctx, deadline, func() (blocker, err error) {
		done, err := source.offsetOf(ctx, r.progressGroup())
		if max(done, 0) < bounds.end {
			blocker = fmt.Errorf("queue %s of %s is not yet copied; is the route running?", source.Queue, m.topic)
		}
		return blocker, err
	})
}

// checkBegin fails if the group still has to consume messages from before the route's start offset, which are never
// copied.
func (m *groupMove) checkBegin(ctx context.Context, source *queueConn, unread offsetRange, begin position) error {
	if begin.Offset <= unread.first || begin.Offset > unread.end {
		return nil
	}
	if same, err := source.stillHas(ctx, begin); !same || err != nil {
		return err
	}
	return m.route.budget.forward(ctx, source, offsetRange{unread.first, begin.Offset}, func(e entry) (bool, error) {
		if e.origin != "" {
			return true, nil
		}
		return false, fmt.Errorf("no offset is changed: %s must first consume queue %s of %s in %s from offset %d to %d, where the route begins",
			m.group, source.Queue, m.topic, source.cluster.name, e.offset, begin.Offset)
	})
}

// prepare computes the group's new offset for each target queue, once all its unfinished messages are in the target.
func (m *groupMove) prepare(ctx context.Context, deadline time.Time) error {
	var p *progress
	err := m.route.await(ctx, deadline, func() (blocker, err error) {
		if p, blocker, err = m.readWhenIdle(ctx); blocker != nil || err != nil {
			return blocker, err
		}
		err = each(m.syncers, func(sy *offsetSyncer) error {
			current, err := sy.target.offsetOf(ctx, m.group)
			if err != nil {
				return err
			}
			bounds, err := sy.target.confirmedBounds(ctx)
			if err != nil {
				return err
			}
			return sy.translate(ctx, current, bounds, p)
		})
		if err != nil || !p.readsTopic() {
			return nil, err
		}
		return m.audit(ctx, p, false)
	})
	if err != nil || !p.readsTopic() {
		return err
	}
	m.warnings = slices.Clone(p.warnings)
	if count := p.pendingCount(); count > 0 {
		m.warnings = append(m.warnings, fmt.Sprintf("%d messages of %s were not acknowledged or waited for a retry in %s: %s resumes at the oldest of them, and consumes later messages again",
			count, m.topic, m.route.cfg.From, m.group))
	}
	for _, sy := range m.syncers {
		if sy.oldOffset == noOffset {
			if err := sy.createGroup(ctx); err != nil {
				return err
			}
		}
		warnings, err := sy.compareGroup(ctx)
		if err != nil {
			return fmt.Errorf("no offset is changed: %w", err)
		}
		m.warnings = append(m.warnings, warnings...)
	}
	return nil
}

// readWhenIdle reads the group's state in the source. blocker is set if unregistered consumers are still active there.
func (m *groupMove) readWhenIdle(ctx context.Context) (p *progress, blocker, err error) {
	before, err := m.readOffsets(ctx, m.mapping.Pairs)
	if err != nil {
		return nil, nil, err
	}
	if !before.readsTopic() {
		return before, nil, before.err()
	}
	m.route.sleep(ctx, quietPeriod)
	if p, err = m.read(ctx, m.mapping.Pairs); err == nil {
		err = errors.Join(before.err(), p.err())
	}
	if err != nil {
		return nil, nil, err
	}
	busy := !maps.Equal(before.offsets, p.offsets)
	for at := range p.offsets {
		q, err := m.route.from.open(ctx, m.topic, at)
		if err != nil {
			return nil, nil, err
		}
		busy = busy || q.hasWaitingPops(ctx, m.group)
	}
	if busy {
		blocker = fmt.Errorf("%s still has consumers in %s: they are not registered, as behind a Java Proxy, but they are still consuming %s", m.group, m.route.cfg.From, m.topic)
	}
	return p, blocker, nil
}
