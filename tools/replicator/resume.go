// SPDX-License-Identifier: Apache-2.0

// resume.go: finds the offset at which copying resumes, by comparing the source and target queues. This is the single
// recovery path for every kind of failure.

package replicator

import (
	"cmp"
	"context"
	"errors"
)

// searchMessages is how many messages beyond the expected offset are searched for a copy.
const searchMessages = 10_000

// findResumePosition returns the source position after the newest copy whose original still exists, and the end offset
// of the source queue.
func (qc *queueCopier) findResumePosition(ctx context.Context, source, target *queueConn) (at position, end int64, err error) {
	bounds, err := source.confirmedBounds(ctx)
	if err != nil {
		return at, 0, err
	}
	saved, err := source.offsetOf(ctx, source.cluster.group)
	if err != nil {
		return at, 0, err
	}
	if saved != qc.safe.Offset {
		qc.safe = position{Offset: saved}
	}
	if _, err := source.pull(ctx, bounds.end, bounds.end+1, false); err != nil {
		return at, 0, err // do not search the target if the source queue is unreadable
	}
	found, err := qc.findCopy(ctx, source, target, bounds)
	if err != nil {
		return at, 0, err
	}
	at, lostFrom, hasCopy, err := qc.resume(ctx, source, target, found, saved)
	if err != nil {
		return at, 0, err
	}
	if found.orphans > 0 {
		qc.log.Warn().Int("messages", found.orphans).Int64("offset", at.Offset).Msg("the source cluster has lost messages that were already replicated; the target cluster keeps them")
	}
	safe := qc.safe
	if at.Offset < bounds.first {
		if lostFrom > 0 || saved >= 0 {
			qc.dest.topic.countLost(&qc.log, lostFrom, bounds.first-lostFrom)
		}
		at, safe, hasCopy = position{Offset: bounds.first}, position{Offset: bounds.first}, false
	}
	if saved == noOffset && found.after.Offset > 0 {
		safe = position{Offset: min(at.Offset, max(qc.Begin.Offset, bounds.first))} // the copies may not be durable yet
	} else if found.after.Offset == 0 || at.Offset < saved {
		safe = at
	}
	if err := source.setOffset(ctx, source.cluster.group, safe.Offset); err != nil {
		return at, 0, err
	}
	qc.safe = safe
	if !hasCopy {
		if err := qc.expectNoCopy(ctx, source); err != nil {
			return at, 0, err
		}
	}
	if qc.floor.Swap(found.floor) > found.floor { // save the lowered search limit, so that a restart finds the next copy
		err = target.setOffset(ctx, target.cluster.group, found.floor)
	}
	return at, bounds.end, err
}

// resume returns the position at which copying resumes, the offset from which expired messages count as lost, and
// whether the target queue has any copy.
func (qc *queueCopier) resume(ctx context.Context, source, target *queueConn, found searchResult, saved int64) (at position, lostFrom int64, hasCopy bool, err error) {
	last, err := source.readState(ctx, qc.stateGroup(stateLast))
	if err != nil {
		return at, 0, false, err
	}
	if at, hasCopy = found.after, true; at.Offset > 0 {
		qc.newestInTarget.Store(&found.copy)
		qc.lastCopied.Store(at.Offset)
		_, err = qc.startOffset(ctx, source, at.Offset)
	} else if at, err = qc.withoutCopy(ctx, source, found); err == nil {
		at, hasCopy, err = qc.closeGap(ctx, source, target, at, last, found)
	}
	if hasCopy && last > at.Offset && found.orphans == 0 { // the target has lost copies
		return at, at.Offset, true, err
	}
	return at, max(at.Offset, saved), hasCopy, err
}

// searchResult is the result of searching a target queue for the copies of one source queue.
type searchResult struct {
	after      position // source position after the newest copy whose original exists; zero if there is none
	copy       position // target position just after the newest copy whose original exists
	older      int64    // source offset after a copy that is too old to resume from
	orphans    int      // number of newer copies whose originals the source has lost
	divergesAt int64    // from this offset on, the source queue differs from what was copied
	floor      int64
	noState    bool // the target has no saved offset that limits the search for copies
}

func (qc *queueCopier) findCopy(ctx context.Context, source, target *queueConn, bounds offsetRange) (searchResult, error) {
	all, err := target.confirmedBounds(ctx)
	if err != nil {
		return searchResult{}, err
	}
	s := searchResult{divergesAt: bounds.end, floor: qc.floor.Load()}
	lowest := s.floor
	if s.noState = s.floor == noOffset || s.floor > all.end; s.noState {
		if s.floor, lowest = all.end, all.first; qc.safe.Offset == noOffset {
			lowest = all.end - searchMessages // neither cluster has state for the route, so it can only have run briefly
		}
	}
	originals := originals{budget: &qc.route.budget, queue: source, bounds: bounds}
	var unchecked *entry // the newest copy whose original is unreadable; it counts unless an older copy shows that the source has diverged
	accept := func(m *entry) {
		s.after, s.copy = position{m.originOffset + 1, m.fingerprint}, position{m.offset + 1, m.fingerprint}
	}
	check := func(m entry) (bool, error) {
		if m.origin != qc.origin || m.resent {
			return true, nil
		}
		s.floor = min(s.floor, m.offset)
		same, err := originals.match(ctx, m)
		if errors.Is(err, errNoOriginal) {
			unchecked = cmp.Or(unchecked, new(m))
			return true, nil
		}
		if !same {
			unchecked = nil
			s.orphans, s.divergesAt = s.orphans+1, min(s.divergesAt, m.originOffset)
			return true, err
		}
		accept(&m)
		return false, nil
	}
	search := func(in offsetRange) error {
		unchecked = nil
		err := qc.route.budget.backward(ctx, target, in, check)
		if unchecked != nil {
			accept(unchecked)
		}
		return err
	}
	err = search(offsetRange{max(all.first, lowest), all.end})
	if err == nil && s.after.Offset == 0 && !s.noState && qc.safe.Before == 0 && bounds.end > 0 {
		// No recent copy has an original, and the source's checkpoint may be lost or predate the topic. Search further back
		// for a copy to confirm it.
		above := s
		err = search(offsetRange{max(all.first, lowest-searchMessages), lowest})
		if s.orphans == above.orphans && s.after.Offset <= qc.safe.Offset {
			above.older = s.after.Offset
			s = above
		} else {
			lowest -= searchMessages
		}
	}
	// If the source has lost durable messages, search the rest of the target queue.
	if err == nil && s.after.Offset == 0 && s.divergesAt < qc.safe.Offset && bounds.end > 0 {
		err = search(offsetRange{all.first, lowest})
	}
	return s, err
}

// withoutCopy returns where to resume if the target has no copy: the checkpoint or start position if still valid, else
// 0.
func (qc *queueCopier) withoutCopy(ctx context.Context, source *queueConn, s searchResult) (at position, err error) {
	if qc.safe.Offset > s.divergesAt && !source.master {
		return at, source.errorf("the slave being read is behind the messages already copied")
	}
	for _, p := range []position{qc.Begin, qc.safe} {
		if p.Offset > s.divergesAt || p.Offset <= at.Offset {
			continue
		}
		same, err := source.stillHas(ctx, p)
		if err != nil {
			return at, err
		}
		if same {
			at = p
		}
	}
	return source.positionAt(ctx, at.Offset)
}

// originals matches copies against their originals in the source, newest first, reading progressively larger pages.
type originals struct {
	budget  *budget
	queue   *queueConn
	bounds  offsetRange
	page    offsetRange
	entries map[int64]entry // the source messages last read, by offset
}

// errNoOriginal means that the source has a damaged record or a gap at the offset of a copy's original.
var errNoOriginal = errors.New("the original is unreadable")

func (o *originals) match(ctx context.Context, m entry) (bool, error) {
	switch at := m.originOffset; {
	case at < o.bounds.first:
		return true, nil // the original was deleted by retention
	case at >= o.bounds.end && !o.queue.master:
		return false, o.queue.errorf("the slave being read is behind the messages already copied")
	case at >= o.bounds.end:
		return false, nil
	case at < o.page.first || at >= o.page.end:
		count := min(8*int64(len(o.entries))+1, searchMessages)
		o.page, o.entries = offsetRange{max(o.bounds.first, at+1-count), at + 1}, map[int64]entry{}
		err := o.budget.forward(ctx, o.queue, o.page, func(original entry) (bool, error) {
			o.entries[original.offset] = original
			return true, nil
		})
		if err != nil {
			return false, err
		}
	}
	original, ok := o.entries[m.originOffset]
	if !ok {
		return false, errNoOriginal
	}
	return original.fingerprint == m.fingerprint, nil
}
