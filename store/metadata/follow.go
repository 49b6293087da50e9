// SPDX-License-Identifier: Apache-2.0

// follow.go: replication of metadata tables from a master to its slaves, and back after a slave was acting master.
// Java: SlaveSynchronize.
// Deviation: an offset committed on the slave is not overwritten by the master's older one; the caller sends it to the
// master.

package metadata

import (
	"cmp"
	"maps"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// Offset is a group's committed offset in one queue.
type Offset struct {
	Topic, Group string
	QueueID      int32
	Offset       int64
}

// localMember is the JSON member in which a slave saves the offsets that were committed on it and not yet sent to the
// master.
const localMember = "committedAtSlave"

// poppedMember is the JSON member with the offsets at which groups started to pop.
const poppedMember = "poppedFrom"

// Committed is a snapshot of another Broker's consumer offsets.
type Committed struct {
	table   queueTable
	pulled  queueTable
	moved   queueTable // see moves.go
	popped  queueTable // the queue offset at which each consumer group started POP consumption
	resets  queueTable // pending offset resets (resets.go)
	back    queueTable // see backwardresets.go
	version protocol.DataVersion
	read    time.Time

	popsBefore int64
}

// DeleteFunc removes the offsets for which del returns true.
func (c *Committed) DeleteFunc(del func(group, topic string, queueID int32) bool) {
	for key, queues := range c.table {
		for queueID := range queues {
			if del(key.group, key.topic, queueID) {
				delete(queues, queueID)
			}
		}
	}
}

// ReadCommitted parses a snapshot from the contents of consumerOffset.json.
func ReadCommitted(text []byte) (*Committed, error) {
	var remote offsetsFile
	if err := fastjson.Unmarshal(text, &remote); err != nil {
		return nil, err
	}
	remote.mergeLight()
	return &Committed{
		table: parseTable(remote.OffsetTable), pulled: parseTable(remote.PullTable), popped: parseTable(remote.PoppedTable),
		resets: parseTable(remote.ResetTable), back: parseTable(remote.BackTable), moved: parseTable(remote.MovedTable),
		version: remote.DataVersion, read: wallClock.Now(), popsBefore: remote.PopsBefore,
	}, nil
}

func parseTable(byName map[string]map[int32]int64) queueTable {
	table := make(queueTable, len(byName))
	for name, queues := range byName {
		if queues != nil {
			table[parseOffsetKey(name)] = queues
		}
	}
	return table
}

// BeginFollowing puts the table into slave mode, in which it also records, across restarts, which offsets were
// committed locally.
func (o *Offsets) BeginFollowing() { o.slaveMode.Store(true) }

// Following reports whether the table is in slave mode, as it still is at the start of a promoted slave.
func (o *Offsets) Following() bool { return o.slaveMode.Load() }

// EndFollowing puts the table into master mode, and reports whether it was in slave mode.
func (o *Offsets) EndFollowing() bool {
	if !o.slaveMode.Swap(false) {
		return false
	}
	for i := range o.shards {
		s := &o.shards[i]
		s.mu.Lock()
		clear(s.local)
		s.mu.Unlock()
	}
	o.Changed()
	return true
}

// Ahead returns the offsets that were committed on this slave and are higher than the master's.
func (o *Offsets) Ahead(master *Committed) (ahead []Offset) {
	for i := range o.shards {
		s := &o.shards[i]
		s.mu.RLock()
		for key, queues := range s.local {
			for queueID, local := range queues {
				if local > master.table[key][queueID] {
					ahead = append(ahead, Offset{Topic: key.topic, Group: key.group, QueueID: queueID, Offset: local})
				}
			}
		}
		s.mu.RUnlock()
	}
	return ahead
}

// Query returns a group's offset in this snapshot.
func (c *Committed) Query(group, topic string, queueID int32) (offset int64, ok bool) {
	offset, ok = c.table[offsetKey{topic: topic, group: group}][queueID]
	return offset, ok
}

// Add updates this snapshot of another Broker's consumer offsets with an offset that was committed there later.
func (c *Committed) Add(a Offset) {
	set(c.table, offsetKey{topic: a.Topic, group: a.Group}, a.QueueID, a.Offset)
}

// Forwarded records that the master has accepted a consumer offset that was committed on this slave (see Ahead). The caller
// must also Add the offset to any older snapshot that it has yet to pass to Follow.
func (o *Offsets) Forwarded(a Offset) {
	key := offsetKey{topic: a.Topic, group: a.Group}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.local[key][a.QueueID] == a.Offset {
		s.clearLocal(key, a.QueueID)
		o.Changed()
	}
}

// clearLocal drops the record that an offset was committed on this slave. The caller holds the shard's lock.
func (s *offsetShard) clearLocal(key offsetKey, queueID int32) {
	if delete(s.local[key], queueID); len(s.local[key]) == 0 {
		delete(s.local, key)
	}
}

// Introduce copies the master's offsets for queues in which a group has none, even if the slave's commit log has not
// caught up with them; without an offset, clients would start at the end of the queue. The transaction and revive
// groups are skipped, because they start at the first message anyway. A POP group gets the offset at which it started
// to pop, because the slave may lack the later checkpoints.
func (o *Offsets) Introduce(master *Committed) {
	o.introduced.Store(master)
	o.notePops(master)
	o.dropDeleted(master)
	o.introducePulls(master)
	for key, queues := range master.table {
		if key.group == message.TransConsumerGroup || key.group == message.ReviveGroup {
			continue
		}
		s := o.shard(key)
		s.mu.Lock()
		for queueID, offset := range queues {
			if _, known := s.stored.get(key, queueID); !known {
				if first, pops := master.popped[key][queueID]; pops {
					offset = first
				}
				s.stored.set(key, queueID, offset)
				o.changed()
			}
		}
		s.mu.Unlock()
	}
}

// Follow replaces the offsets with the master's, but keeps higher offsets that were committed on this slave, and
// those that Introduce has copied from a newer snapshot.
func (o *Offsets) Follow(master *Committed) {
	newest := cmp.Or(o.introduced.Swap(nil), master)
	o.followPops(master)
	o.notePops(newest)
	o.dropDeleted(master)
	for i := range o.shards {
		s := &o.shards[i]
		s.mu.Lock()
		for key, queues := range s.stored.all {
			for queueID := range queues {
				_, local := s.local[key][queueID]
				_, introduced := newest.table[key][queueID]
				if _, kept := master.table[key][queueID]; !kept && !local && !introduced { // the master has deleted the group or the topic
					s.stored.take(key, queueID)
					s.pulled.take(key, queueID)
					take(s.popped, key, queueID)
					o.unindexIfEmpty(s, key)
					o.changed()
				}
			}
		}
		s.mu.Unlock()
	}
	o.followResets(master.resets)
	o.followBackward(master.back)
	o.followMoves(master, newest)
	o.mu.Lock()
	o.version = master.version // adopt the master's data version; Lead raises it on becoming acting master
	o.mu.Unlock()
	for key, queues := range master.table {
		s := o.shard(key)
		s.mu.Lock()
		for queueID, offset := range queues {
			if local, ok := s.local[key][queueID]; ok && local > offset {
				continue
			}
			s.clearLocal(key, queueID)
			o.clearStartOffset(s, key, queueID)
			if old, known := s.stored.get(key, queueID); !known || old != offset {
				s.stored.set(key, queueID, offset)
				o.changed()
			}
		}
		s.mu.Unlock()
	}
}

// Follow replaces the delay offsets with the master's, given in the file format.
func (d *Delays) Follow(text []byte) error {
	remote, err := readDelays(text)
	if err != nil {
		return err
	}
	for level, offset := range remote.OffsetTable {
		d.Put(level, offset)
	}
	d.mu.Lock()
	d.version = remote.DataVersion // adopt the master's data version; Lead raises it on becoming acting master
	d.mu.Unlock()
	return nil
}

// Advance takes over the delay offsets of a slave that was acting master, where they are higher.
func (d *Delays) Advance(text []byte) error {
	remote, err := readDelays(text)
	if err != nil {
		return err
	}
	for level, offset := range remote.OffsetTable {
		if local, _ := d.Get(level); offset > local {
			d.Put(level, offset)
		}
	}
	return nil
}

// Advance takes over the consumer offsets of a slave that was acting master, where they are higher.
func (o *Offsets) Advance(slave *Committed) {
	for key, queues := range slave.table {
		for queueID, offset := range queues {
			if local := o.See(key.group, key.topic, queueID); !local.known || offset > local.offset {
				o.CommitSince(local, key.group, key.topic, queueID, offset)
			}
		}
	}
}

// versionLead is added to an acting master's data version. A returning Java master accepts the slave's table only if
// its version is newer, and the master's may have advanced since the last replication.
const versionLead = 1000

// Lead raises the data version when the slave becomes acting master.
func (d *Delays) Lead() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.version.Counter += versionLead
}

// Lead raises the data version when the slave becomes acting master.
func (o *Offsets) Lead() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.version.Counter += versionLead
}

// Follow replaces the groups and their forbidden topics with the master's.
func (g *Groups) Follow(remote map[string]*protocol.GroupConfig, forbidden map[string]map[string]int32) error {
	if err := g.Records.Follow(remote); err != nil {
		return err
	}
	return g.FollowForbidden(forbidden)
}

// FollowForbidden replaces the forbidden table with the master's.
func (g *Groups) FollowForbidden(forbidden map[string]map[string]int32) error {
	g.forbiddenMu.Lock()
	defer g.forbiddenMu.Unlock()
	if maps.EqualFunc(g.ForbiddenTable(), forbidden, maps.Equal) {
		return nil
	}
	return g.putForbidden(forbidden)
}
