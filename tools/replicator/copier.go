// SPDX-License-Identifier: Apache-2.0

// copier.go: copies one source queue to its target queue. After any failure it finds its position again (resume.go).

package replicator

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
)

const (
	// grace is how long to wait for a Broker to store an in-flight batch before searching the target for that batch.
	grace            = 300 * time.Millisecond
	progressInterval = time.Second
	// durableAfter is the time after which a message or offset is assumed to be fsynced and replicated to the slaves.
	durableAfter = 30 * time.Second
	// idleGap is the shortest idle period in which a topic could have been deleted, recreated and refilled.
	idleGap = 250 * time.Millisecond
)

type queueCopier struct {
	pair
	route    *Route
	dest     *targetQueue
	origin   string // the source queue's name, as written in each copy's ROUTE_FROM property
	log      zerolog.Logger
	errState errorState

	copiedUpTo atomic.Pointer[position] // source position up to which messages are copied; nil while not copying
	floor      atomic.Int64             // target offset down to which a restart must search for copies
	lag        atomic.Pointer[Lag]
	durable    atomic.Int64 // source offset up to which the copies are durable in the target

	newestInTarget atomic.Pointer[position] // target position just after a recently sent copy; nil if unknown
	lastCopied     atomic.Int64             // source offset just after the last copied message; 0 if unknown

	safe       position  // checkpoint: source position up to which the copies are durable in the target
	sentAt     time.Time // when the last batch was sent to the target
	batchBytes int       // the largest batch, in bytes, that the target is known to accept
}

// run copies and retries after errors. It returns when the target queue's lock or connection is lost.
func (qc *queueCopier) run(ctx context.Context, target *queueConn) error {
	r := qc.route
	for r.sleep(ctx, grace) {
		r.report(ctx, &qc.errState, &qc.log, qc.copyOnce(ctx, target))
		r.sleep(ctx, retryInterval-grace)
		if err := qc.dest.lock(ctx, target); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// copyOnce finds the resume position and copies until an error occurs, using one connection to each Broker.
func (qc *queueCopier) copyOnce(ctx context.Context, target *queueConn) error {
	source, err := qc.route.from.open(ctx, qc.dest.topic.name, qc.From)
	if err != nil {
		return err
	}
	at, end, err := qc.findResumePosition(ctx, source, target)
	if err != nil {
		return err
	}
	if at.Offset == end {
		qc.route.report(ctx, &qc.errState, &qc.log, nil)
	}
	qc.durable.Store(qc.safe.Offset)
	qc.copiedUpTo.Store(&at)
	defer qc.copiedUpTo.Store(nil)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return qc.checkpointLoop(ctx, source, target) })
	g.Go(func() error {
		for {
			err := qc.copy(ctx, source, target)
			if _, nothingStored := errors.AsType[*rejectedError](err); !nothingStored {
				return err
			}
			qc.route.report(ctx, &qc.errState, &qc.log, err)
			qc.route.sleep(ctx, reconcileInterval)
		}
	})
	return g.Wait()
}

// copy pulls the messages that are not replicated yet and sends them to the target, until an error occurs.
func (qc *queueCopier) copy(ctx context.Context, source, target *queueConn) error {
	r, at := qc.route, *qc.copiedUpTo.Load()
	reader := r.budget.read(ctx, source, offsetRange{at.Offset, at.Offset}, true)
	defer reader.close()
	for storedMs := int64(0); ; {
		records, upTo, err := reader.next()
		if err != nil {
			return err
		}
		next, missing := position{Offset: upTo}, upTo-at.Offset-int64(len(records))
		if len(records) > 0 {
			if records[0].storedMs-storedMs > idleGap.Milliseconds() && (storedMs == 0 || reader.waited) {
				if same, err := source.stillHas(ctx, at); err != nil {
					return err
				} else if !same {
					return source.errorf("queue %d was truncated or recreated: its messages have changed", source.ID)
				}
			}
			last := &records[len(records)-1]
			if storedMs = last.storedMs; last.offset == upTo-1 {
				next = last.after()
			}
		}
		r.throttle(ctx, records)
		originals := slices.DeleteFunc(records, func(m record) bool {
			origin, _ := m.marker()
			return origin != ""
		})
		if err := qc.send(ctx, target, originals); err != nil {
			return err
		}
		r.skippedCopies.Add(int64(len(records) - len(originals)))
		qc.dest.topic.countLost(&qc.log, at.Offset, missing)
		at = next
		qc.copiedUpTo.Store(&next)
		r.report(ctx, &qc.errState, &qc.log, nil)
	}
}

func (t *topic) countLost(log *zerolog.Logger, from, count int64) {
	if count > 0 {
		t.route.lost.Add(count)
		t.unpublishedLost.Add(count)
		log.Error().Int64("offset", from).Int64("messages", count).
			Msg("cross-cluster replication lost messages: the source cluster deleted them before they were replicated, or they are damaged")
	}
}

// throttle applies the bytesPerSecond rate limit to the records.
func (r *Route) throttle(ctx context.Context, records []record) {
	if r.limiter == nil {
		return
	}
	bytes := 0
	for i := range records {
		bytes += records[i].bytes
	}
	for ; bytes > 0 && ctx.Err() == nil; bytes -= r.limiter.Burst() {
		now := r.clock.Now()
		r.sleep(ctx, r.limiter.ReserveN(now, min(bytes, r.limiter.Burst())).DelayFrom(now))
	}
}

// checkpointLoop commits the copied offset for admin tools, and saves the checkpoint (safe) and the target offset down
// to which a restart searches for copies (floor). Both advance with a delay, so that they stay valid if either Broker
// loses its last seconds of data: the checkpoint once the copies are durable, the floor once the checkpoint is.
func (qc *queueCopier) checkpointLoop(ctx context.Context, source, target *queueConn) error {
	r := qc.route
	published, candidate, since := int64(noOffset), *qc.copiedUpTo.Load(), r.clock.Now()
	floors := slices.Repeat([]int64{qc.floor.Load()}, 3)
	newest, savedLast := qc.newestInTarget.Load(), int64(0)
	for pause := time.Duration(0); r.sleep(ctx, pause); pause = progressInterval {
		if err := source.checkAddr(); err != nil {
			return err
		}
		done := *qc.copiedUpTo.Load()
		if done.Offset != published {
			if err := source.setOffset(ctx, r.progressGroup(), done.Offset); err != nil {
				return err
			}
			published = done.Offset
		}
		// save no checkpoint on a slave: its master may overwrite it
		if r.clock.Since(since) < durableAfter || !source.master {
			continue
		}
		// A response on the same connection also proves that the Broker has not restarted.
		end, err := target.end(ctx)
		// nothing was sent lately, so verify here that the last copy still exists
		if err == nil && newest == qc.newestInTarget.Load() {
			err = qc.checkNewest(ctx, target)
		}
		if last := qc.lastCopied.Load(); err == nil && last != savedLast {
			savedLast, err = last, source.setOffset(ctx, qc.stateGroup(stateLast), last)
		}
		if newest = qc.newestInTarget.Load(); err == nil {
			err = source.setOffset(ctx, source.cluster.group, candidate.Offset)
		}
		if err != nil {
			return err
		}
		qc.floor.Store(floors[0])
		qc.durable.Store(candidate.Offset)
		qc.safe, candidate, floors, since = candidate, done, append(floors[1:], end), r.clock.Now()
	}
	return ctx.Err()
}
