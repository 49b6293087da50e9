// SPDX-License-Identifier: Apache-2.0

// table.go: a hash table from recent keys to commit log offsets. It only locates candidates: no send is dropped without
// comparing the record, and a lost entry causes at most a duplicate.

package dedup

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// The shards grow independently, so that a resize blocks few sends and only briefly.
	shardCount = 256
	// LeastKeys is the lowest key limit that leaves room in each shard.
	LeastKeys = 16 * shardCount
	// maxPerHash limits the entries with one hash, and thus the records that one send may have to read.
	maxPerHash = 4
)

// An entry's offset is a commit log offset or one of these markers, which sort after all offsets.
const (
	claimed int64 = 1 << 62       // claimed+N marks a key that a send on connection N is about to store
	reused  int64 = math.MaxInt64 // the hash was used for more than one message
)

// second is a time in whole seconds since the Broker's startup; the first second is 1.
type second uint32

// entry maps the hash of a message key to a commit log offset. The zero entry is a free slot.
type entry struct {
	hash   uint32
	until  second // the entry expires at the start of this second
	offset int64
}

// shard is an open-addressing hash table. Expired entries stay until their slot is needed.
type shard struct {
	mu    sync.Mutex
	slots []entry
	used  int
}

type table struct {
	seed         uint32
	maxKeys      func() int
	shards       [shardCount]shard
	evictedBelow atomic.Int64 // keys below this commit log offset may have been evicted early
}

// mix is a bijection that spreads the index hashes, which are consecutive for the keys of one client.
func (t *table) mix(indexHash int32) uint32 {
	h := (uint32(indexHash) ^ t.seed) * 0x9E3779B1
	h = (h ^ h>>15) * 0x85EBCA6B
	return h ^ h>>16
}

func (t *table) lock(hash uint32) *shard {
	p := &t.shards[hash%shardCount]
	p.mu.Lock()
	return p
}

// walk yields the probe sequence of a hash, including the free slot that ends it.
func (p *shard) walk(hash uint32, yield func(*entry) bool) {
	if len(p.slots) == 0 {
		return
	}
	for i := int(uint64(hash) * uint64(len(p.slots)) >> 32); yield(&p.slots[i]) && p.slots[i].until != 0; {
		if i++; i == len(p.slots) {
			i = 0
		}
	}
}

// add inserts e, unless more than most entries have its hash or the hash is marked as reused. In the second case the
// marker's expiry is extended to that of e.
func (t *table) add(e entry, most int, now second) (added, isReused bool) {
	p := t.lock(e.hash)
	defer p.mu.Unlock()
	if p.used >= len(p.slots)/4*3 {
		t.rebuild(p, now)
	}
	var room *entry
	sameHash := 0
	p.walk(e.hash, func(slot *entry) bool {
		switch {
		case slot.until <= now:
			if room == nil {
				room = slot
			}
		case slot.hash != e.hash:
		case slot.offset == reused:
			slot.until, isReused = max(slot.until, e.until), true
		default:
			sameHash++
		}
		return !isReused
	})
	if isReused || sameHash > most {
		return false, isReused
	}
	if sameHash >= maxPerHash {
		e.offset = reused
	}
	if room.until == 0 {
		p.used++
	}
	*room = e
	return true, false
}

// offsets appends the offsets of the live entries with a hash.
func (t *table) offsets(dst []int64, hash uint32, now second) []int64 {
	p := t.lock(hash)
	defer p.mu.Unlock()
	p.walk(hash, func(slot *entry) bool {
		if slot.hash == hash && slot.until > now {
			dst = append(dst, slot.offset)
		}
		return true
	})
	return dst
}

// replace overwrites an entry if it still exists. The hash must not change.
func (t *table) replace(old, with entry) {
	p := t.lock(old.hash)
	defer p.mu.Unlock()
	p.walk(old.hash, func(slot *entry) bool {
		if *slot != old {
			return true
		}
		*slot = with
		return false
	})
}

// rebuild resizes a shard, dropping expired entries and, at the key limit, the oldest ones.
func (t *table) rebuild(p *shard, now second) {
	live := slices.DeleteFunc(p.slots, func(e entry) bool { return e.until <= now })
	most := max(t.maxKeys(), LeastKeys) / shardCount
	for len(live) > most {
		live = t.dropOldest(live)
	}
	const leastSlots = 8
	p.slots, p.used = make([]entry, min(len(live)*5/2, most*3/2)+leastSlots), len(live)
	for _, e := range live {
		p.walk(e.hash, func(slot *entry) bool {
			if slot.until != 0 {
				return true
			}
			*slot = e
			return false
		})
	}
}

// dropOldest evicts about a quarter of the entries. They are in hash order, so the first ones are a random sample.
func (t *table) dropOldest(live []entry) []entry {
	sample := make([]int64, min(len(live), 64))
	for i := range sample {
		sample[i] = live[i].offset
	}
	slices.Sort(sample)
	last := sample[len(sample)/4]
	if last < claimed && last >= t.evictedBelow.Load() {
		t.evictedBelow.Store(last + 1)
	}
	return slices.DeleteFunc(live, func(e entry) bool { return e.offset <= last })
}

// sweep shrinks the shards that are mostly expired and returns the number of live entries.
func (t *table) sweep(now second) (keys int) {
	for i := range uint32(shardCount) {
		p, live := t.lock(i), 0
		for _, e := range p.slots {
			if e.until > now {
				live++
			}
		}
		if live == 0 {
			p.slots, p.used = nil, 0
		} else if live < len(p.slots)/16 {
			t.rebuild(p, now)
		}
		p.mu.Unlock()
		keys += live
	}
	return keys
}
