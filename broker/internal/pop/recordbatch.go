// SPDX-License-Identifier: Apache-2.0

// recordbatch.go: stores the checkpoints and acks of one request with one append. With separate appends, the first record
// would start an fsync that misses the others, and the request would wait for two.

package pop

import (
	"cmp"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// maxBatchRecords limits the size of one append.
const maxBatchRecords = 256

// recordBatch stores records in order, and none after the first that fails.
type recordBatch struct {
	s       *Service
	pending []pendingRecord

	stored int
	end    int64 // of the last stored record in the commit log; 0 on a slave
	err    error
}

type pendingRecord struct {
	m           *message.Message
	reviveQueue int32
	written     func(err error)
}

func (b *recordBatch) addCheckpoint(c *Checkpoint, reviveQueue int32) {
	m, err := c.Message()
	b.add(pendingRecord{m, reviveQueue, func(err error) { b.s.checkpointWritten(c, err) }}, err)
}

func (b *recordBatch) addAck(a *Ack, receipt protocol.PopReceipt) {
	if m, err := b.s.ackMessage(a, receipt); m != nil || err != nil {
		b.add(pendingRecord{m, receipt.ReviveQueue, func(err error) { b.s.ackWritten(a, err) }}, err)
	}
}

// add takes a record, or the error of its encoding.
func (b *recordBatch) add(r pendingRecord, err error) {
	if err == nil {
		err = b.s.schedule(r.m, r.reviveQueue)
	}
	if err != nil || len(b.pending) == maxBatchRecords {
		b.write()
	}
	switch {
	case b.err != nil:
	case err != nil:
		b.finish(r, err)
	default:
		b.pending = append(b.pending, r)
	}
}

// write stores the pending records.
func (b *recordBatch) write() {
	pending := b.pending
	if b.pending = nil; len(pending) == 0 {
		return
	}
	if !b.s.Role.AcceptsWrites() {
		for i := 0; i < len(pending) && b.err == nil; i++ {
			b.finish(pending[i], b.s.BufferRecord(pending[i].m, pending[i].reviveQueue))
		}
		return
	}
	messages := make([]*message.Message, len(pending))
	for i, r := range pending {
		messages[i] = r.m
	}
	receipts, err := b.s.store.PutCopies(messages)
	for i, receipt := range receipts {
		b.s.countStored(messages[i], receipt)
		b.finish(pending[i], nil)
		b.end = receipt.EndOffset
	}
	if len(receipts) < len(pending) {
		b.finish(pending[len(receipts)], err)
	}
}

func (b *recordBatch) finish(r pendingRecord, err error) {
	if b.err = cmp.Or(b.err, err); err == nil {
		b.stored++
	}
	r.written(err)
}
