// SPDX-License-Identifier: Apache-2.0

// tombstones.go: keeps the deletions of archived topics in archive.identity and in the manifest. Apache RocketMQ and rocketd
// 0.1.0 prune a tombstone from topics.json once it precedes the commit log, although objects still have the topic's messages.

package archive

import (
	"maps"

	"rocketd/internal/base/vfs"
)

// withTombstones completes a policy with the pruned tombstones.
func (a *Archive) withTombstones(policy func(string) Policy) func(string) Policy {
	return func(topic string) Policy {
		p := policy(topic)
		if id := a.identity.get(); id != nil && p.DeletedAt == 0 {
			p.DeletedAt = id.Deleted[topic]
		}
		return p
	}
}

// prunedTombstones returns the tombstones that only the archive has.
func (a *Archive) prunedTombstones() map[string]int64 {
	pruned, table := maps.Clone(a.identity.get().Deleted), a.deps.Tombstones()
	maps.DeleteFunc(pruned, func(topic string, _ int64) bool {
		_, ok := table[topic]
		return ok
	})
	return pruned
}

// keepTombstones sets the identity's tombstones to those of topics.json and the pruned ones, as far as objects need them.
// The caller holds tombstonesMu.
func (a *Archive) keepTombstones(pruned map[string]int64) {
	kept, start := map[string]int64{}, a.log.Bounds().Start
	for topic, end := range pruned {
		if end <= start || len(a.log.Extents(topic, start, end)) == 0 { // otherwise a failover has undone the deletion
			kept[topic] = end
		}
	}
	maps.Copy(kept, a.deps.Tombstones())
	if len(kept) > 0 && a.Known() && a.identity.get().Complete {
		oldest := a.catalog.oldestByTopic()
		maps.DeleteFunc(kept, func(topic string, end int64) bool {
			phyOffset, archived := oldest[topic]
			return (!archived || phyOffset >= end) && (pruned[topic] != end || a.deps.IsMaster()) // a slave may get the objects later
		})
	}
	if len(kept) == 0 {
		kept = nil
	}
	a.identity.set(func(id *identity) { id.Deleted = kept })
}

// replaceTombstones takes the pruned tombstones from the master or from a manifest.
func (a *Archive) replaceTombstones(pruned map[string]int64) {
	a.tombstonesMu.Lock()
	defer a.tombstonesMu.Unlock()
	a.keepTombstones(pruned)
}

// Save writes the identity, with the current tombstones. It does not fail on a full disk, on which topics must still be
// deleted; each round tries again.
func (a *Archive) Save() error {
	if !a.InUse() {
		return nil
	}
	a.tombstonesMu.Lock()
	a.keepTombstones(a.prunedTombstones())
	a.tombstonesMu.Unlock()
	if err := a.identity.save(); !vfs.Full(err) {
		return err
	}
	return nil
}
