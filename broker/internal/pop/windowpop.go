// SPDX-License-Identifier: Apache-2.0

// windowpop.go: the steps of one pop in a window: fill it, choose messages, and record their delivery. The pop holds the queue's
// lock, but an admin may drop the window between two steps; the later steps then change nothing.

package pop

import (
	"math"
	"slices"
	"strings"
)

const (
	// enoughKeys is the number of ready keys at which pops stop reading ahead.
	enoughKeys = 1024
	// minRun is how many messages of a key a push consumer gets at once, however slow it is.
	minRun = 8
	// responseMs sizes a push consumer's responses: each also gets what the group acknowledges in this time in the queue. So a slow
	// listener has many small responses to run in parallel, and a fast one few requests.
	responseMs = 20
	// mixBacklog is the backlog of a queue from which a push consumer's response may have several keys. The client processes a
	// response serially, so a failing message delays the other keys in it.
	mixBacklog = 1024
	// ackRateMs is the time constant of ackRate.
	ackRateMs = 250
	// maxViews limits window.views.
	maxViews = 64
)

// ackRate is a count of acknowledgements that decays exponentially.
type ackRate struct {
	count float64
	atMs  int64
}

func (r *ackRate) at(nowMs int64) float64 {
	return r.count * math.Exp(-float64(max(nowMs-r.atMs, 0))/ackRateMs)
}

func (r *ackRate) add(nowMs int64) { r.count, r.atMs = r.at(nowMs)+1, nowMs }

// position returns the offset at which a pop reads next in a queue whose committed offset is given, and whether it must wait for acks.
// A retry of the pop that delivered the messages is not blocked. A pop must check again after parking.
func (o *Orders) position(q Queue, committed int64, attemptID string) (offset int64, blocked bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w := o.windows[q]
	if w == nil {
		b := o.queues[q]
		return committed, b != nil && !b.is(attemptID) && o.nowMs() < b.unblockMs
	}
	o.expire()
	switch repeated := w.attempts[attemptID]; {
	case committed < w.start(): // see align
		return committed, w.hasInvisible()
	case committed > w.start():
		return committed, false
	case repeated != nil:
		return repeated[0].pending[0], false
	case len(w.ready) > 0:
		return w.ready[0].pending[0], false
	}
	return w.next, w.room() == 0
}

// unverified returns the message that identifies the queue of a loaded or replicated window. A failover or a power loss may have
// given its offset to another message, which the window would take for acknowledged. It returns each window once.
func (o *Orders) unverified(q Queue) (offset, storedMs int64, exists bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w := o.windows[q]
	if w == nil {
		return 0, 0, false
	}
	if !w.verified {
		storedMs = w.storedMs
	}
	w.verified = true
	return w.deliveredEnd - 1, storedMs, true
}

// align adapts a queue's window to the committed offset and to the pop, and returns it, or nil if there is none any more. mixed says
// that the group's members may subscribe differently. rewound says that messages will be read again with another filter.
func (o *Orders) align(q Queue, committed int64, v view, mixed bool) (w *window, rewound bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w = o.windows[q]; w == nil {
		return nil, false
	}
	o.expire()
	if committed < w.start() {
		// The offset is older than the window, or a client has moved it back. Only repeating is safe in both cases, once no key is locked.
		if w.hasInvisible() {
			return w, false
		}
		o.dropWindow(w)
		return nil, false
	}
	o.cutBefore(w, committed)
	if known := slices.Contains(w.views, v); !known || (!mixed && len(w.views) > 1) {
		views := w.views
		if rewound = views != nil; !mixed || len(views) >= maxViews || (rewound && views[0].byKey != v.byKey) {
			views = nil
		}
		o.rewindToDelivered(w)
		w.views = append(views, view{strings.Clone(v.expressionType), strings.Clone(v.expression), v.byKey})
	}
	w.closed = w.closed || !v.byKey
	if o.dropIfEmpty(w); w.size == 0 {
		return nil, rewound
	}
	return w, rewound
}

// open gives an unblocked queue an empty window.
func (o *Orders) open(q Queue, offset int64, v view) *window {
	q.Topic, q.Group = strings.Clone(q.Topic), strings.Clone(q.Group)
	w := newWindow(q, offset)
	w.views, w.verified = []view{{strings.Clone(v.expressionType), strings.Clone(v.expression), true}}, true
	o.mu.Lock()
	defer o.mu.Unlock()
	if w.earlier = o.queues[q]; w.earlier != nil {
		o.drop(w.earlier)
	}
	o.windows[q] = w
	return w
}

// wanted returns from which offset, and how many, messages a pop should add. With ahead it reads on while there are messages to
// deliver, so that a response can have several messages of one key.
func (o *Orders) wanted(w *window, ahead bool) (from int64, count int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.windows[w.queue] != w || len(w.ready) >= enoughKeys || (!ahead && len(w.ready) > 0) {
		return w.next, 0
	}
	return w.next, w.room()
}

// extend adds the messages of a read from an offset to next. closed says that the message at next has no key.
func (o *Orders) extend(w *window, from int64, messages []keyed, next int64, closed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w.next != from {
		return
	}
	for _, m := range messages {
		w.add(m)
	}
	w.next, w.closed = next, closed
}

// demand is what a pop can take from a window.
type demand struct {
	attemptID string
	count     int
	serial    bool  // the client processes the response serially
	queueEnd  int64 // for the backlog
}

// cursor is the rest of a key's messages that a pop may still choose.
type cursor struct {
	hash uint64
	rest []int64
}

// choose returns the messages that a pop should deliver, ascending: the oldest of the keys that are not locked. A key that has failed
// is chosen alone, so that it delays no other key again, and must end the response.
func (o *Orders) choose(w *window, d demand) (chosen []keyed, failed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.windows[w.queue] != w {
		return nil, false
	}
	if repeated := w.attempts[d.attemptID]; repeated != nil { // the client has not got the response
		var cursors []cursor
		for _, k := range repeated {
			for i := range k.last.messages {
				k.last.messages[i].visibleMs, k.last.messages[i].suspended = k.last.popMs, true
			}
			o.changed(k.last)
			cursors = append(cursors, cursor{k.hash, k.pending[:len(k.last.messages)]})
		}
		return w.merge(cursors, d.count, 0), false
	}
	if len(w.ready) == 0 {
		return nil, false
	}
	first, keys := w.ready[0], d.count
	if d.serial {
		paced := int(w.acks.at(o.nowMs()) * responseMs / ackRateMs)
		if backlog := d.queueEnd - w.next + int64(w.size); backlog < mixBacklog || 2*len(first.pending) > paced {
			keys, paced = 1, paced+minRun
		}
		d.count = min(d.count, paced)
	}
	if failed = first.failed(); failed {
		keys = 1
	}
	return w.merge(nil, d.count, keys), failed
}

// merge returns the oldest messages of the cursors, and of up to so many ready keys. Their offsets fit into one batch ack.
func (w *window) merge(cursors []cursor, count, keys int) (chosen []keyed) {
	var taken []*key
	for len(chosen) < count {
		var oldest *cursor
		for i := range cursors {
			if c := &cursors[i]; len(c.rest) > 0 && (oldest == nil || c.rest[0] < oldest.rest[0]) {
				oldest = c
			}
		}
		if len(taken) < keys && len(w.ready) > 0 && (oldest == nil || w.ready[0].pending[0] < oldest.rest[0]) {
			if len(taken) > 0 && w.ready[0].failed() {
				keys = 0
				continue
			}
			k := w.ready.Pop()
			taken, cursors = append(taken, k), append(cursors, cursor{k.hash, k.pending})
			continue
		}
		if oldest == nil || (len(chosen) > 0 && oldest.rest[0]-chosen[0].offset >= maxBatchAcks) {
			break
		}
		chosen, oldest.rest = append(chosen, keyed{oldest.rest[0], oldest.hash}), oldest.rest[1:]
	}
	for _, k := range taken {
		w.ready.Push(k)
	}
	return chosen
}

// pass removes the messages of a key from m to end, which have expired or no longer match the filter.
func (o *Orders) pass(w *window, m keyed, end int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if k := w.keys[m.hash]; k != nil && o.windows[w.queue] == w {
		o.remove(k, m.offset, end)
	}
}

// recordKeys is Record for chosen messages, whose offsets are not yet in p. storedMs is the store time of the last.
func (o *Orders) recordKeys(w *window, p OrderedPop, messages []keyed, storedMs int64) (before []int32) {
	before = make([]int32, len(messages))
	p.AttemptID = strings.Clone(p.AttemptID)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.windows[w.queue] != w {
		return before
	}
	for i, first := range messages {
		k := w.keys[first.hash]
		if k == nil || k.pending[0] != first.offset {
			continue
		}
		var places []int
		p.Offsets = p.Offsets[:0]
		for j, m := range messages[i:] {
			if m.hash == first.hash {
				places, p.Offsets = append(places, i+j), append(p.Offsets, m.offset)
			}
		}
		counts := make([]int32, len(places))
		if k.last != nil {
			k.last.countDeliveries(p, counts)
		} else if w.earlier != nil {
			w.earlier.countDeliveries(p, counts)
		}
		for j, place := range places {
			before[place] = counts[j]
		}
		o.setLast(k, o.newBatch(w.queue, p, counts))
	}
	if end := messages[len(messages)-1].offset + 1; end > w.deliveredEnd {
		w.deliveredEnd, w.storedMs = end, storedMs
	}
	o.Changed()
	return before
}

// settle ends a pop. It returns the offset that the group may commit, or false if the window was dropped meanwhile.
func (o *Orders) settle(w *window) (start int64, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.windows[w.queue] != w {
		return 0, false
	}
	return o.dropIfEmpty(w), true
}
