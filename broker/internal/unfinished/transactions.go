// SPDX-License-Identifier: Apache-2.0

// transactions.go: copies each open half message to the ordinary half topic, and then ends the original with an op record.
// These records tell a restarted or promoted Broker what is imported. Java: TransMessageRocksDBStore.

package unfinished

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"rocketd/protocol/message"
	"rocketd/store"
	"rocketd/store/rocksdb/pending"
)

func (i *Import) importTransactions() error {
	if i.transactions == nil {
		return nil
	}
	open, lastPhy, err := i.findOpen()
	if err != nil {
		return err
	}
	count := 0
	for _, phyOffset := range open {
		half, err := i.Store.Message(phyOffset)
		if errors.Is(err, store.ErrNotFound) || err == nil && half.Topic != pending.HalfTopic {
			continue // expired, truncated, or damaged, which the store logs
		}
		copied := false
		if err == nil && count == 0 { // an interrupted import may have stored one copy without its op record
			copied, err = i.hasCopy(half, max(lastPhy, phyOffset))
		}
		if err == nil && !copied {
			err = i.putCopy(half)
		}
		if err != nil {
			return fmt.Errorf("half message at %d: %w", phyOffset, err)
		}
		topic, _ := half.Property(message.PropRealTopic)
		if err := i.putOp(pending.PropHalfOffset, strconv.FormatInt(phyOffset, 10), message.PropRealTopic, topic, message.PropTransactionID, half.UniqKey()); err != nil {
			return err
		}
		count++
	}
	if first, end, _ := i.Store.QueueRangeWithUnconfirmed(pending.HalfTopic, 0); first < end {
		if err := i.putOp(pending.PropImported, "true"); err != nil {
			return err
		}
	}
	i.transactions = nil
	i.Log.Info().Int("transactions", count).Msg("imported the open transactions that were in RocksDB")
	return nil
}

// findOpen returns the commit log offsets of the open half messages, ascending, and that of the last op record.
func (i *Import) findOpen() (open []int64, lastOpPhy int64, err error) {
	unscanned := int64(math.MaxInt64)
	halves := map[int64]bool{}
	for _, state := range i.transactions {
		unscanned = min(unscanned, state.End)
		for _, phyOffset := range state.Open {
			halves[phyOffset] = true
		}
	}
	// Java's check can write a key again after its op record has deleted it, so older op records count too.
	from := slices.Min(append(slices.Collect(maps.Keys(halves)), unscanned))
	var ended []int64
	err = i.readBackward(pending.OpTopic, from, func(op *message.Message) bool {
		lastOpPhy = max(lastOpPhy, op.PhyOffset)
		text, _ := op.Property(pending.PropHalfOffset)
		if phyOffset, err := strconv.ParseInt(text, 10, 64); err == nil {
			ended = append(ended, phyOffset)
		}
		_, imported := op.Property(pending.PropImported)
		if imported {
			from = op.PhyOffset
		}
		return !imported
	})
	if err != nil {
		return nil, 0, err
	}
	slices.Sort(ended)
	isEnded := func(phyOffset int64) bool {
		_, found := slices.BinarySearch(ended, phyOffset)
		return found || phyOffset < from
	}
	err = i.readBackward(pending.HalfTopic, max(from, unscanned), func(half *message.Message) bool {
		if !isEnded(half.PhyOffset) {
			halves[half.PhyOffset] = true
		}
		return true
	})
	return slices.DeleteFunc(slices.Sorted(maps.Keys(halves)), isEnded), lastOpPhy, err
}

// readBackward visits the records of a topic from the newest down to a commit log offset, until visit returns false.
func (i *Import) readBackward(topic string, fromPhy int64, visit func(*message.Message) bool) error {
	first, end, _ := i.Store.QueueRangeWithUnconfirmed(topic, 0)
	for offset := end - 1; offset >= first; offset-- {
		phyOffset, _, _, ok := i.Store.TagsCodeAt(topic, 0, offset)
		if !ok {
			return fmt.Errorf("offset %d of %s cannot be read", offset, topic)
		}
		m, err := i.Store.Message(phyOffset)
		if errors.Is(err, store.ErrNotFound) {
			continue
		}
		if err != nil || phyOffset < fromPhy || !visit(m) {
			return err
		}
	}
	return nil
}

func (i *Import) hasCopy(half *message.Message, fromPhy int64) (found bool, err error) {
	err = i.readBackward(message.HalfTopic, fromPhy, func(m *message.Message) bool {
		found = m.UniqKey() == half.UniqKey() && m.BornTimestampMs == half.BornTimestampMs && m.BornHost == half.BornHost && bytes.Equal(m.Body, half.Body)
		return !found
	})
	return found, err
}

// putCopy starts the transaction's check count at 0. Java's count may come from a slave, which reaches no producer.
func (i *Import) putCopy(half *message.Message) error {
	copied := half.CopyTo(message.HalfTopic, 0)
	_, err := i.Store.PutCopy(copied)
	if err == nil {
		i.HalfStored(copied)
	}
	return err
}

// putOp stores an op record with the given property names and values.
func (i *Import) putOp(properties ...string) error {
	op := &message.Message{Topic: pending.OpTopic, Body: []byte{0}, BornTimestampMs: i.Clock.Now().UnixMilli(), BornHost: i.Host, StoreHost: i.Host}
	for pair := range slices.Chunk(properties, 2) {
		op.SetProperty(pair[0], pair[1])
	}
	_, err := i.Store.Put(op)
	return err
}
