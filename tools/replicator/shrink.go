// SPDX-License-Identifier: Apache-2.0

// shrink.go: handles reducing a topic's queue count. Operators lower writeQueueNums, wait for the queues to drain, and
// then lower readQueueNums.

package replicator

import (
	"cmp"
	"context"
	"fmt"
)

// closed reports whether a queue is beyond writeQueueNums. Its Broker still accepts sends while the queue is readable.
func (l layout) closed(q Queue) bool {
	d, listed := l[q.Broker]
	return listed && q.ID >= d.WriteQueueNums
}

// canRemap reports whether a source queue can move to another target queue without gaps or duplicates: its current one
// must be closed for writes, with all copies durable. A queue cannot move again while its previous target queue exists,
// or consumer groups would skip their backlog there.
func (t *topic) canRemap(p pair) bool {
	for _, tq := range t.allTargetQueues() {
		for _, qc := range tq.copiers {
			if qc.pair == p && p.Former.Broker == "" {
				done := qc.copiedUpTo.Load()
				return done != nil && done.Offset == qc.durable.Load() && t.targetLayout.Load().closed(p.To)
			}
		}
	}
	return false
}

// remaining returns the queue mappings whose source queues still exist. The error hidden names a queue that a lowered
// readQueueNums has made unreadable before all its messages were copied.
func (t *topic) remaining(ctx context.Context, source layout) (pairs []pair, hidden error) {
	for _, p := range t.mapping.Pairs {
		if t.route.from.queueRemoved(ctx, t.name, source, p.From) {
			err := t.retirePair(ctx, source, p)
			if err == nil {
				t.log.Warn().Stringer("queue", p.From).Msg("the queue no longer exists in the source cluster; cross-cluster replication of this queue stops")
				continue
			}
			hidden = cmp.Or(hidden, err)
		}
		pairs = append(pairs, p)
	}
	return pairs, hidden
}

// retirePair returns an error while an unreadable source queue still has uncopied messages or can receive more.
func (t *topic) retirePair(ctx context.Context, source layout, p pair) error {
	r := t.route
	d, listed := source[p.From.Broker]
	if !listed {
		return nil // the topic was deleted
	}
	lag, err := r.measure(ctx, t.name, p.From, p.Begin.Offset, nil)
	if lag.Messages < 0 {
		return err
	}
	if lag.Messages > 0 || !source.closed(p.From) {
		return fmt.Errorf("readQueueNums=%d in %s hides queue %s with %d messages to copy: raise it until writeQueueNums is lowered and the lag is 0",
			d.ReadQueueNums, r.cfg.From, p.From, lag.Messages)
	}
	q, err := r.from.open(ctx, t.name, p.From)
	if err != nil {
		return err
	}
	end, err := q.end(ctx)
	if err == nil {
		t.countLost(new(t.log.With().Stringer("queue", p.From).Logger()), lag.Copied, end-lag.Copied)
	}
	return err
}
