// SPDX-License-Identifier: Apache-2.0

// backwardresets.go: pending resets that only move a consumer back. The table cannot know where a consumer is: it pulls ahead of
// its commits, or keeps its own offsets. So its next pull decides. These resets are saved and replicated like the others, but
// as a separate member, because an earlier release would also move consumers forward with them.

package metadata

import "maps"

// backwardMember is the JSON member that holds the pending backward resets.
const backwardMember = "backwardResets"

func backwardOf(s *offsetShard) compactTable { return *s.backward }

// ResetBack is AssignReset, or Redirect for a broadcast consumer, except that a consumer at or before the offset stays there.
func (o *Offsets) ResetBack(reader, topic string, queueID int32, offset int64) {
	key := offsetKey{topic: topic, group: reader}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	committed, _ := s.stored.get(key, queueID)
	_, pops := s.popped[key][queueID]
	_, pulls := s.pulled.get(key, queueID)
	earlier, pending := s.resets[key][queueID]
	switch {
	case pending && earlier <= offset:
		return
	case pending:
		s.resets[key][queueID] = offset
	case pops && committed > offset: // the next pop must also drop the state of earlier ones
		setIndexed(&o.keys, s.resets, key, queueID, offset)
	case pops && !pulls: // it pops at its committed offset
		return
	default:
		if limit, ok := s.backward.get(key, queueID); !ok || offset < limit {
			s.backward.set(key, queueID, offset)
		}
	}
	if committed > offset {
		pulled, _ := s.pulled.get(key, queueID)
		o.moveBack(s, key, queueID, pulled, offset)
	}
	o.trackClientReset(key)
	o.changed()
}

// PendingBackward returns the offset of a pending backward reset. Only a master delivers it.
func (o *Offsets) PendingBackward(reader, topic string, queueID int32) (offset int64, pending bool) {
	offset, pending = o.lookup(reader, topic, queueID, backwardOf)
	return offset, pending && !o.slaveMode.Load()
}

// HasBackward is like PendingBackward, but is also true on a slave.
func (o *Offsets) HasBackward(reader, topic string, queueID int32) bool {
	_, ok := o.lookup(reader, topic, queueID, backwardOf)
	return ok
}

// AwaitsMoveBack reports whether a pending backward reset has lowered the group's committed offset.
func (o *Offsets) AwaitsMoveBack(group, topic string, queueID int32) bool {
	key := offsetKey{topic: topic, group: group}
	s := o.shard(key)
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, pending := s.backward.get(key, queueID)
	_, moved := s.moved[key][queueID]
	return pending && moved
}

// FinishBackward clears a pending backward reset, unless one to another offset has replaced it.
func (o *Offsets) FinishBackward(reader, topic string, queueID int32, offset int64) {
	key := offsetKey{topic: topic, group: reader}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if current, ok := s.backward.get(key, queueID); ok && current == offset {
		s.backward.take(key, queueID)
		o.unindexIfEmpty(s, key)
		o.changed()
	}
}

// EachReader calls visit for each queue in which a group has a committed offset or a pull offset. visit may change the table.
func (o *Offsets) EachReader(visit func(group, topic string, queueID int32)) {
	for i := range o.shards {
		s := &o.shards[i]
		entries, _ := s.copy(func(s *offsetShard) offsetSeq { return s.readers }, nil, nil)
		for _, entry := range entries {
			for _, q := range entry.queues {
				visit(entry.key.group, entry.key.topic, q.queueID)
			}
		}
	}
}

// readers yields the keys with a committed offset or a pull offset, some of them twice.
func (s *offsetShard) readers(yield func(offsetKey, map[int32]int64) bool) {
	for _, table := range [...]*compactTable{s.stored, s.pulled} {
		for key, queues := range table.all {
			if !isUnknownGroupsMark(key.group) && !yield(key, queues) {
				return
			}
		}
	}
}

// followBackward copies the master's pending backward resets.
func (o *Offsets) followBackward(master queueTable) {
	for i := range o.shards {
		s := &o.shards[i]
		s.mu.Lock()
		for key, queues := range s.backward.all {
			if !maps.Equal(queues, master[key]) {
				s.backward.delete(key)
				o.unindexIfEmpty(s, key)
				o.Changed()
			}
		}
		s.mu.Unlock()
	}
	for key, queues := range master {
		s := o.shard(key)
		s.mu.Lock()
		if s.backward.queues(key) == nil {
			s.backward.load(key, maps.Clone(queues))
			o.trackClientReset(key)
			o.Changed()
		}
		s.mu.Unlock()
	}
}
