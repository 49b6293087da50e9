// SPDX-License-Identifier: Apache-2.0

// gap.go: repairs a target that has lost copies which the source's checkpoint considers durable. That happens when the
// target is restored from a backup or rebuilt, or when its topic or a queue is deleted.

package replicator

import (
	"context"
	"strconv"

	"rocketd/protocol"
)

// maxOtherQueueSearch limits the search in target queues that are not known to have held this source queue's copies.
const maxOtherQueueSearch = 10 * searchMessages

// closeGap checks whether the target has lost replicated messages, when no recent copy was found. It returns the source
// position to resume from, which is before the checkpoint saved if copies were lost, and whether the target queue has
// any copy. last is the saved source offset after the last copied message.
func (qc *queueCopier) closeGap(ctx context.Context, source, target *queueConn, saved position, last int64, s searchResult) (at position, hasCopy bool, err error) {
	begin, err := qc.startOffset(ctx, source, saved.Offset)
	if err != nil || saved.Offset <= begin {
		return saved, false, err
	}
	// Nothing was lost if the newest known copy still exists in the target.
	if newest := qc.newestInTarget.Load(); newest != nil && qc.lastCopied.Load() >= last {
		if same, err := target.at(ctx, newest.Offset-1); err != nil || same != nil && same.after() == *newest {
			return saved, true, err
		}
	}
	if last == noOffset {
		if !s.noState && qc.Former.Broker == "" && s.older == 0 {
			return saved, false, nil // the source queue has never had a message to copy
		}
		last = saved.Offset
	}
	resume, err := qc.newestCopy(ctx, source, target, endless)
	qc.newestInTarget.Store(nil)
	qc.lastCopied.Store(resume)
	if hasCopy = resume > 0; err == nil && resume < last {
		resume, err = qc.newestElsewhere(ctx, source, resume)
	}
	if err == nil && resume == 0 {
		resume, err = qc.firstUnexpired(ctx, source, target, begin)
	}
	if err != nil || resume >= min(last, saved.Offset) {
		return saved, hasCopy, err
	}
	qc.log.Warn().Int64("offset", resume).Int64("copiedOffset", saved.Offset).Msg("the target cluster may have lost replicated messages; cross-cluster replication restarts from an earlier offset")
	at, err = source.positionAt(ctx, resume)
	return at, hasCopy, err
}

// expectNoCopy forgets the last copied offset, so that a target queue without copies is not taken for data loss.
func (qc *queueCopier) expectNoCopy(ctx context.Context, source *queueConn) error {
	qc.newestInTarget.Store(nil)
	qc.lastCopied.Store(0)
	if last, err := source.readState(ctx, qc.stateGroup(stateLast)); err != nil || last == noOffset {
		return err
	}
	return source.setOffset(ctx, qc.stateGroup(stateLast), noOffset)
}

func (qc *queueCopier) stateGroup(kind string) string { return stateGroup(kind, qc.route.Name()) }

// startOffset returns the offset at which the route started copying the queue, capped at limit. With start=latest it is
// also saved in the source, because a rebuilt target has lost the queue mapping and the configuration does not give the
// offset.
func (qc *queueCopier) startOffset(ctx context.Context, source *queueConn, limit int64) (int64, error) {
	begin := qc.Begin.Offset
	if same, err := source.stillHas(ctx, qc.Begin); err != nil {
		return 0, err
	} else if !same || begin > limit {
		begin = 0 // the topic was recreated
	}
	if qc.route.cfg.Start != startLatest {
		return begin, nil
	}
	saved, err := source.offsetOf(ctx, qc.stateGroup(stateBegin))
	if err != nil || saved >= begin && saved <= limit {
		return saved, err
	}
	return begin, source.setOffset(ctx, qc.stateGroup(stateBegin), begin)
}

// newestCopy searches the last messages of q for a copy, and returns the source offset after the newest one, or 0.
func (qc *queueCopier) newestCopy(ctx context.Context, source, q *queueConn, messages int64) (after int64, err error) {
	bounds, err := source.bounds(ctx)
	if err != nil {
		return 0, err
	}
	all, err := q.bounds(ctx)
	if err != nil {
		return 0, err
	}
	originals := originals{budget: &qc.route.budget, queue: source, bounds: bounds}
	err = qc.route.budget.backward(ctx, q, offsetRange{max(all.first, all.end-messages), all.end}, func(m entry) (bool, error) {
		if m.origin != qc.origin || m.resent {
			return true, nil
		}
		same, err := originals.match(ctx, m)
		if same {
			after = m.originOffset + 1
		}
		return !same, err
	})
	return after, err
}

// newestElsewhere searches the topic's other target queues for the newest copy, in case the queue mapping has changed.
func (qc *queueCopier) newestElsewhere(ctx context.Context, source *queueConn, after int64) (int64, error) {
	t := qc.dest.topic
	queues, messages := t.targetLayout.Load().queues(), int64(maxOtherQueueSearch)
	if qc.Former.Broker != "" {
		queues, messages = []Queue{qc.Former}, endless
	}
	for _, at := range queues {
		if at == qc.To {
			continue
		}
		q, err := qc.route.to.open(ctx, t.target, at)
		if err != nil {
			return 0, err
		}
		found, err := qc.newestCopy(ctx, source, q, messages)
		if err != nil {
			return 0, err
		}
		after = max(after, found)
	}
	return after, nil
}

// firstUnexpired returns the first source offset, from begin on, whose copy is too new for the target's retention to
// have deleted it.
func (qc *queueCopier) firstUnexpired(ctx context.Context, source, target *queueConn, begin int64) (int64, error) {
	all, err := target.bounds(ctx)
	if err != nil || all.first == 0 {
		return begin, err
	}
	var info protocol.KVTable
	err = target.callJSON(ctx, protocol.NewRequest(protocol.GetBrokerRuntimeInfo, &protocol.Empty{}), &info)
	if denied(err) {
		qc.log.Warn().Err(err).Msg("cross-cluster replication found none of this queue's replicated messages in the target cluster and has no permission to check whether they expired; it assumes so and will not send them again")
		return endless, nil
	}
	if err != nil {
		return 0, err
	}
	// 0 if unparsable, so that everything is copied again
	oldestMs, _ := strconv.ParseInt(info.Table["earliestMessageTimeStamp"], 10, 64)
	offset, err := source.offsetAt(ctx, max(oldestMs, 0))
	if err != nil {
		return 0, err
	}
	if m, err := source.at(ctx, offset); err != nil {
		return 0, err
	} else if m != nil && m.storedMs < oldestMs { // some Brokers return the last message if all are older
		offset++
	}
	return max(begin, offset), nil
}

// checkNewest fails if the newest copy has disappeared while the connection stayed open, which happens when the topic
// is deleted and recreated. Sending the next copy would hide that gap.
func (qc *queueCopier) checkNewest(ctx context.Context, target *queueConn) error {
	newest := qc.newestInTarget.Load()
	if newest == nil {
		return nil
	}
	p, err := target.pull(ctx, newest.Offset-1, newest.Offset, false)
	if err == nil && p.end < newest.Offset { // with strictConfirmOffset, an acknowledged copy may still be hidden
		if _, err = target.confirmedBounds(ctx); err == nil {
			p, err = target.pull(ctx, newest.Offset-1, newest.Offset, false)
		}
	}
	if err != nil || newest.Offset <= p.first || len(p.records) > 0 && p.records[0].after() == *newest {
		return err
	}
	return target.errorf("queue %d no longer has the copy at offset %d", target.ID, newest.Offset-1)
}
