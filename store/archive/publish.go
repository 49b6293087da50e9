// SPDX-License-Identifier: Apache-2.0

// publish.go: writes a new manifest when the objects, the deleted topics, the metadata, the epoch or the start of the commit
// log have changed, and deletes the files of earlier ones.

package archive

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"rocketd/internal/base/vfs"
)

const (
	// epochInterval limits how long a snapshot of the store knows the current epoch.
	epochInterval = time.Hour
	// metadataInterval limits the age of the topics, groups and offsets that a restore finds.
	metadataInterval = time.Minute
)

// published is what this Broker has written. Only Run uses it.
type published struct {
	last     *manifest
	kept     []string // the files of the manifest before last, which others may still be reading
	at       time.Time
	sequence int64

	epochs  []epoch // that this master has begun
	epochAt time.Time
	pending epoch // is saved, but not yet replicated
	parent  epoch

	expired        []string // for the next manifest
	catalogVersion int64
	metadataAt     time.Time
}

// isDescribed reports whether the manifest has the objects of a commit log file, and no others. A new replica that starts after
// the file's deletion depends on that.
func (a *Archive) isDescribed(base, end int64) bool {
	head := a.owner.head.Load()
	if head == nil || !a.shared() || !a.owner.owns.Load() {
		return true
	}
	described := head.objects.before(end)[len(head.objects.before(base)):]
	if a.deps.IsMaster() {
		return slices.Equal(described, a.catalog.names(base, end))
	}
	return !slices.ContainsFunc(described, func(name objectName) bool { // without the file, this slave would adopt a diverged object
		found, _ := a.originOf(name, a.log.Bounds())
		return found == diverged
	})
}

// newestManifest returns the file of the newest manifest, which a listing may still lack.
func (a *Archive) newestManifest(files metaFiles) string {
	if a.shared() && a.deps.Clock.Since(a.published.at) < listingLag {
		return max(files.newestManifest(), a.published.last.file())
	}
	return files.newestManifest()
}

func (a *Archive) publish(ctx context.Context) error {
	p, head, version := &a.published, a.owner.head.Load(), a.catalog.currentVersion()
	if !a.writes() || !a.listing.settled || a.replica.legacyMaster.Load() || (head == nil && a.catalog.isEmpty() && a.owner.takeover == nil) {
		return nil
	}
	_ = a.Save() // for the tombstones. Without the file, currentEpoch fails
	e, err := a.currentEpoch(head)
	if e == "" {
		return err
	}
	id, bounds, now := a.identity.get(), a.log.Bounds(), a.deps.Clock.Now()
	// Replicas can share a directory, and need not replace each other's manifests.
	changed := p.last == nil || head == nil || (head != p.last && a.shared()) || e != p.last.name.epoch || bounds.Start != p.last.LogStart ||
		version != p.catalogVersion || !maps.Equal(id.Deleted, p.last.Deleted) || !slices.Equal(p.expired, p.last.Expired)
	if !changed && now.Sub(p.metadataAt) < a.metadataInterval() {
		return nil
	}
	metadata, err := a.deps.Metadata(ctx)
	if err != nil {
		return fmt.Errorf("failed to encode the metadata for the archive: %w", err)
	}
	if !changed && maps.EqualFunc(p.last.Metadata, metadata, hasContents) {
		p.metadataAt = now
		return nil
	}
	next := &manifest{name: metaName{epoch: e}, objects: a.catalog.names(0, maxOffset),
		Version: manifestVersion, Store: id.Store, Parent: p.parent, Promoted: a.owner.promoted, Broker: a.cfg.Addr, TimeMs: now.UnixMilli(),
		LogStart: bounds.Start, LogEnd: bounds.Durable, Expired: p.expired, Deleted: id.Deleted, Metadata: map[string]string{}}
	if err := a.replaceManifest(ctx, head, next, metadata); err != nil || p.last != next {
		return err
	}
	p.catalogVersion, p.metadataAt = version, now
	return nil
}

func (a *Archive) metadataInterval() time.Duration {
	return min(metadataInterval, cmp.Or(a.cfg.UploadInterval, metadataInterval))
}

func hasContents(file string, data []byte) bool {
	name, ok := parseMetaName(file)
	return ok && name.crc == checksum(data)
}

// currentEpoch returns the epoch of the next manifest, or "" if there is none yet. A master begins one when it is due.
func (a *Archive) currentEpoch(head *manifest) (epoch, error) {
	p, id := &a.published, a.identity.get()
	var found, own epoch
	if head != nil {
		found = head.name.epoch
	}
	if !a.deps.IsMaster() { // a slave uses only epochs that a master has written, because they may share the directory
		if master := a.replica.master.Load(); master != nil && master.Owned != "" {
			return max(found, master.Owned), nil
		}
		return "", nil
	}
	takeovers, number := max(found, id.newest()).counters()
	if a.owner.takeover != nil {
		takeovers = max(takeovers, a.owner.takeover.Takeovers)
	}
	isUsable := func(e epoch) bool {
		n, _ := e.counters()
		return e != "" && e >= found && n == takeovers
	}
	if n := len(p.epochs); n > 0 && isUsable(p.epochs[n-1]) {
		own = p.epochs[n-1]
	}
	if own != "" && a.deps.Clock.Since(p.epochAt) < epochInterval {
		return own, nil
	}
	if !isUsable(p.pending) {
		p.pending = epoch(fmt.Sprintf(epochFormat, takeovers, number+1, a.deps.Random()))
		store := cmp.Or(id.Store, fmt.Sprintf("%016x", a.deps.Random()))
		if head != nil {
			store = head.Store
		}
		a.identity.set(func(id *identity) {
			id.join(store, p.pending)
			if head != nil && a.owner.takeover == nil && len(p.epochs) == 0 { // a replica of 0.2.0 has just joined
				id.join(store, found)
			}
			id.Copy = false
			if a.owner.takeover != nil {
				id.MovedFrom = ""
			}
		})
	}
	switch err := a.identity.save(); {
	case vfs.Full(err) && own == "" && isUsable(found) && id.knows(found): // uploads must go on, because they free the disk
		return found, nil
	case vfs.Full(err):
		return own, nil
	case err != nil:
		return own, err
	}
	if a.deps.CheckCurrent() != nil {
		return own, nil //nolint:nilerr // normal after an election; the next round tries again
	}
	if len(p.epochs) == 0 {
		p.parent = found
	}
	own, p.pending = p.pending, ""
	p.epochs, p.epochAt = append(p.epochs[max(len(p.epochs)-maxEpochs, 0):], own), a.deps.Clock.Now()
	return own, nil
}

// replaceManifest stores next and its metadata, unless another Broker has replaced head.
func (a *Archive) replaceManifest(ctx context.Context, head, next *manifest, metadata map[string][]byte) error {
	infos, err := a.objects.List(ctx, metaPrefix)
	if err != nil {
		return fmt.Errorf("failed to list the manifests: %w", err)
	}
	p, files := &a.published, parseMetaFiles(infos)
	if newest := a.newestManifest(files); newest != head.file() {
		a.requestListing()
		if name, ok := parseMetaName(newest); ok && !a.identity.get().knows(name.epoch) {
			a.owner.owns.Store(false)
			return fmt.Errorf("another Broker has written %s", newest)
		}
		return nil
	}
	var earlier *manifest // whose files next can use
	if head != nil {
		p.sequence = max(p.sequence, head.name.sequence)
		if head == p.last && files.hasAll(head.files()) {
			earlier = head
		}
	}
	p.sequence++
	next.name.sequence = p.sequence
	a.owner.claimedAt = cmp.Or(a.owner.claimedAt, a.deps.Clock.Now()) // even a full bucket must lose its expired objects
	if err := a.putManifest(ctx, next, earlier, metadata); err != nil {
		return err
	}
	p.last, p.kept, p.at = next, head.files(), a.deps.Clock.Now()
	a.owner.head.Store(next)
	if head != nil && a.cfg.Explicit && a.deps.IsMaster() && (a.owner.takeover != nil || !a.identity.get().knows(head.name.epoch)) {
		a.deps.Log.Warn().Str("archive", a.cfg.Location).Str("from", head.Broker).Msg("this Broker has taken over the archive")
	}
	isSlave := !a.deps.IsMaster()
	a.identity.set(func(id *identity) {
		id.own(a.ownedKey(), next.name.epoch)
		id.Manifest, id.Slave = next.file(), id.Slave && isSlave
	})
	_ = a.identity.save() // each round tries again
	if a.owner.takeover != nil {
		a.owner.takeover = nil
		a.requestListing() // which removes the request
	}
	a.worked.Notify()
	a.removeOldManifests(ctx, files)
	return nil
}

func (files metaFiles) hasAll(names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return files[name] == 0 })
}

// putManifest completes m and stores it after its metadata. earlier may be nil.
func (a *Archive) putManifest(ctx context.Context, m, earlier *manifest, metadata map[string][]byte) error {
	put := func(kind string, data []byte) (metaName, error) {
		name := metaName{m.name.epoch, m.name.sequence, checksum(data), kind}
		if err := a.objects.Put(ctx, name.String(), bytes.NewReader(data), int64(len(data))); err != nil {
			return name, fmt.Errorf("failed to store %s: %w", name, err)
		}
		return name, nil
	}
	for _, kind := range slices.Sorted(maps.Keys(metadata)) {
		if earlier != nil && hasContents(earlier.Metadata[kind], metadata[kind]) {
			m.Metadata[kind] = earlier.Metadata[kind]
			continue
		}
		name, err := put(kind, metadata[kind])
		if err != nil {
			return err
		}
		m.Metadata[kind] = name.String()
	}
	data, err := m.encode(earlier)
	if err == nil {
		m.name, err = put(manifestKind, data)
	}
	return err
}

// removeOldManifests deletes the files that the last two manifests do not need. Those of other writers wait for mayDelete.
func (a *Archive) removeOldManifests(ctx context.Context, files metaFiles) {
	last := a.published.last
	if last == nil || last != a.owner.head.Load() {
		return
	}
	kept := append(last.files(), a.published.kept...)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		name, _ := parseMetaName(file)
		deletable := a.mayDelete() || slices.Contains(a.published.epochs, name.epoch)
		superseded := (name.epoch == last.name.epoch && name.sequence < last.name.sequence) || (name.epoch < last.name.epoch && deletable)
		if superseded && !slices.Contains(kept, file) && a.removeObject(ctx, file) != nil {
			return // the next listing tries again
		}
	}
}
