// SPDX-License-Identifier: Apache-2.0

// coldrows.go: the rows in which consumers, the timer or a slave read a backlog from the disk.

package diskbench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// timerDelay is the delay of scheduled messages and the invisible time of pops. The timer is stopped until all are due.
const timerDelay = 5 * time.Second

var stoppedTimer = properties{"timerStopDequeue": "true"}

// makeCold evicts the backlog. The sends that follow bring the end of the commit log back into the page cache.
func (t *trial) makeCold(ctx context.Context) error {
	if err := t.evictBacklog(); err != nil {
		return err
	}
	return t.warmUp(ctx, 2*time.Second)
}

func replay(l layout) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		b, err := t.startWithBacklog(ctx, l, nil, "")
		if err != nil {
			return err
		}
		if err := t.makeCold(ctx); err != nil {
			return err
		}
		return t.measure(ctx, func(ctx context.Context) (int64, error) { return t.consume(ctx, b, pullRequest) })
	}
}

func scheduled(ctx context.Context, t *trial) error {
	props := message.AppendProperty(nil, message.PropTimerDelayMs, fmt.Sprint(timerDelay.Milliseconds()))
	b, err := t.startWithBacklog(ctx, sparse, stoppedTimer, string(props))
	if err != nil {
		return err
	}
	return t.measureTimer(ctx, b.queues, b.messages())
}

func popRetries(ctx context.Context, t *trial) error {
	b, err := t.startWithBacklog(ctx, sparse, stoppedTimer, "")
	if err != nil {
		return err
	}
	if _, err := t.consume(ctx, b, popRequest); err != nil {
		return err
	}
	var retries []queue
	for _, q := range b.queues {
		if q.id == 0 {
			retries = append(retries, queue{topic: message.PopRetryTopic(q.topic, consumerGroup)})
		}
	}
	return t.measureTimer(ctx, retries, b.messages())
}

// measureTimer starts the timer when everything is due, and measures until the queues have received all messages.
func (t *trial) measureTimer(ctx context.Context, queues []queue, messages int64) error {
	sleep(ctx, timerDelay+time.Second)
	if err := t.makeCold(ctx); err != nil {
		return err
	}
	return t.measure(ctx, func(ctx context.Context) (int64, error) {
		if err := t.administer(ctx, protocol.UpdateBrokerConfig, "timerStopDequeue=false"); err != nil {
			return 0, err
		}
		return t.awaitStored(ctx, t.master, queues, messages)
	})
}

func catchUp(ctx context.Context, t *trial) error {
	b, err := t.startWithBacklog(ctx, sparse, nil, "")
	if err != nil {
		return err
	}
	if err := errors.Join(t.makeCold(ctx), t.limitVolumes()); err != nil {
		return err
	}
	slave, err := t.newNode("slave", true) // on the local disk, so that the master's volume sets the pace
	if err != nil {
		return err
	}
	keys := properties{
		"brokerId": "1", "brokerRole": "SLAVE", "haListenPort": fmt.Sprint(slave.port + haPort), "haMasterAddress": loopback(t.master.port + haPort),
		"flushDiskType": "ASYNC_FLUSH",
	}
	starting, started := context.WithCancel(ctx)
	var sender sync.WaitGroup
	sender.Go(func() { t.sendAtRate(starting) }) // the slave connects to a master that is in use
	defer sender.Wait()
	defer started()
	if err := t.startBroker(slave, keys); err != nil {
		return err
	}
	return t.measure(ctx, func(ctx context.Context) (int64, error) {
		started()
		n, err := t.awaitStored(ctx, slave, b.queues, b.messages())
		return n * int64(sparse.oneIn), err // the slave replicates the other topics too
	})
}

// awaitStored waits until the queues have the given number of messages, or ctx ends. It returns how many have arrived.
func (t *trial) awaitStored(ctx context.Context, n *node, queues []queue, messages int64) (int64, error) {
	before, err := t.stored(ctx, n, queues)
	now := before
	for err == nil && now < messages && ctx.Err() == nil {
		sleep(ctx, 50*time.Millisecond)
		now, err = t.stored(ctx, n, queues)
	}
	if err == nil && now == before {
		err = fmt.Errorf("no cold message arrived during the measurement, and %d of %d before it; raise -duration or -backlog", before, messages)
	}
	return now - before, err
}
