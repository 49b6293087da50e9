// SPDX-License-Identifier: Apache-2.0

// indexkeys.go: passes key hashes from the append path to the dispatcher, which would otherwise have to parse every
// record again, long after it has left the CPU caches.

package store

import (
	"strings"

	"rocketd/compat"
	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// maxPendingKeys limits the key hashes that wait for the dispatcher. Beyond it, the dispatcher parses the records
// instead. It allows four keys for each entry of the largest batch with the default queueTailMaxUnits.
const maxPendingKeys = 1 << 21

// blockKeys is the number of key hashes from which a block no longer grows. A list that grew as a whole would be copied
// under the append lock, and would leave four times its size as garbage.
const blockKeys = 1 << 14

// keyHashes appends the hashes of a record's index keys: UNIQ_KEY, each word of KEYS, and the tag.
func keyHashes(dst []int32, topic string, sysFlag int32, uniqKey, keys, tags string) []int32 {
	if message.TranType(sysFlag) == message.TranRollback {
		return dst
	}
	prefix := compat.HashMore(compat.HashString(topic), "#")
	if uniqKey != "" {
		dst = append(dst, indexHash(compat.HashMore(prefix, uniqKey)))
	}
	for keys != "" {
		var key string
		key, keys, _ = strings.Cut(keys, message.KeySeparator)
		if key != "" {
			dst = append(dst, indexHash(compat.HashMore(prefix, key)))
		}
	}
	if tags != "" {
		dst = append(dst, indexHash(compat.HashMore(compat.HashMore(prefix, TagKeyPrefix), tags)))
	}
	return dst
}

// pendingKeys holds the key hashes of the records in the commit log range [from, to) that are not yet indexed.
type pendingKeys struct {
	from, to int64
	full     []keyBlock // the blocks before the current one
	fullKeys int        // number of key hashes in full
	keyBlock            // the current block
}

type keyBlock struct {
	recs   []pendingRecord
	hashes []int32 // the key hashes of all records in recs, concatenated
}

type pendingRecord struct {
	phyOffset, storeMs int64
	keys               int32
}

// prepare readies the list for a further number (more) of key hashes, of records at commit log offset at. It resets the
// list if that does not end at this offset or would exceed maxPendingKeys.
func (k *pendingKeys) prepare(at int64, more int) {
	switch {
	case at != k.to || k.fullKeys+len(k.hashes)+more > maxPendingKeys:
		k.reset(at)
	case len(k.hashes) > 0 && len(k.hashes)+more > blockKeys:
		k.full, k.fullKeys = append(k.full, k.keyBlock), k.fullKeys+len(k.hashes)
		k.keyBlock = keyBlock{make([]pendingRecord, 0, len(k.recs)+len(k.recs)/16), make([]int32, 0, blockKeys)}
	}
}

// addReplicated appends the keys of a record received from the master, whose entry starts at offset at.
func (k *pendingKeys) addReplicated(at int64, v *message.View, uniqKey, keys, tags string) {
	k.prepare(at, 1)
	k.to = v.PhyOffset + int64(v.Size)
	before := len(k.hashes)
	k.hashes = keyHashes(k.hashes, unsafeString(v.Topic), v.SysFlag, uniqKey, keys, tags)
	if n := len(k.hashes) - before; n > 0 {
		k.recs = append(k.recs, pendingRecord{v.PhyOffset, v.StoreTimestampMs, int32(n)})
	}
}

// add appends the key hashes of newly appended records, which extended the commit log from prevEnd to end.
func (k *pendingKeys) add(prevEnd, end int64, r *appendRun) {
	k.prepare(prevEnd, len(r.hashes))
	k.to = end
	k.hashes = append(k.hashes, r.hashes...)
	for i := range r.recs {
		if rec := &r.recs[i]; rec.keys > 0 {
			k.recs = append(k.recs, pendingRecord{rec.receipt.PhyOffset, rec.receipt.StoreTimestampMs, rec.keys})
		}
	}
}

// reset empties the list and makes it start at commit log offset at.
func (k *pendingKeys) reset(at int64) {
	if cap(k.hashes) > 2*blockKeys { // one append had that many keys
		k.keyBlock = keyBlock{}
	}
	*k = pendingKeys{from: at, to: at, keyBlock: keyBlock{k.recs[:0], k.hashes[:0]}}
}

// cover reports whether the list has the keys of all records in the range.
func (k *pendingKeys) cover(from, to int64) bool { return k.from <= from && k.to == to }

// takePendingKeys swaps the key lists of append path and dispatcher. The caller holds the dispatch lock and the append
// lock.
func (s *Store) takePendingKeys(end int64) {
	s.dispatch.keys, s.pendingKeys = s.pendingKeys, s.dispatch.keys
	s.pendingKeys.reset(end)
}

func (x *keyIndex) addPending(k *pendingKeys) error {
	for _, b := range k.full {
		if err := x.addBlock(b); err != nil {
			return err
		}
	}
	return x.addBlock(k.keyBlock)
}

func (x *keyIndex) addBlock(b keyBlock) error {
	hashes := b.hashes
	for _, r := range b.recs {
		x.prefetchSlots(hashes, int(r.keys))
		if err := x.addHashes(r.phyOffset, r.storeMs, hashes[:r.keys]); err != nil {
			return err
		}
		hashes = hashes[r.keys:]
	}
	return nil
}

// slotsAhead is how many keys ahead the CPU prefetch of hash slots runs.
const slotsAhead = 16

// prefetchSlots loads the hash slots of n later keys into the CPU cache. Nearly every slot is a cache miss otherwise.
func (x *keyIndex) prefetchSlots(hashes []int32, n int) {
	if len(x.files) == 0 || len(hashes) < slotsAhead+n {
		return
	}
	f := x.files[len(x.files)-1]
	slots := f.m.Bytes()
	for _, hash := range hashes[slotsAhead : slotsAhead+n] {
		vfs.Prefetch(&slots[f.slotAt(hash)])
	}
}
