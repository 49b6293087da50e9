// SPDX-License-Identifier: Apache-2.0

// changes.go: the recent changes of a large table, so that slaves and NameServers need not read all of it.

package jsontable

import (
	"slices"
	"sort"

	"rocketd/protocol"
)

// maxRecentChanges limits the changes that a table remembers. At the limit it forgets the older half.
const maxRecentChanges = 1 << 15

// recentChanges lists the entries that were written after the data version counter from.
type recentChanges struct {
	from    int64
	names   []changedName // oldest first
	extraAt int64         // the counter at the last write of the extra member
}

type changedName struct {
	counter int64
	name    string
}

// remember adds a batch that is on disk to the recent changes. The caller holds r.mu.
func (r *Records[T]) remember(b *batch[T]) {
	c, counter := &r.recent, b.version.Counter
	if len(r.entries) < largeEntries || len(b.changed) > maxRecentChanges/2 {
		*c = recentChanges{from: counter}
		return
	}
	for name := range b.changed {
		c.names = append(c.names, changedName{counter, name})
	}
	if b.extra != nil || b.patch != nil {
		c.extraAt = counter
	}
	if len(c.names) > maxRecentChanges {
		forget := len(c.names) - maxRecentChanges/2
		c.from = c.names[forget-1].counter
		c.names = slices.Delete(c.names, 0, forget)
	}
}

// Changes is the difference between an earlier version of a table and the current one.
type Changes[T any] struct {
	Entries map[string]*T // the current value of each changed entry; nil if it was deleted
	Extra   bool          // the member that Also registered has changed
	Version protocol.DataVersion
}

// ChangedSince returns the changes after the data version with the given counter, which must come from this Records. It
// returns nil if the table is small or no longer knows these changes; the caller then uses All.
func (r *Records[T]) ChangedSince(counter int64) *Changes[T] {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.recent
	if len(r.entries) < largeEntries || counter < c.from || counter > r.liveVersion.Counter {
		return nil
	}
	changes := &Changes[T]{Entries: map[string]*T{}, Extra: c.extraAt > counter, Version: r.liveVersion}
	for _, changed := range c.names[sort.Search(len(c.names), func(i int) bool { return c.names[i].counter > counter }):] {
		changes.Entries[changed.name], _ = r.Get(changed.name)
	}
	return changes
}
