// SPDX-License-Identifier: Apache-2.0

// list.go: brings the catalog up to date with a listing, and decides which objects come from this replica group's commit log.
//
// Offsets are reused after an asynchronous slave is promoted, or a store is restored from a backup. Objects of the abandoned
// history get a marker, because a replica that starts later cannot compare them with the commit log. Objects of another store
// are never served, overwritten or deleted.

package archive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/run"
)

const (
	// listInterval is the time between listings of the objects that overlap with the commit log.
	listInterval = time.Minute
	// fullListInterval is the time between listings of all objects, which take one request for each 1,000.
	fullListInterval = time.Hour
	// listingLag is how long a listing may lack a new object, as in Tencent Cloud COS.
	listingLag = 5 * time.Minute
	// requestTimeout limits each read and deletion.
	requestTimeout = 15 * time.Second
	// parallelIndexReads speeds up the first listing of a new replica.
	parallelIndexReads = 16
	// maxClockSkew is by how much a record's store time may exceed that of a later record.
	maxClockSkew = 24 * time.Hour
)

const markerText = "The commit log has other messages at the offsets of this object, so the object is not served.\n"

type listing struct {
	at, fullAt time.Time
	from       int64 // the start of the commit log at the last listing
	// foreign is saved, because the commit log that proves these objects foreign expires.
	foreign map[objectName]bool
}

func (l *listing) addForeign(name objectName) {
	if l.foreign == nil {
		l.foreign = map[objectName]bool{}
	}
	l.foreign[name] = true
}

// origin is how an object relates to the local commit log.
type origin int

const (
	verified origin = iota // the commit log has its newest record
	older                  // it precedes the commit log
	ahead                  // this slave has yet to replicate its records
	diverged               // the commit log has other records there, or none
	foreign                // it was written from another store
)

// logRange is what objects are compared with.
type logRange struct {
	Bounds
	firstMs int64
}

func (a *Archive) logRange() logRange { return logRange{a.log.Bounds(), a.log.FirstStoreMs()} }

// listed is an object in a listing.
type listed struct {
	name   objectName
	size   int64
	marked bool
	origin origin
}

func (a *Archive) listIsDue() bool {
	_, failure := a.health.failure()
	return failure != nil || !a.Known() || a.deps.Clock.Since(a.listing.at) >= listInterval || !a.writes() && a.due.isBlocked()
}

func (a *Archive) list(ctx context.Context) error {
	now, from := a.deps.Clock.Now(), a.listing.from
	a.catalog.mu.RLock()
	if !a.catalog.listed || a.catalog.unreadable > 0 || now.Sub(a.listing.fullAt) >= fullListInterval {
		from = 0
	}
	a.catalog.mu.RUnlock()
	known := a.catalog.all(from)
	a.health.listingSince.Store(&now)
	infos, err := a.objects.List(ctx, fmt.Sprintf("%020d", from))
	a.health.listingSince.Store(nil)
	if err != nil {
		return fmt.Errorf("failed to list the objects: %w", err)
	}
	bounds := a.logRange()
	objects, strayMarkers := parseListing(infos)
	if err := a.checkKnown(known, objects, bounds); err != nil {
		return err
	}
	if err := a.findOrigins(objects, bounds); err != nil {
		return err
	}
	abandoned, err := a.updateMarkers(ctx, objects, strayMarkers)
	if err != nil {
		return err
	}
	unknownFrom, unreadable, err := a.adopt(ctx, objects)
	if err != nil {
		return err
	}
	a.catalog.update(func() {
		c := &a.catalog
		c.listed, c.unknownFrom, c.unreadable = true, unknownFrom, unreadable
		if from == 0 || abandoned > c.abandoned {
			c.abandoned = abandoned
		}
	})
	if a.listing.at, a.listing.from = now, min(bounds.Start, unknownFrom); from == 0 {
		a.listing.fullAt = now
	}
	return nil
}

// parseListing returns the objects, oldest first, and the markers whose objects are gone. It ignores other files.
func parseListing(infos []Info) (objects []*listed, strayMarkers []string) {
	slices.SortFunc(infos, func(a, b Info) int { return strings.Compare(a.Name, b.Name) })
	for _, info := range infos {
		text, isMarker := strings.CutSuffix(info.Name, markerSuffix)
		switch name, ok := parseName(text); {
		case !ok:
		case !isMarker:
			objects = append(objects, &listed{name: name, size: info.Size})
		case len(objects) > 0 && objects[len(objects)-1].name == name:
			objects[len(objects)-1].marked = true
		default:
			strayMarkers = append(strayMarkers, info.Name)
		}
	}
	return objects, strayMarkers
}

// checkKnown forgets the objects whose records were truncated from the commit log, and flags those that the listing lacks.
func (a *Archive) checkKnown(known []*object, objects []*listed, bounds logRange) error {
	sizes := make(map[objectName]int64, len(objects))
	for _, o := range objects {
		sizes[o.name] = o.size
	}
	var truncated []*object
	for _, o := range known {
		if o.name.lastPhy >= bounds.Start {
			if found, err := a.originOf(o.name, bounds); err != nil {
				return err
			} else if found != verified && found != older {
				truncated = append(truncated, o)
			}
		}
		if _, isListed := sizes[o.name]; !isListed && a.shared() && !o.uploadedAt.IsZero() && a.deps.Clock.Since(o.uploadedAt) < listingLag {
			continue
		}
		a.catalog.update(func() {
			if missing := sizes[o.name] != o.size; missing != o.missing {
				o.missing, a.expiry.at = missing, time.Time{} // the next round decides whether it was needed
				a.cursors.rewind(o.firstPhy)
			}
		})
	}
	for _, o := range truncated {
		a.cursors.rewind(o.firstPhy)
	}
	a.forget(truncated)
	return nil
}

func (a *Archive) originOf(name objectName, bounds logRange) (origin, error) {
	if name.lastPhy < bounds.Start {
		if o, _ := a.catalog.get(name); o == nil && (a.listing.foreign[name] || bounds.firstMs > 0 && name.lastMs > bounds.firstMs+maxClockSkew.Milliseconds()) {
			return foreign, nil
		}
		return older, nil
	}
	head, err := a.log.Head(name.lastPhy)
	switch {
	case err != nil:
		return 0, fmt.Errorf("failed to compare %s with the commit log: %w", name, err)
	case head != nil && checksum(head) == name.recordCRC:
		return verified, nil
	case head == nil && name.lastPhy < a.log.Bounds().Start:
		return a.originOf(name, a.logRange())
	case head == nil && !a.deps.IsMaster():
		return ahead, nil
	case bounds.firstMs < 0 || name.lastMs < bounds.firstMs || a.listing.foreign[name]:
		return foreign, nil
	}
	return diverged, nil
}

// findOrigins fails if the objects belong to another store.
func (a *Archive) findOrigins(objects []*listed, bounds logRange) (err error) {
	var suspects []*listed
	own := false
	for _, o := range objects {
		if o.origin, err = a.originOf(o.name, bounds); err != nil {
			return err
		}
		if o.origin == verified && a.listing.foreign[o.name] { // the operator has put the right store back
			clear(a.listing.foreign)
			return a.findOrigins(objects, bounds)
		}
		if _, wasVerified := a.catalog.get(o.name); wasVerified && o.origin == older {
			o.origin = verified
		}
		if o.marked && (o.origin == older || o.origin == foreign) {
			o.origin = diverged
		}
		if own = own || o.origin == verified; o.origin == foreign {
			suspects = append(suspects, o)
		}
	}
	if len(suspects) == 0 {
		return nil
	}
	if own || slices.ContainsFunc(a.catalog.all(0), func(o *object) bool { _, verified := a.catalog.get(o.name); return verified }) {
		for _, o := range suspects {
			o.origin = diverged
		}
		return nil
	}
	var entries []entry
	for _, o := range suspects {
		if !a.listing.foreign[o.name] {
			a.listing.addForeign(o.name)
			entries = append(entries, entry{kind: entryForeign, name: o.name})
		}
	}
	a.save(entries...)
	a.catalog.update(func() { a.catalog.listed = false })
	return fmt.Errorf("%s has %d objects of another store, such as %s, and is not used: start the Broker with that store, move the objects away, or change archiveUrl",
		a.cfg.Location, len(suspects), suspects[0].name)
}

// updateMarkers marks the diverged objects, and deletes them when their retention ends. It returns how many are left.
func (a *Archive) updateMarkers(ctx context.Context, objects []*listed, obsolete []string) (abandoned int, err error) {
	var unmarked []objectName
	var known []*object
	for _, o := range objects {
		if accepted, _ := a.catalog.get(o.name); accepted != nil && o.origin == diverged {
			known = append(known, accepted)
		}
		switch overdueMs := a.nowMs() - o.name.endMs(); {
		case o.origin == verified && o.marked: // a Broker with a stale store has marked it
			obsolete = append(obsolete, o.name.String()+markerSuffix)
		case o.origin != diverged:
		case !o.marked:
			unmarked, abandoned = append(unmarked, o.name), abandoned+1
		case overdueMs > 0 && (overdueMs < overdueAfter.Milliseconds() || a.deps.Clock.Since(a.started) > deletionDelay):
			obsolete = append(obsolete, o.name.String(), o.name.String()+markerSuffix)
		default:
			abandoned++
		}
	}
	a.forget(known)
	if len(unmarked)+len(obsolete) == 0 || !a.writes() {
		return abandoned, nil
	}
	if a.shared() { // to a former master, all objects of its successor look diverged
		if err := a.deps.CheckCurrent(); err != nil {
			return 0, err
		}
	}
	for _, name := range unmarked {
		if err := a.objects.Put(ctx, name.String()+markerSuffix, strings.NewReader(markerText), int64(len(markerText))); err != nil {
			return 0, fmt.Errorf("failed to mark %s as abandoned: %w", name, err)
		}
		a.deps.Log.Warn().Stringer("object", name).Msg("an archive object has messages that the commit log has lost, and is no longer served; rocketd store dump prints them")
	}
	for _, name := range obsolete {
		_ = a.removeObject(ctx, name) // the next full listing retries
	}
	return abandoned, nil
}

func (a *Archive) removeObject(ctx context.Context, name string) error {
	ctx, cancel := clockwork.WithTimeout(ctx, a.deps.Clock, requestTimeout)
	defer cancel()
	if err := a.objects.Remove(ctx, name); err != nil {
		return fmt.Errorf("failed to delete %s: %w", name, err)
	}
	return nil
}

// adopt adds the new objects to the catalog. It returns the lowest lastPhy of those that remain unknown, and how many of them
// are unreadable.
func (a *Archive) adopt(ctx context.Context, objects []*listed) (unknownFrom int64, unreadable int, err error) {
	unknownFrom = math.MaxInt64
	var added []*listed
	var entries []entry
	for _, o := range objects {
		switch known, wasVerified := a.catalog.get(o.name); {
		case o.origin == ahead && !o.marked:
			unknownFrom = min(unknownFrom, o.name.lastPhy)
		case o.origin != verified && o.origin != older:
		case known == nil:
			added = append(added, o)
		case o.origin == verified && !wasVerified:
			a.catalog.setVerified(o.name)
			entries = append(entries, entry{kind: entryVerified, name: o.name})
		}
	}
	a.save(entries...)
	for batch := range slices.Chunk(added, parallelIndexReads) {
		summaries, failures := a.readSummaries(ctx, batch)
		entries = nil
		for i, o := range batch {
			switch failure := failures[i]; {
			case failure == nil:
				entries = append(entries, a.accept(o.name, o.size, summaries[i], o.origin == verified)...)
			case !isObjectFault(failure):
				err = fmt.Errorf("failed to read the index of %s: %w", o.name, failure)
			case o.name.endMs() > a.nowMs():
				unknownFrom, unreadable = min(unknownFrom, o.name.lastPhy), unreadable+1
				a.deps.Log.Error().Err(failure).Stringer("object", o.name).Msg("failed to read the index of an archive object; reads that may need it fail until it is restored or deleted")
			}
		}
		if a.save(entries...); err != nil {
			return 0, 0, err
		}
	}
	return unknownFrom, unreadable, nil
}

func (a *Archive) readSummaries(ctx context.Context, objects []*listed) ([]*index, []error) {
	ctx, cancel := clockwork.WithTimeout(ctx, a.deps.Clock, requestTimeout)
	defer cancel()
	summaries, failures := make([]*index, len(objects)), make([]error, len(objects))
	g := run.NewGroup(context.WithoutCancel(ctx))
	for i, o := range objects {
		g.Go(0, "archive.index", func(context.Context) error {
			var x *index
			if x, failures[i] = readIndex(ctx, a.objects, o.name, o.size); x != nil {
				summaries[i] = x.summary()
			}
			return nil
		})
	}
	failures[0] = errors.Join(failures[0], g.Wait())
	return summaries, failures
}

// accept adds an object to the catalog, and returns the entries to save.
func (a *Archive) accept(name objectName, size int64, summary *index, isVerified bool) (entries []entry) {
	if a.catalog.add(name, size, summary) {
		entries = append(entries, addedEntry(name, size, summary))
	}
	if isVerified {
		a.catalog.setVerified(name)
		entries = append(entries, entry{kind: entryVerified, name: name})
	}
	return entries
}
