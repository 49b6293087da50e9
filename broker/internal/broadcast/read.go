// SPDX-License-Identifier: Apache-2.0

// read.go: how one pop reads a client's queues. In each queue, the messages that are visible again precede new ones.

package broadcast

import (
	"fmt"
	"strings"

	"rocketd/broker/internal/pop"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

// response is the response of a pop while it is being read.
type response struct {
	protocol.PopResult
	body           body
	left           int    // how many more messages it may hold
	starts, counts []byte // StartOffsetInfo and OrderCountInfo
	err            error  // of the last queue that could not be read
}

func (p *response) full() bool { return p.left <= 0 || p.body.bytes >= maxResponseBytes }

// due returns the offsets of the messages that are visible again, and whether new messages may follow.
func (q *queue) due(nowMs int64, ordered bool) (offsets []int64, takesNew bool) {
	for _, d := range q.Unacked {
		if d.VisibleMs <= nowMs {
			offsets = append(offsets, d.Offset)
		} else if ordered {
			return nil, false
		}
	}
	return offsets, !ordered || len(offsets) == 0
}

// room returns how many new messages the client may get. The caller holds mu.
func (t *request) room() int {
	if t.crowded {
		return pop.MaxMessages - t.r.unacked()
	}
	return maxUnacked - t.r.unacked()
}

func (t *request) read() *response {
	r := t.r
	r.reading.Lock()
	defer r.reading.Unlock()
	p := &response{left: int(t.h.MaxMsgNums)}
	p.PopTimeMs, p.InvisibleMs, p.ReviveQueue = t.nowMs(), min(max(t.h.InvisibleMs, 0), maxInvisibleMs), protocol.BroadcastReviveQueue
	turn, room := t.beginRead()
	for i := 0; i < int(t.queues) && !p.full(); i++ {
		id, before := int32((turn+i)%int(t.queues)), p.left
		if room -= t.readQueue(p, id, room); p.left == before {
			continue
		}
		p.starts = fmt.Appendf(p.starts, "%s %d %d;", protocol.PopFromTopic, id, r.id)
		if t.h.Push { // it processes a response sequentially, so a failing message would delay other queues
			break
		}
	}
	p.StartOffsetInfo, p.OrderCountInfo = new(strings.TrimSuffix(string(p.starts), ";")), new(strings.TrimSuffix(string(p.counts), ";"))
	p.RestNum = t.outlook().rest
	if p.body.bytes > 0 {
		t.Stats.Pop(r.topic, r.group, int64(int(t.h.MaxMsgNums)-p.left), int64(p.body.bytes))
	}
	return p
}

// beginRead returns the first queue, and the room for new messages. A push consumer repeats the attempt id of a call whose
// response it has not received, and gets those messages again.
func (t *request) beginRead() (turn, room int) {
	r := t.r
	tombstone, _ := t.Topics.Tombstone(r.topic)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fit(r, t.queues, tombstone)
	r.idle, r.push = 0, t.h.Push
	for id := range r.queues {
		if q := &r.queues[id]; t.h.AttemptID != "" && q.attempt == t.h.AttemptID {
			for i := range q.Unacked {
				q.Unacked[i].VisibleMs, q.Unacked[i].Suspended = 0, true
			}
		}
	}
	return r.turn, t.room()
}

// readQueue returns how many new messages it has added.
func (t *request) readQueue(p *response, id int32, room int) (added int) {
	t.mu.Lock()
	q := &t.r.queues[id]
	if _, end, _ := t.Store().QueueRangeWithUnconfirmed(t.r.topic, id); q.Next > end { // the queue has lost its last messages
		t.r.moveTo(id, min(q.committed(), end), p.PopTimeMs)
	}
	due, takesNew := q.due(p.PopTimeMs, t.ordered)
	next, moves := q.Next, t.r.moves
	t.mu.Unlock()
	get := store.GetRequest{Topic: t.r.topic, QueueID: id, MaxBytes: maxResponseBytes, MatchTags: t.filter.Tags, MatchRecord: t.filter.Record, NoWait: true}
	for _, offset := range due {
		again := get
		again.Offset, again.MaxMsgs, again.Bounded, again.End = offset, 1, true, offset+1
		if p.full() || !t.take(p, again, moves) {
			return 0
		}
	}
	if before := p.left; takesNew && room > 0 && !p.full() {
		get.Offset, get.MaxMsgs = next, min(p.left, room)
		t.take(p, get, moves)
		return before - p.left
	}
	return 0
}

// take adds the messages of one read to the response, and reports whether the queue may be read on. A Bounded read is a redelivery.
func (t *request) take(p *response, get store.GetRequest, moves uint64) bool {
	batch, err := t.Store().Get(get)
	if err != nil {
		p.err = err
		return false
	}
	offsets := make([]int64, 0, batch.Count)
	err = batch.Each(func(rec []byte) { offsets = append(offsets, message.RecordQueueOffset(rec)) })
	next := nextOffset(get, batch)
	if err != nil {
		p.err = err
	}
	recorded := err == nil && (next != get.Offset || batch.Count > 0) && t.record(p, get, offsets, next, moves)
	if recorded {
		t.reportGaps(get, batch, next)
	}
	if !recorded || batch.Count == 0 {
		batch.Release()
		return recorded
	}
	p.body.add(batch)
	p.left -= batch.Count
	return true
}

// nextOffset also corrects an offset below the queue, which the store of an acting master leaves unchanged.
func nextOffset(get store.GetRequest, batch *store.Batch) int64 {
	if get.Offset < batch.MinOffset {
		return batch.MinOffset
	}
	return max(batch.NextOffset, get.Offset)
}

// record applies a read to the reader's state. It fails if an acknowledgement or a reset has overtaken the read.
func (t *request) record(p *response, get store.GetRequest, offsets []int64, next int64, moves uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	q, visibleMs := &t.r.queues[get.QueueID], p.PopTimeMs+p.InvisibleMs
	i, unacked := q.find(get.Offset)
	switch {
	case moves != t.r.moves, get.Bounded && !unacked:
		return false
	case !get.Bounded:
		q.Next = next
		for _, offset := range offsets {
			q.Unacked = append(q.Unacked, delivery{Offset: offset, PopMs: p.PopTimeMs, VisibleMs: visibleMs})
		}
	case len(offsets) == 0: // the message is gone, or the client has changed its filter
		q.remove(get.Offset)
	default:
		d := &q.Unacked[i]
		if !d.Suspended {
			d.Count++
		}
		d.PopMs, d.VisibleMs, d.Suspended = p.PopTimeMs, visibleMs, false
		p.counts = fmt.Appendf(p.counts, "%s qo%d%%%d %d;", protocol.PopFromTopic, get.QueueID, d.Offset, d.Count)
	}
	if len(offsets) > 0 {
		if t.r.turn = int(get.QueueID) + 1; t.ordered {
			q.attempt = strings.Clone(t.h.AttemptID[:min(len(t.h.AttemptID), maxClientIDBytes)])
		}
		t.r.changes++
	}
	return true
}

// reportGaps reports the messages that a read has passed because the store does not have them.
func (t *request) reportGaps(get store.GetRequest, batch *store.Batch, next int64) {
	if batch.Unreadable > 0 {
		d, at := diagnostics.Unreadable(get.Topic, t.r.group, get.QueueID, get.Offset, batch.Unreadable)
		d.Client = t.r.clientID
		t.Discard(d, at)
	}
	if get.Bounded {
		next = min(next, get.End)
	}
	expired := batch.Lost
	if get.Offset < batch.MinOffset {
		expired = next - get.Offset
	}
	if expired > 0 {
		t.Discard(diagnostics.Discard{
			Topic: get.Topic, Group: t.r.group, Cause: diagnostics.CauseExpired, Client: t.r.clientID, Count: expired,
			Remark: "the messages were deleted before a broadcast client consumed them",
		}, diagnostics.Place{QueueID: get.QueueID, From: get.Offset, End: next})
	}
}

// body is the records of a response, which are slices of the commit log. It implements remoting.Attachment.
type body struct {
	batches []*store.Batch
	bytes   int
}

func (b *body) add(batch *store.Batch) {
	b.batches, b.bytes = append(b.batches, batch), b.bytes+batch.Bytes
}

func (b *body) Buffers() (all [][]byte) {
	for _, batch := range b.batches {
		all = append(all, batch.Buffers()...)
	}
	return all
}

// AppendTo returns buf unchanged if a disk read fails.
func (b *body) AppendTo(buf []byte) (all []byte, err error) {
	all = buf
	for _, batch := range b.batches {
		if all, err = batch.AppendTo(all); err != nil {
			return buf, err
		}
	}
	return all, nil
}

func (b *body) Release() {
	for _, batch := range b.batches {
		batch.Release()
	}
	b.batches = nil
}
