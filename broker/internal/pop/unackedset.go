// SPDX-License-Identifier: Apache-2.0

// unackedset.go: matches checkpoints with their acks, and keeps one bit for each unacknowledged message.

package pop

import (
	"maps"
	"math/bits"
)

const (
	// blockOffsets is the number of bits in unackedBlock.mask.
	blockOffsets = 64
	// unknownStart stands for the start offset of a pop that Java kept in RocksDB. It matches that of any ack.
	unknownStart = -1
)

type unackedSet map[blockKey]unackedBlock

// blockKey names adjacent queue offsets of one pop.
type blockKey struct {
	Queue
	popTimeMs, popStart, first int64
}

type unackedBlock struct {
	mask        uint64
	redeliverMs int64
	logEnd      int64 // Checkpoint.LogEnd
}

func (b unackedBlock) oldest(key blockKey) int64 {
	return key.first + int64(bits.TrailingZeros64(b.mask))
}

func (b unackedBlock) newest(key blockKey) int64 {
	return key.first + int64(bits.Len64(b.mask)) - 1
}

func blockOf(q Queue, popTimeMs, popStart, offset int64) (key blockKey, bit uint64) {
	return blockKey{q, popTimeMs, popStart, offset &^ (blockOffsets - 1)}, 1 << (offset & (blockOffsets - 1))
}

// setOf includes expired checkpoints, because a slave buffers them only until their redelivery.
func setOf(buffered ...[]Checkpoint) unackedSet {
	u := unackedSet{}
	for _, checkpoints := range buffered {
		for i := range checkpoints {
			u.add(&checkpoints[i], checkpoints[i].StartOffset, 0)
		}
	}
	return u
}

func (u unackedSet) add(c *Checkpoint, popStart, timeMs int64) {
	redeliverMs := c.PopTimeMs + c.InvisibleMs + GraceMs
	if redeliverMs < timeMs {
		return
	}
	for i := range min(int(c.Count), MaxMessages) {
		if c.Acked>>i&1 != 0 {
			continue
		}
		diff := int64(i)
		if i < len(c.Diffs) {
			diff = int64(c.Diffs[i])
		}
		key, bit := blockOf(Queue{Topic: c.Topic, Group: c.Group, QueueID: c.QueueID}, c.PopTimeMs, popStart, c.StartOffset+diff)
		b := u[key]
		u[key] = unackedBlock{b.mask | bit, max(b.redeliverMs, redeliverMs), c.LogEnd}
	}
}

func (u unackedSet) ack(a *Ack) {
	q, offsets := Queue{Topic: a.Topic, Group: a.Group, QueueID: a.QueueID}, a.Offsets
	if offsets == nil {
		offsets = []int64{a.Offset}
	}
	for _, offset := range offsets {
		u.remove(blockOf(q, a.PopTimeMs, a.StartOffset, offset))
		u.remove(blockOf(q, a.PopTimeMs, unknownStart, offset))
	}
}

func (u unackedSet) remove(key blockKey, bit uint64) {
	b := u[key]
	if b.mask &^= bit; b.mask == 0 {
		delete(u, key)
	} else {
		u[key] = b
	}
}

func (u unackedSet) expire(timeMs int64) {
	maps.DeleteFunc(u, func(_ blockKey, b unackedBlock) bool { return b.redeliverMs < timeMs })
}

func (u unackedSet) expiresBetween(fromMs, toMs int64) bool {
	for _, b := range u {
		if b.redeliverMs >= fromMs && b.redeliverMs < toMs {
			return true
		}
	}
	return false
}
