// SPDX-License-Identifier: Apache-2.0

// interim.go: buffers pop checkpoints and acks on a slave that is the acting master. A slave cannot append to its
// commit log, so it keeps them in a table and hands them over once there is a master again. Java: PopBufferMergeService
// with EscapeBridge, which forwards them to other masters.

package pop

import (
	"bufio"
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol/message"
)

// maxInterim limits the buffered pops. At the limit the slave rejects further pops.
const maxInterim = 100_000

// keepDoneMs is how long a finished checkpoint from a revive queue is kept. Until that queue's offset is saved, a restart
// or the returning master reads the checkpoint again, and may not get its acks again.
const keepDoneMs = 60_000

// returnedFlag is the message flag of a checkpoint that a slave has buffered. In the commit log, it can follow its acks.
const returnedFlag = -3

// Interim is the buffer of checkpoints and acks on a slave, persisted in popsAtSlave.json.
type Interim struct {
	*jsontable.Kept

	giving chan struct{} // a semaphore, held while GiveBack runs
	// queuesRead says that the acting master has taken all records from the revive queues, and all that were overdue from its
	// timer. The master may have those in a part of its revive queues that this slave gets later.
	queuesRead atomic.Bool

	mu       sync.Mutex
	entries  map[ID]*interimEntry
	returned returnedCheckpoints
	renewals renewals // nil unless GiveBack runs
	// putting has the entries that GiveBack is handing over. Each channel is closed afterwards.
	putting map[ID]chan struct{}
}

// interimEntry is a checkpoint, or acks whose checkpoint is still in the timer or in the revive queue.
type interimEntry struct {
	Queue      int32       `json:"queue"` // id of the revive queue that the record belongs to
	DueMs      int64       `json:"due"`
	Checkpoint *Checkpoint `json:"ck,omitempty"`
	Ack        *Ack        `json:"bAck,omitempty"`
	InQueue    bool        `json:"inQueue,omitempty"` // the checkpoint may be in its revive queue
	retryAtMs  int64       // when to retry after a failed redelivery
	dropAtMs   int64       // when to remove a finished checkpoint; 0 until due has seen it
}

// NewInterim returns an empty buffer that is persisted in f.
func NewInterim(f *jsontable.File) *Interim {
	n := &Interim{giving: make(chan struct{}, 1), entries: map[ID]*interimEntry{}, returned: returnedCheckpoints{}}
	n.Kept = jsontable.Keep(f, n.read, n.print)
	return n
}

// Holds reports whether the buffer has entries.
func (n *Interim) Holds() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.entries) > 0
}

// Full reports whether the buffer has reached its limit, so that pops must be rejected.
func (n *Interim) Full() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.entries) >= maxInterim
}

// Records returns copies of the buffered checkpoints, of the returned ones, and of the acks whose checkpoints are not buffered.
func (n *Interim) Records() (checkpoints, returned []Checkpoint, acks []Ack) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, entry := range n.entries {
		if entry.Checkpoint != nil {
			checkpoints = append(checkpoints, *entry.Checkpoint)
		} else {
			acks = append(acks, *entry.Ack)
		}
	}
	return checkpoints, slices.Collect(maps.Values(n.returned)), acks
}

// Take adds a checkpoint or ack, given as a message for the revive topic.
func (n *Interim) Take(m *message.Message, queue int32, brokerName string) error {
	return n.take(m, queue, brokerName, m.PhyOffset > 0 && !n.queuesRead.Load()) // the master's timer may have delivered it, too
}

func (n *Interim) take(m *message.Message, queue int32, brokerName string, inQueue bool) error {
	c, a, err := read(m, brokerName)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case c != nil:
		n.open(c, queue, inQueue)
	case a != nil:
		text, _ := m.Property(message.PropTimerDeliverMs)
		dueMs, _ := strconv.ParseInt(text, 10, 64) // if missing, the ack counts as expired
		n.ack(a, queue, dueMs)
	}
	n.Changed()
	return nil
}

func (n *Interim) open(c *Checkpoint, queue int32, inQueue bool) {
	c.DueMs = c.PopTimeMs + c.InvisibleMs
	if known := n.entries[c.id()]; known != nil && known.Checkpoint != nil {
		c.Acked |= known.Checkpoint.Acked
		inQueue = inQueue || known.InQueue
	} else if known != nil {
		c.ackAll(known.Ack.Offsets)
	}
	n.entries[c.id()] = &interimEntry{Queue: queue, DueMs: c.DueMs, Checkpoint: c, InQueue: inQueue}
	n.renewals.add(c)
	n.forgetIfDone(c)
}

func (n *Interim) ack(a *Ack, queue int32, dueMs int64) {
	a.Offsets = a.offsets()
	switch known := n.entries[a.id()]; {
	case known == nil:
		n.entries[a.id()] = &interimEntry{Queue: queue, DueMs: dueMs, Ack: a}
	case known.Ack != nil:
		known.Ack.Offsets = append(known.Ack.Offsets, a.Offsets...)
	default:
		known.Checkpoint.ackAll(a.Offsets)
		n.forgetIfDone(known.Checkpoint)
	}
}

func (n *Interim) forgetIfDone(c *Checkpoint) {
	if c.done() && !n.entries[c.id()].InQueue {
		delete(n.entries, c.id())
	}
}

// due returns copies of the checkpoints that expired before pastMs, oldest first. It drops expired acks without a
// checkpoint, which would have arrived by then.
func (n *Interim) due(pastMs, nowMs int64) (due []*Checkpoint) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, entry := range n.entries {
		switch {
		case entry.DueMs+GraceMs >= pastMs:
		case entry.Checkpoint == nil, entry.dropAtMs > 0 && entry.dropAtMs <= nowMs:
			delete(n.entries, id)
			n.Changed()
		case entry.Checkpoint.done():
			entry.dropAtMs = cmp.Or(entry.dropAtMs, nowMs+keepDoneMs)
		case entry.retryAtMs <= nowMs:
			due = append(due, new(*entry.Checkpoint))
		}
	}
	slices.SortFunc(due, func(a, b *Checkpoint) int { return cmp.Compare(a.DueMs, b.DueMs) })
	return due
}

// finished records which messages of a checkpoint were redelivered. The remaining ones are retried at retryAtMs.
func (n *Interim) finished(c *Checkpoint, retryAtMs int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if known := n.entries[c.id()]; known != nil && known.Checkpoint != nil {
		known.Checkpoint.Acked |= c.Acked
		known.retryAtMs = retryAtMs
		n.forgetIfDone(known.Checkpoint)
		n.Changed()
	}
}

// acked returns the offsets of the acknowledged or redelivered messages.
func (o *interimEntry) acked() (offsets []int64) {
	if o.Checkpoint == nil {
		return slices.Clone(o.Ack.Offsets)
	}
	for i := range o.Checkpoint.count() {
		if o.Checkpoint.Acked>>i&1 != 0 {
			offsets = append(offsets, o.Checkpoint.offset(i))
		}
	}
	return offsets
}

func (o *interimEntry) message() (*message.Message, error) {
	if o.Checkpoint == nil {
		return o.Ack.Message(o.DueMs - o.Ack.PopTimeMs)
	}
	m, err := o.Checkpoint.Message()
	if err == nil {
		m.Flag = returnedFlag
	}
	return m, err
}

// interimFile is the content of popsAtSlave.json.
type interimFile struct {
	Notes    []*interimEntry `json:"notes"`
	Returned []Checkpoint    `json:"returned,omitempty"`
}

func (n *Interim) read(text []byte) error {
	var content interimFile
	if err := fastjson.Unmarshal(text, &content); err != nil {
		return err
	}
	entries := map[ID]*interimEntry{}
	for _, entry := range content.Notes {
		switch {
		case entry == nil:
		case entry.Checkpoint != nil:
			entries[entry.Checkpoint.id()] = entry
		case entry.Ack != nil:
			entries[entry.Ack.id()] = entry
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.entries = entries
	for i := range content.Returned {
		n.returned.add(&content.Returned[i])
	}
	return nil
}

func (n *Interim) print(w *bufio.Writer) error {
	n.mu.Lock()
	text, err := fastjson.Marshal(interimFile{slices.Collect(maps.Values(n.entries)), slices.Collect(maps.Values(n.returned))})
	n.mu.Unlock()
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	return err
}
