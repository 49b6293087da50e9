// SPDX-License-Identifier: Apache-2.0

// interimgiveback.go: returns a slave's buffered records to its master, in order of expiry. The checkpoint from a change of
// invisible time precedes the ack of the old checkpoint, because a master with only that ack would not redeliver the message.

package pop

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"rocketd/protocol/message"
)

// renewals indexes the checkpoints that may come from a change of invisible time, which are those with one message.
type renewals map[poppedMessage][]ID

type poppedMessage struct {
	Queue
	offset int64
}

func (r renewals) add(c *Checkpoint) {
	if r != nil && c != nil && c.count() == 1 && !c.done() {
		key := poppedMessage{c.queue(), c.offset(0)}
		r[key] = append(r[key], c.id())
	}
}

// GiveBack hands the buffered checkpoints and acks to the master through put, and removes them. It stops at the first error.
// Once the master has taken one, up to overlap calls of put run at a time, so that they share its fsyncs.
func (n *Interim) GiveBack(ctx context.Context, overlap int, put func(m *message.Message, queue int32) error) error {
	select {
	case n.giving <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-n.giving }()
	defer n.endGiveBack()
	ids := n.beginGiveBack()
	if len(ids) == 0 {
		return nil
	}
	if err := n.giveBack(ids[0], put); err != nil {
		return err
	}
	var running errgroup.Group
	var failed atomic.Bool
	running.SetLimit(overlap)
	for _, id := range ids[1:] {
		running.Go(func() (err error) {
			if !failed.Load() {
				err = n.giveBack(id, put)
				failed.CompareAndSwap(false, err != nil)
			}
			return err
		})
	}
	return running.Wait()
}

// beginGiveBack lists the entries in order of expiry.
func (n *Interim) beginGiveBack() []ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.renewals, n.putting = renewals{}, map[ID]chan struct{}{}
	for _, entry := range n.entries {
		n.renewals.add(entry.Checkpoint)
	}
	return slices.SortedFunc(maps.Keys(n.entries), func(a, b ID) int { return cmp.Compare(n.entries[a].DueMs, n.entries[b].DueMs) })
}

func (n *Interim) endGiveBack() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.renewals, n.putting = nil, nil
}

// renewalOf returns a buffered, unacknowledged checkpoint for a message that an entry acknowledges.
func (n *Interim) renewalOf(id ID) (ID, bool) {
	q := Queue{Topic: id.Topic, Group: id.Group, QueueID: id.QueueID}
	for _, offset := range n.entries[id].acked() {
		for _, other := range n.renewals[poppedMessage{q, offset}] {
			if entry := n.entries[other]; entry != nil && len(entry.acked()) == 0 {
				return other, true
			}
		}
	}
	return ID{}, false
}

// giveBack does nothing if the entry is no longer buffered.
func (n *Interim) giveBack(id ID, put func(m *message.Message, queue int32) error) error {
	n.mu.Lock()
	entry := n.entries[id]
	if entry == nil {
		n.mu.Unlock()
		return nil
	}
	if done := n.putting[id]; done != nil {
		n.mu.Unlock()
		<-done
		return n.giveBack(id, put)
	}
	if renewal, ok := n.renewalOf(id); ok {
		n.mu.Unlock()
		if err := n.giveBack(renewal, put); err != nil {
			return err
		}
		return n.giveBack(id, put)
	}
	m, err := entry.message()
	acked, done := entry.acked(), make(chan struct{})
	n.putting[id] = done
	n.mu.Unlock()
	if err == nil {
		err = put(m, entry.Queue)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.putting, id)
	if close(done); err != nil {
		return err
	}
	delete(n.entries, id)
	n.returned.add(entry.Checkpoint)
	since := slices.DeleteFunc(entry.acked(), func(offset int64) bool { return slices.Contains(acked, offset) })
	if len(since) > 0 {
		n.entries[id] = &interimEntry{Queue: entry.Queue, DueMs: entry.DueMs, Ack: &Ack{
			Topic: id.Topic, Group: id.Group, BrokerName: id.BrokerName, QueueID: id.QueueID, StartOffset: id.StartOffset, PopTimeMs: id.PopTimeMs,
			Offsets: since,
		}}
	}
	n.Changed()
	return nil
}
