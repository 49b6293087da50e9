// SPDX-License-Identifier: Apache-2.0

// targetqueue.go: one queue of the target. Only the process that holds its queue lock writes copies to it. The lock is
// held on the Broker that receives the copies, so a Broker restart that loses the lock also closes their connection.

package replicator

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
)

const (
	renewInterval = 2 * time.Second
	// lockLease is how long the queue lock is trusted without renewal. A Broker expires it after 60 s, which leaves
	// time for a send.
	lockLease     = 25 * time.Second
	unlockTimeout = 2 * time.Second
)

var errLockHeld = errors.New("another process holds the queue lock")

type targetQueue struct {
	topic          *topic
	to             Queue
	mapping        queueMapping
	copiers        []*queueCopier
	log            zerolog.Logger
	errState       errorState
	offsetErrState errorState // errors of the consumer offset sync

	locked atomic.Pointer[time.Time] // when the last successful lock request was sent; nil if the lock is not held
}

func newTargetQueue(t *topic, to Queue, pairs []pair) *targetQueue {
	tq := &targetQueue{topic: t, to: to, mapping: t.mapping, log: t.log.With().Stringer("to", to).Logger()}
	for _, p := range pairs {
		tq.copiers = append(tq.copiers, &queueCopier{
			pair: p, route: t.route, dest: tq, origin: p.From.in(t.route.cfg.From), batchBytes: maxBatchBytes,
			log: t.log.With().Stringer("queue", p.From).Logger(),
		})
	}
	return tq
}

func (tq *targetQueue) run(ctx context.Context) {
	r := tq.topic.route
	standby := false
	for pause := time.Duration(0); r.sleep(ctx, pause); pause = retryInterval {
		err := tq.lockAndCopy(ctx)
		if errors.Is(err, errLockHeld) {
			if !standby {
				tq.log.Info().Msg("another cross-cluster replication process holds the lock of the target queue; this process waits as a standby")
			}
			err = nil
		}
		standby = err == nil
		r.report(ctx, &tq.errState, &tq.log, err)
	}
}

// lockAndCopy acquires the queue lock and runs the copiers until the lock or the connection is lost.
func (tq *targetQueue) lockAndCopy(ctx context.Context) error {
	r := tq.topic.route
	target, err := r.to.open(ctx, tq.topic.target, tq.to)
	if err != nil {
		return err
	}
	if !target.master {
		return target.errorf("no master is available")
	}
	defer tq.release(ctx, target)
	if err := tq.lock(ctx, target); err != nil {
		return err
	}
	savedFloor, err := target.offsetOf(ctx, r.to.group)
	if err != nil {
		return err
	}
	r.report(ctx, &tq.errState, &tq.log, nil)
	g, ctx := errgroup.WithContext(ctx)
	for _, qc := range tq.copiers {
		qc.floor.Store(savedFloor)
		g.Go(func() error { return qc.run(ctx, target) })
	}
	g.Go(func() error { return tq.renewLoop(ctx, target, savedFloor) })
	g.Go(func() error { return tq.syncOffsetsLoop(ctx, target) })
	return g.Wait()
}

// renewLoop renews the lock, and saves the floor: the offset down to which the next process must search for copies.
func (tq *targetQueue) renewLoop(ctx context.Context, target *queueConn, savedFloor int64) error {
	for tq.topic.route.sleep(ctx, renewInterval) {
		if err := errors.Join(target.checkAddr(), tq.lock(ctx, target)); err != nil {
			return err
		}
		floor := int64(endless)
		for _, qc := range tq.copiers {
			floor = min(floor, qc.floor.Load())
		}
		if floor != savedFloor && floor != noOffset && floor != endless {
			if err := target.setOffset(ctx, target.cluster.group, floor); err != nil {
				return err
			}
			savedFloor = floor
		}
	}
	return ctx.Err()
}

func (tq *targetQueue) lockBody() protocol.LockBatch {
	r := tq.topic.route
	return protocol.LockBatch{
		ClientID: r.clientID, ConsumerGroup: r.to.group,
		MQSet: []protocol.MessageQueue{{BrokerName: tq.to.Broker, QueueID: tq.to.ID, Topic: tq.topic.target}},
	}
}

func (tq *targetQueue) lock(ctx context.Context, target *queueConn) error {
	requestedAt := tq.topic.route.clock.Now()
	resp, err := target.callWithBody(ctx, protocol.LockBatchMQ, tq.lockBody())
	if err != nil {
		return err
	}
	var result protocol.LockBatchResult
	if err := fastjson.Unmarshal(resp.Body, &result); err != nil {
		return target.errorf("%w", err)
	}
	if len(result.LockOKMQSet) == 0 {
		return errLockHeld
	}
	if err := tq.checkLock(); err != nil {
		return err
	}
	tq.locked.Store(&requestedAt)
	return nil
}

// checkLock fails if the lease has expired, as after a long pause: another process may have held the lock meanwhile.
func (tq *targetQueue) checkLock() error {
	if at := tq.locked.Load(); at != nil && tq.topic.route.clock.Since(*at) > lockLease {
		return errors.New("the queue's lock was not renewed in time")
	}
	return nil
}

// release unlocks the queue on shutdown, so that another process can take over immediately.
func (tq *targetQueue) release(ctx context.Context, target *queueConn) {
	tq.locked.Store(nil)
	if ctx.Err() != nil {
		ctx, cancel := clockwork.WithTimeout(context.WithoutCancel(ctx), target.cluster.clock, unlockTimeout)
		defer cancel()
		_, _ = target.callWithBody(ctx, protocol.UnlockBatchMQ, tq.lockBody()) // on failure the lock expires
	}
}
