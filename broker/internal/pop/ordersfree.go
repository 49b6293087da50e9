// SPDX-License-Identifier: Apache-2.0

// ordersfree.go: unblocks the queues of ordered pops when their invisible time expires. Java:
// QueueLevelConsumerOrderInfoLockManager.

package pop

import (
	"context"
	"math"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/minheap"
)

// schedule computes when b is unblocked and keeps it in the heap until then. o.mu must be held.
func (o *Orders) schedule(b *batch) {
	b.unblockMs = 0
	for _, m := range b.messages {
		if !m.acked {
			b.unblockMs = max(b.unblockMs, m.visibleMs)
		}
	}
	o.unblock(b)
	free := b.unblockMs <= o.nowMs()
	if b.key != nil {
		b.key.setReady(free)
	}
	if free {
		return
	}
	o.blocked.Push(b)
	if b.unblockMs < o.nextWakeMs {
		o.kick.Notify()
	}
}

func (o *Orders) unblock(b *batch) {
	if b.heapIndex >= 0 {
		o.blocked.Remove(b.heapIndex)
	}
}

// expire unblocks the queues and keys whose messages have become visible. o.mu must be held.
func (o *Orders) expire() {
	for now := o.nowMs(); len(o.blocked) > 0 && o.blocked[0].unblockMs <= now; {
		b := o.blocked.Pop()
		if o.freed = append(o.freed, b.queue); b.key != nil {
			b.key.setReady(true)
		}
	}
}

// Freed returns the queues whose messages have become visible since the last call, and the time at which the next will.
// It omits queues that Ack or Hide unblocked.
func (o *Orders) Freed() (free []Queue, nextMs int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.expire()
	free, o.freed = o.freed, nil
	o.nextWakeMs = math.MaxInt64
	if len(o.blocked) > 0 {
		o.nextWakeMs = o.blocked[0].unblockMs
	}
	return free, o.nextWakeMs
}

// Run calls wake for each queue that Freed reports, until ctx ends.
func (o *Orders) Run(ctx context.Context, wake func(Queue)) error {
	for {
		free, nextMs := o.Freed()
		for _, q := range free {
			wake(q)
		}
		var due <-chan time.Time
		var timer clockwork.Timer
		if nextMs < math.MaxInt64 {
			timer = o.Clock.NewTimer(time.UnixMilli(nextMs).Sub(o.Clock.Now()))
			due = timer.Chan()
		}
		select {
		case <-due:
		case <-o.kick:
		case <-ctx.Done():
		}
		if timer != nil {
			timer.Stop()
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// freeHeap orders batches by the time they are unblocked, earliest first.
type freeHeap = minheap.Heap[*batch, byUnblockTime]

type byUnblockTime struct{}

func (byUnblockTime) Less(a, b **batch) bool    { return (*a).unblockMs < (*b).unblockMs }
func (byUnblockTime) SetIndex(x **batch, i int) { (*x).heapIndex = i }
