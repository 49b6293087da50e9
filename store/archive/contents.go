// SPDX-License-Identifier: Apache-2.0

// contents.go: what an archive has according to its own manifest, for the commands that work without its store.

package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"rocketd/internal/base/vfs"
)

// Contents is an archive at one moment.
type Contents struct {
	// These are zero if there is no manifest, as in an archive of 0.2.0.
	Broker   string // the address of the manifest's writer
	TimeMs   int64
	Deleted  map[string]int64 // tombstones
	Metadata map[string][]byte

	LogEnd int64 // no known record is after this commit log offset

	objects Objects
	head    *manifest
	history nameSet
	listed  []*listed
}

// Progress reports how many objects have been read.
type Progress func(done, total int)

// ReadContents lists an archive, and reads its manifest and metadata.
func ReadContents(ctx context.Context, objects Objects) (c *Contents, err error) {
	const attempts = 5 // a running owner deletes its old manifests
	for range attempts {
		if c, err = readContents(ctx, objects); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	infos, err := objects.List(ctx, "") // after the manifest, so that it has all of its objects
	if err != nil {
		return nil, fmt.Errorf("failed to list the objects: %w", err)
	}
	c.listed, _ = parseListing(infos)
	c.history = slices.DeleteFunc(slices.Clone(historyOf(c.head, c.listed)), func(name objectName) bool {
		return findListed(c.listed, name) == nil && c.head.hasExpired(name)
	})
	if n := len(c.history); n > 0 {
		c.LogEnd = max(c.LogEnd, c.history[n-1].lastPhy)
	}
	for _, end := range c.Deleted {
		c.LogEnd = max(c.LogEnd, end)
	}
	return c, nil
}

func readContents(ctx context.Context, objects Objects) (*Contents, error) {
	infos, err := objects.List(ctx, metaPrefix)
	if err != nil {
		return nil, fmt.Errorf("failed to list the manifests: %w", err)
	}
	c, files := &Contents{objects: objects, Metadata: map[string][]byte{}}, parseMetaFiles(infos)
	if files.newestManifest() == "" {
		return c, nil
	}
	if c.head, err = files.readManifest(ctx, objects, files.newestManifest(), nil); err != nil {
		return nil, err
	}
	c.Broker, c.TimeMs, c.LogEnd, c.Deleted = c.head.Broker, c.head.TimeMs, c.head.LogEnd, c.head.Deleted
	for kind, file := range c.head.Metadata {
		if c.Metadata[kind], err = files.read(ctx, objects, file); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// IsEmpty reports whether there is neither a manifest nor an object.
func (c *Contents) IsEmpty() bool { return c.head == nil && len(c.listed) == 0 }

// Missing returns the objects that must exist, but do not.
func (c *Contents) Missing() []string {
	return slices.DeleteFunc(slices.Clone(c.history), func(name objectName) bool { return findListed(c.listed, name) != nil }).strings()
}

// Unserved returns the abandoned and the foreign objects.
func (c *Contents) Unserved() []string { return c.unserved().strings() }

func (c *Contents) unserved() (names nameSet) {
	for _, o := range c.listed {
		if !c.history.has(o.name) {
			names = append(names, o.name)
		}
	}
	return names
}

// eachIndex visits the indexes of objects in their order. It passes missing and damaged objects to unreadable.
func (c *Contents) eachIndex(
	ctx context.Context, names nameSet, progress Progress, unreadable func(objectName, error), visit func(*listed, *index) error,
) error {
	done := 0
	for batch := range slices.Chunk(names, parallelIndexReads) {
		indexes, failures := inParallel(batch, func(name objectName) (*index, error) {
			if o := findListed(c.listed, name); o != nil {
				return readIndex(ctx, c.objects, name, o.size)
			}
			return nil, fs.ErrNotExist
		})
		for i, name := range batch {
			if isObjectFault(failures[i]) {
				unreadable(name, failures[i])
			} else if failures[i] != nil {
				return fmt.Errorf("failed to read the index of %s: %w", name, failures[i])
			} else if err := visit(findListed(c.listed, name), indexes[i]); err != nil {
				return err
			}
			done++
			progress(done, len(names))
		}
	}
	return nil
}

// BelongsTo reports whether the store in root is, or descends from, a replica of the store that has written the archive. An
// empty archive belongs to any store that has no objects elsewhere.
func (c *Contents) BelongsTo(fsys vfs.FS, root string) (bool, error) {
	a := offlineWithState(fsys, root)
	related, hasObjects := c.head != nil && c.head.Store == a.identity.get().Store, a.hadObjects()
	_, err := a.file.scan(func(e entry) error {
		related = related || (e.kind == entryAdded && c.history.has(e.name))
		hasObjects = hasObjects || e.kind == entryAdded
		return nil
	})
	return related || (c.IsEmpty() && !hasObjects), err
}

// TakeoverOptions are the flags of `rocketd archive takeover`.
type TakeoverOptions struct {
	DropMissing bool
	Force       bool // a lost catalog had all objects that precede the commit log
}

// RequestTakeover tells the master that uses the store in root, now or later, to become the archive's owner.
func (c *Contents) RequestTakeover(fsys vfs.FS, root string, o TakeoverOptions) error {
	if err := offlineWithState(fsys, root).identity.get().checkTakeover(c.head, o); err != nil {
		return err
	}
	var takeovers int64
	if c.head != nil {
		takeovers, _ = c.head.name.epoch.counters()
	}
	return writeJSON(fsys, path.Join(root, takeoverName), takeover{Takeovers: takeovers + 1, DropMissing: o.DropMissing, Force: o.Force})
}

// MarkAsCopy keeps the store in root from owning an archive outside itself until a takeover.
func MarkAsCopy(fsys vfs.FS, root string) error {
	var file identityFile
	_, _ = file.load(fsys, root) // a damaged file is replaced
	file.set((*identity).markAsCopy)
	return errors.Join(file.save(), vfs.RemoveAll(fsys, path.Join(root, takeoverName)))
}
