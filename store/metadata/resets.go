// SPDX-License-Identifier: Apache-2.0

// resets.go: pending offset resets. After a reset, running consumers still hold their old offset. They get the new one
// with their next pull of the queue, and their commits are ignored until then. Resets are persisted, because consumers
// keep running while the Broker restarts. Java: ConsumerOffsetManager.resetOffsetTable, which is in memory only.

package metadata

import (
	"fmt"
	"maps"
	"math"
	"strings"
)

// resetsMember is the JSON member that holds the pending resets.
const resetsMember = "resets"

// AssignReset resets a group's offset. It takes effect immediately and is persisted by the next Save.
func (o *Offsets) AssignReset(group, topic string, queueID int32, offset int64) {
	key := offsetKey{topic: topic, group: group}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	o.clearStartOffset(s, key, queueID)
	setIndexed(&o.keys, s.resets, key, queueID, offset)
	s.backward.take(key, queueID)
	pulled, _ := s.pulled.get(key, queueID)
	o.moveBack(s, key, queueID, pulled, offset) // now, so that it is saved and replicated with the reset
	s.stored.set(key, queueID, offset)
	o.changed()
}

// Redirect records a pending reset for one broadcast consumer (reader is GROUP@clientID). Unlike AssignReset it commits
// no offset, because broadcast consumers store their own.
func (o *Offsets) Redirect(reader, topic string, queueID int32, offset int64) {
	key := offsetKey{topic: topic, group: reader}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	setIndexed(&o.keys, s.resets, key, queueID, offset)
	s.backward.take(key, queueID)
	o.trackClientReset(key)
	o.changed()
}

// Renew makes a group or broadcast consumer start from the beginning if its deleted queue is recreated. It commits no
// offset, which would be left behind if the topic is never recreated.
func (o *Offsets) Renew(reader, topic string, queueID int32) {
	key := offsetKey{topic: topic, group: reader}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rewinds.set(key, queueID, 0)
	o.trackClientReset(key)
}

// trackClientReset sets hasClientResets if reader is a broadcast consumer.
func (o *Offsets) trackClientReset(reader offsetKey) {
	if strings.Contains(reader.group, "@") {
		o.hasClientResets.Store(true)
	}
}

// RedirectsClients reports whether TakeReset may have a reset for a broadcast consumer.
func (o *Offsets) RedirectsClients() bool { return o.hasClientResets.Load() }

// Lower sets offsets beyond the end of their queue to that end. It returns the committed ones as they were, and one example
// for the log.
func (o *Offsets) Lower(end func(topic string, queueID int32) int64) (lowered []Offset, example string) {
	for i := range o.shards {
		s := &o.shards[i]
		s.mu.Lock()
		for _, table := range []*compactTable{s.pulled, s.backward, {plain: s.resets, keys: &o.keys}} {
			for key, queues := range table.all {
				for queueID, offset := range queues {
					table.set(key, queueID, min(offset, end(key.topic, queueID)))
				}
			}
		}
		for key, queues := range s.stored.all {
			for queueID, offset := range queues {
				if queueEnd := end(key.topic, queueID); offset > queueEnd {
					s.stored.set(key, queueID, queueEnd)
					o.changed()
					lowered = append(lowered, Offset{Topic: key.topic, Group: key.group, QueueID: queueID, Offset: offset})
					example = fmt.Sprintf("%s in %s@%d from %d to %d", key.group, key.topic, queueID, offset, queueEnd)
				}
			}
		}
		s.mu.Unlock()
	}
	return lowered, example
}

// followResets copies the master's pending resets. They take effect here only if this Broker becomes master.
func (o *Offsets) followResets(master queueTable) {
	for i := range o.shards {
		s := &o.shards[i]
		s.mu.Lock()
		for key := range s.resets {
			if master[key] == nil {
				delete(s.resets, key)
				o.unindexIfEmpty(s, key)
				o.changed()
			}
		}
		s.mu.Unlock()
	}
	for key, queues := range master {
		s := o.shard(key)
		s.mu.Lock()
		if !maps.Equal(s.resets[key], queues) {
			s.resets[key] = queues
			o.keys.Add(key.topic, key.group)
			o.trackClientReset(key)
			o.changed()
		}
		s.mu.Unlock()
	}
}

// Outdated reports whether an offset comes from a consumer that has not yet received a pending reset or rewind.
func (o *Offsets) Outdated(group, topic string, queueID int32, offset int64) bool {
	key := offsetKey{topic: topic, group: group}
	s := o.shard(key)
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, reset := s.resets[key][queueID]
	if limit, pending := s.backward.get(key, queueID); pending && offset > limit {
		reset = true
	}
	limit, limited := s.rewinds.get(key, queueID)
	return (reset && !o.slaveMode.Load()) || (limited && offset > limit)
}

func resetsOf(s *offsetShard) compactTable { return compactTable{plain: s.resets} }

func rewindsOf(s *offsetShard) compactTable { return *s.rewinds }

// TakeReset returns the offset to which a consumer pulling at offset must move, if any, and clears the pending reset.
func (o *Offsets) TakeReset(group, topic string, queueID int32, offset int64) (to int64, moved bool) {
	if !o.Outdated(group, topic, queueID, math.MaxInt64) {
		return 0, false
	}
	key := offsetKey{topic: topic, group: group}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	var reset bool
	if !o.slaveMode.Load() {
		to, reset = take(s.resets, key, queueID)
		if back, ok := s.backward.take(key, queueID); ok { // the group pops now
			if _, lowered := s.moved[key][queueID]; lowered && !reset { // the ack of an earlier ordered pop would undo it
				to, reset = back, true
			}
			o.changed()
		}
	}
	limit, limited := s.rewinds.take(key, queueID)
	o.unindexIfEmpty(s, key)
	if reset {
		o.changed()
		return to, true
	}
	// Rewind to the committed offset, because clients discard their buffered messages. An admin tool may have set that
	// offset beyond the rewind limit.
	committed, _ := s.stored.get(key, queueID)
	committed = max(committed, 0)
	return committed, limited && offset > max(limit, committed)
}

// PendingReset returns the offset of a pending reset without clearing it.
func (o *Offsets) PendingReset(reader, topic string, queueID int32) (to int64, pending bool) {
	to, pending = o.lookup(reader, topic, queueID, resetsOf)
	return to, pending && !o.slaveMode.Load()
}

// FinishReset clears a pending reset, unless a reset to another offset has replaced it.
func (o *Offsets) FinishReset(reader, topic string, queueID int32, to int64) {
	key := offsetKey{topic: topic, group: reader}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if current, ok := s.resets[key][queueID]; ok && current == to {
		take(s.resets, key, queueID)
		o.unindexIfEmpty(s, key)
		o.changed()
	}
}

// ResetGroupsOf returns the groups and broadcast consumers that have a pending reset in a topic.
func (o *Offsets) ResetGroupsOf(topic string) []string { return o.groupsIn(resetsOf, topic) }

// TakeRewind clears a pending rewind, but not an admin's reset, and returns the first offset that may have been reused.
func (o *Offsets) TakeRewind(reader, topic string, queueID int32) (firstNew int64, pending bool) {
	key := offsetKey{topic: topic, group: reader}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if firstNew, pending = s.rewinds.take(key, queueID); pending {
		o.unindexIfEmpty(s, key)
	}
	return firstNew, pending
}

func take(table queueTable, key offsetKey, queueID int32) (offset int64, ok bool) {
	offset, ok = table[key][queueID]
	if delete(table[key], queueID); len(table[key]) == 0 {
		delete(table, key)
	}
	return offset, ok
}

// RenewedGroupsOf returns the groups and broadcast consumers that have a pending rewind in a topic.
func (o *Offsets) RenewedGroupsOf(topic string) []string {
	return o.groupsIn(rewindsOf, topic)
}
