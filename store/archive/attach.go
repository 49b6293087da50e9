// SPDX-License-Identifier: Apache-2.0

// attach.go: builds the catalog and the identity of a store that is restored from its archive, and summarizes a catalog's queues.

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/rs/zerolog"

	"rocketd/internal/base/vfs"
)

// restoringFile is the catalog until a restore is complete.
const restoringFile = catalogFile + ".tmp"

// QueueSummary describes the archived messages of a queue's current incarnation.
type QueueSummary struct {
	Topic        string
	ID           int32
	First, End   int64
	Messages     int64 // less than End-First if there are gaps
	LastMs       int64
	ReserveHours int64 // with which its newest reserved object was written
}

// summarize returns the queues, sorted.
func (c *catalog) summarize(deleted map[string]int64) (all []QueueSummary) {
	for key := range c.queues {
		q := QueueSummary{Topic: key.topic, ID: key.id}
		c.view(Queue{Topic: key.topic, ID: key.id, First: maxOffset, LogStart: maxOffset}, deleted[key.topic], func(spans spanList) {
			for s := range spans.all() {
				if q.Messages == 0 {
					q.First = s.first
				}
				q.Messages += max(s.end()-max(s.first, q.End), 0)
				q.End, q.LastMs = max(q.End, s.end()), max(q.LastMs, s.lastMs)
				if !s.object.name.unconsumed {
					q.ReserveHours = s.object.name.hours
				}
			}
		})
		if q.Messages > 0 {
			all = append(all, q)
		}
	}
	slices.SortFunc(all, func(a, b QueueSummary) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID, b.ID)) })
	return all
}

// offline returns an Archive of which only the catalog works. A caller that fills it closes its pages.
func offline(fsys vfs.FS, root, file string) *Archive {
	a := New(Config{Root: root}, Deps{Log: zerolog.Nop()})
	a.cache.close()
	a.fs, a.file.fs, a.file.name = fsys, fsys, path.Join(root, file)
	a.catalog.pages.fs, a.catalog.pages.name = fsys, path.Join(root, pagesFile)
	return a
}

// offlineWithState also loads archive.identity and archive.local. A damaged file counts as a missing one.
func offlineWithState(fsys vfs.FS, root string) *Archive {
	a := offline(fsys, root, catalogFile)
	_, _ = a.identity.load(fsys, root)
	a.loadLocalState()
	return a
}

// BuildCatalog reads the index of every object into a catalog in root, which takes effect with Attach. It leaves out the objects
// that are missing or damaged, and returns an error for each in unreadable.
func (c *Contents) BuildCatalog(ctx context.Context, fsys vfs.FS, root string, progress Progress) (queues []QueueSummary, unreadable []error, err error) {
	const entriesPerSync = 256
	a := offline(fsys, root, restoringFile)
	defer a.catalog.pages.close()
	var entries []entry
	err = c.eachIndex(ctx, c.history, progress, func(name objectName, err error) {
		unreadable, entries = append(unreadable, fmt.Errorf("%s: %w", name, err)), append(entries, entry{kind: entryRemoved, name: name})
	}, func(o *listed, x *index) (err error) {
		if entries = append(entries, a.accept(o.name, o.size, x.summary(), false)...); len(entries) >= entriesPerSync {
			entries, err = nil, a.file.append(entries)
		}
		return err
	})
	queues = a.catalog.summarize(c.Deleted)
	return queues, unreadable, errors.Join(err, a.file.append(entries), a.catalog.pages.err())
}

// Attach makes the store in root a copy that serves the objects of BuildCatalog.
func (c *Contents) Attach(fsys vfs.FS, root string) error {
	id := identity{Version: identityVersion, Copy: true, Complete: true, Deleted: c.Deleted}
	if c.head != nil {
		id.Store, id.Manifest = c.head.Store, c.head.file()
	}
	if err := writeJSON(fsys, path.Join(root, identityName), id); err != nil {
		return err
	}
	return errors.Join(fsys.Rename(path.Join(root, restoringFile), path.Join(root, catalogFile)), fsys.SyncDir(root))
}

// MayPrecedeRestore reports whether a name in a store directory is the archive, or was left by BuildCatalog.
func MayPrecedeRestore(name string) bool {
	return name == DefaultDir || name == restoringFile || name == pagesFile
}
