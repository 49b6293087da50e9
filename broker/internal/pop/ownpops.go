// SPDX-License-Identifier: Apache-2.0

// ownpops.go: which messages this Broker has popped or renewed since it began to serve pops. Only for those does a receipt that is
// not in flight prove an ack. A receipt's time cannot decide that, because the previous master's clock may have been ahead.

package pop

import (
	"math"
	"strings"
	"sync"
)

// maxRenewed limits the recorded renewals of earlier pops. Further ones are renewed even after their ack, as in Java.
const maxRenewed = 100_000

// ownPops is ready for use as a zero value.
type ownPops struct {
	mu      sync.Mutex
	queues  map[Queue]*ownOffsets
	renewed int // in all queues
}

type ownOffsets struct {
	from    int64          // the first offset that this Broker has popped
	renewed map[int64]bool // earlier offsets
}

func (o *ownPops) notePop(q Queue, offset int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	own := o.queue(q)
	own.from = min(own.from, offset)
}

func (o *ownPops) noteChange(q Queue, offset int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.renewed < maxRenewed && !o.queues[q].has(offset) {
		o.queue(q).renewed[offset] = true
		o.renewed++
	}
}

func (o *ownPops) has(q Queue, offset int64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queues[q].has(offset)
}

func (own *ownOffsets) has(offset int64) bool {
	return own != nil && (offset >= own.from || own.renewed[offset])
}

// queue returns the offsets of a queue, which it adds if necessary. o.mu must be held.
func (o *ownPops) queue(q Queue) *ownOffsets {
	own := o.queues[q]
	if own == nil {
		if o.queues == nil {
			o.queues = map[Queue]*ownOffsets{}
		}
		own = &ownOffsets{from: math.MaxInt64, renewed: map[int64]bool{}}
		q.Topic, q.Group = strings.Clone(q.Topic), strings.Clone(q.Group) // they are parts of a request's header
		o.queues[q] = own
	}
	return own
}

func (o *ownPops) forgetIf(gone func(Queue) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for q, own := range o.queues {
		if gone(q) {
			o.renewed -= len(own.renewed)
			delete(o.queues, q)
		}
	}
}
