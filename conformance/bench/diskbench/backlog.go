// SPDX-License-Identifier: Apache-2.0

// backlog.go: writes a backlog, and reads it with pulls or pops.

package diskbench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

const (
	coldTopics  = 2
	otherTopics = 98
	// newerMessages follow the backlog, because rocketd assumes that the last 128 MiB of the commit log are cached.
	newerMessages = 128 << 10
	maxBatch      = 512
	// noFsync is the message property with which Apache RocketMQ does not wait for a send's fsync. rocketd ignores it.
	noFsync = "WAIT\x01false\x02"
)

// layout says how the cold topics are spread over the commit log.
type layout struct {
	oneIn  int // on average, one in so many messages belongs to a cold topic
	queues int // of each cold topic
}

var (
	sparse = layout{oneIn: (coldTopics + otherTopics) / coldTopics, queues: 4}
	dense  = layout{oneIn: 1, queues: 32}
)

// backlog describes the messages of the cold topics.
type backlog struct {
	queues   []queue
	perQueue int64
}

func (b backlog) messages() int64 { return b.perQueue * int64(len(b.queues)) }

func inParallel(n int, work func(i int) error) error {
	errs := make([]error, n)
	var workers sync.WaitGroup
	for i := range n {
		workers.Go(func() { errs[i] = work(i) })
	}
	workers.Wait()
	return errors.Join(errs...)
}

// startWithBacklog starts a master and fills it. The messages of the cold topics have the properties props, and lie at
// random distances.
func (t *trial) startWithBacklog(ctx context.Context, l layout, keys properties, props string) (b backlog, err error) {
	if err := t.startSingle(ctx, keys); err != nil {
		return b, err
	}
	err = t.administer(ctx, protocol.UpdateAndCreateSubscriptionGroup, fmt.Sprintf(`{"groupName":%q}`, consumerGroup))
	for i := range coldTopics {
		topic := fmt.Sprint("Cold", i)
		err = errors.Join(err, t.createTopic(ctx, topic, int32(l.queues)))
		for id := range int32(l.queues) {
			b.queues = append(b.queues, queue{topic, id})
		}
	}
	if err != nil {
		return b, err
	}
	b.perQueue = int64(max(t.backlog/l.oneIn/len(b.queues), 1))
	if err := t.interleave(ctx, b, l, props); err != nil {
		return b, err
	}
	return b, t.sendOthers(ctx, 0, newerMessages)
}

// interleave writes the cold messages and those between them.
func (t *trial) interleave(ctx context.Context, b backlog, l layout, props string) error {
	senders := 1 // concurrent senders would store their cold messages side by side
	if l == dense {
		senders = 8 * len(b.queues) // each waits for an fsync, so fewer would not use the volume's throughput
	}
	return inParallel(senders, func(sender int) error {
		random := rand.New(rand.NewPCG(1, uint64(sender)))
		for i := sender; i < int(b.messages()); i += senders {
			_, err := call(ctx, t.client, t.master, sendRequest(b.queues[i%len(b.queues)], 1, noFsync+props))
			gap := int(random.ExpFloat64() * float64(l.oneIn-1))
			if err := errors.Join(err, t.sendOthers(ctx, random.IntN(otherTopics), gap)); err != nil {
				return err
			}
		}
		return nil
	})
}

// sendOthers sends batches to one of the topics that nobody reads.
func (t *trial) sendOthers(ctx context.Context, topic, messages int) error {
	for ; messages > 0 && ctx.Err() == nil; messages -= maxBatch {
		if _, err := call(ctx, t.client, t.master, sendRequest(queue{topic: fmt.Sprint("Other", topic)}, min(messages, maxBatch), noFsync)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// consume reads the backlog with one request in flight for each queue, until its end or that of ctx.
func (t *trial) consume(ctx context.Context, b backlog, request func(q queue, offset int64) *protocol.Command) (int64, error) {
	var received atomic.Int64
	err := inParallel(len(b.queues), func(i int) error {
		for offset := int64(0); offset < b.perQueue && ctx.Err() == nil; {
			resp, err := call(ctx, t.client, t.master, request(b.queues[i], offset))
			if err != nil {
				return err
			}
			for rest := resp.Body; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
				if got := message.RecordQueueOffset(rest); got != offset {
					return fmt.Errorf("queue %v returned offset %d instead of %d", b.queues[i], got, offset)
				}
				offset++
				received.Add(1)
			}
		}
		return nil
	})
	return received.Load(), err
}
