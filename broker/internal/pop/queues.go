// SPDX-License-Identifier: Apache-2.0

// queues.go: the per-queue locks of pops, and the count of long-polling pops. Java: QueueLockManager,
// PopLongPollingService.

package pop

import "sync"

// Queue identifies a queue as consumed by one consumer group.
type Queue struct {
	Topic, Group string
	QueueID      int32
}

// Queues holds the queue locks and long-polling counts. The zero value is ready for use.
type Queues struct {
	mu       sync.Mutex
	unlocked *sync.Cond     // signalled on unlock; nil until the first Await
	locked   map[Queue]bool // the locked queues; the value is true if another pop failed to get the lock
	waiting  map[Queue]int
}

// Take tries to lock a queue for one pop. It never blocks.
func (t *Queues) Take(q Queue) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.tryLock(q)
}

func (t *Queues) tryLock(q Queue) bool {
	if _, taken := t.locked[q]; taken {
		t.locked[q] = true
		return false
	}
	if t.locked == nil {
		t.locked = map[Queue]bool{}
	}
	t.locked[q] = false
	return true
}

// Await locks a queue, blocking until it is free.
func (t *Queues) Await(q Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unlocked == nil {
		t.unlocked = sync.NewCond(&t.mu)
	}
	for !t.tryLock(q) {
		t.unlocked.Wait()
	}
}

// Leave unlocks a queue and reports whether another pop failed to lock it meanwhile.
func (t *Queues) Leave(q Queue) (missed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	missed = t.locked[q]
	delete(t.locked, q)
	if t.unlocked != nil {
		t.unlocked.Broadcast()
	}
	return missed
}

// Taken reports whether the queue is locked.
func (t *Queues) Taken(q Queue) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, taken := t.locked[q]
	return taken
}

// Wait registers a long-polling pop on a queue. It returns false if the limit, most, is already reached.
func (t *Queues) Wait(q Queue, most int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting[q] >= most {
		return false
	}
	if t.waiting == nil {
		t.waiting = map[Queue]int{}
	}
	t.waiting[q]++
	return true
}

// Woken unregisters a long-polling pop that Wait registered.
func (t *Queues) Woken(q Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting[q]--; t.waiting[q] <= 0 {
		delete(t.waiting, q)
	}
}

// Waiting returns the number of long-polling pops for a queue.
func (t *Queues) Waiting(q Queue) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.waiting[q]
}
