// SPDX-License-Identifier: Apache-2.0

// list.go: brings the catalog up to date with a listing and the newest manifest.
//
// Offsets are reused after an asynchronous slave is promoted, or a restored backup takes over. Objects of the abandoned history
// get a marker. Objects that neither the manifest nor the commit log accounts for are never served, marked or deleted.

package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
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
	// coldRetryInterval is the time between two reads of the index of an object in cold storage.
	coldRetryInterval = 10 * time.Minute
)

const markerText = "The commit log has other messages at the offsets of this object, so the object is not served.\n"

type listing struct {
	requested atomic.Bool // any goroutine sets it

	at, fullAt time.Time
	from       int64 // the start of the commit log at the last listing
	settled    bool  // this replica had its master's objects then
	warned     bool  // of a first archive
	// outdated is this replica group's last manifest, while its master writes none.
	outdated string
	// foreign are objects in the store's own directory that its commit log has contradicted. They are saved, because that expires.
	foreign map[objectName]bool
	removed map[objectName]bool         // an older manifest may still list them
	failed  map[objectName]indexFailure // of the expected objects
}

type indexFailure struct {
	at  time.Time
	err error
}

// origin is how an object relates to the local commit log.
type origin int

const (
	verified origin = iota // the commit log has its newest record
	older                  // it precedes the commit log
	ahead                  // this slave has yet to replicate its records
	diverged               // the commit log has other records there, or none
	foreign                // it is not part of this store's history
)

// listed is an object in a listing.
type listed struct {
	name   objectName
	size   int64
	marked bool
	origin origin
}

func (o *listed) isOwn() bool { return o.origin == verified || o.origin == older }

func findListed(objects []*listed, name objectName) *listed {
	if i, ok := slices.BinarySearchFunc(objects, name, func(o *listed, name objectName) int { return compareNames(o.name, name) }); ok {
		return objects[i]
	}
	return nil
}

func (a *Archive) requestListing() {
	a.listing.requested.Store(true)
	a.wake.Notify()
}

func (a *Archive) listIsDue() bool {
	_, failure := a.health.failure()
	return failure != nil || !a.Known() || a.listing.requested.Load() || a.deps.Clock.Since(a.listing.at) >= listInterval ||
		(!a.writes() && a.due.isBlocked())
}

// errNeedsAllObjects means that a listing of the newest objects was not enough.
var errNeedsAllObjects = errors.New("a full listing is needed")

func (a *Archive) list(ctx context.Context) error {
	l, c := &a.listing, &a.catalog // only this goroutine changes c
	l.requested.Store(false)
	var offered []objectName
	for range len(a.replica.offers) {
		if name := <-a.replica.offers; !l.removed[name] {
			offered = append(offered, name)
		}
	}
	if c.listed && l.settled && a.owner.owns.Load() && len(offered) == 0 && a.deps.Clock.Since(l.fullAt) < fullListInterval {
		if err := a.listFrom(ctx, l.from, nil); !errors.Is(err, errNeedsAllObjects) {
			return err
		}
	}
	return a.listFrom(ctx, 0, newNameSet(offered))
}

func (a *Archive) listFrom(ctx context.Context, from int64, offered nameSet) error {
	now, before, settled := a.deps.Clock.Now(), a.log.Bounds(), a.identity.get().Complete
	a.health.listingSince.Store(&now)
	defer a.health.listingSince.Store(nil)
	infos, err := a.objects.List(ctx, fmt.Sprintf("%020d", from))
	if err != nil {
		return fmt.Errorf("failed to list the objects: %w", err)
	}
	objects, strayMarkers := parseListing(infos)
	files := parseMetaFiles(infos)
	head, err := a.readHead(ctx, files)
	if err != nil {
		return err
	}
	a.health.listingSince.Store(nil)
	if err := a.checkFirstListing(ctx, head, files, objects); err != nil {
		return err
	}
	bounds := a.log.Bounds()
	if err := a.compareWithLog(from, objects, bounds); err != nil {
		return err
	}
	if head, err = a.ignoreOutdated(head, objects, bounds); err != nil {
		return err
	}
	c, err := a.findClaim(head, objects, offered, bounds)
	if err != nil {
		return err
	}
	if err := a.checkClaimRebuildsCatalog(ctx, &c, head, objects, bounds.Start); err != nil {
		return err
	}
	settled = settled && a.identity.get().Complete
	unseen := a.unseen(c.history.before(min(c.trustedEnd, bounds.Start)))
	if from > 0 && (!c.current || a.owner.takeover != nil || len(unseen.before(from)) > 0) {
		return errNeedsAllObjects
	}
	a.owner.head.Store(head)
	a.setOwner(head, &c, now)
	a.exchangeClaims(ctx, head, infos)
	a.listing.settled = false // no manifest is written unless this listing succeeds
	foreigners := a.classify(objects, &c, offered, settled)
	a.expect(slices.DeleteFunc(unseen, func(name objectName) bool { return findListed(objects, name) != nil }))
	abandoned, err := a.updateMarkers(ctx, objects, strayMarkers)
	if err != nil {
		return err
	}
	aheadFrom, err := a.adopt(ctx, objects)
	if err != nil {
		return err
	}
	a.dropAbsent(from, objects, &c, bounds)
	unreadable := a.unreadable()
	if before.End == 0 && !a.deps.IsMaster() { // this slave's commit log may begin after objects that were uploaded since
		aheadFrom = 0
	}
	a.catalog.update(func() {
		k := &a.catalog
		k.listed, k.unknownFrom, k.unreadable, k.unreadableObject = c.complete, aheadFrom, len(unreadable), ""
		if len(unreadable) > 0 {
			k.unknownFrom, k.unreadableObject = min(aheadFrom, unreadable[0].lastPhy), unreadable[0].String()
		}
		if from == 0 {
			k.abandoned, k.foreign = 0, 0
		}
		k.abandoned, k.foreign = max(k.abandoned, abandoned), max(k.foreign, foreigners)
	})
	a.noteCatalogSize()
	a.listing.at, a.listing.from, a.listing.settled = now, min(bounds.Start, a.catalog.unknownFrom), settled
	if from == 0 {
		a.listing.fullAt = now
	}
	a.removeOldManifests(ctx, files)
	a.offer(ctx)
	if a.leadsWithoutObjects() && !c.lacksObjects {
		return a.finishPromotion()
	}
	return nil
}

// readHead returns the newest manifest, or nil if there is none or it is known to be outdated.
func (a *Archive) readHead(ctx context.Context, files metaFiles) (*manifest, error) {
	p, file := &a.published, a.newestManifest(files)
	if file == "" || (a.replica.legacyMaster.Load() && (!a.cfg.Explicit || file == a.listing.outdated)) {
		return nil, nil
	}
	if file == p.last.file() && !files.hasAll(p.last.files()) && a.deps.Clock.Since(p.at) >= listingLag {
		p.last = nil // so that the missing files are written again
	}
	ctx, cancel := clockwork.WithTimeout(ctx, a.deps.Clock, requestTimeout)
	defer cancel()
	head, err := files.readManifest(ctx, a.objects, file, a.owner.head.Load())
	if isObjectFault(err) {
		return nil, fmt.Errorf("%w; if this lasts, delete %s, so that the previous manifest applies", err, file)
	}
	return head, err
}

// ignoreOutdated returns nil for this replica group's manifest if the master no longer maintains it. Another store's manifest
// still applies, as when an operator sets archiveUrl on the slaves first.
func (a *Archive) ignoreOutdated(head *manifest, objects []*listed, bounds Bounds) (*manifest, error) {
	if head == nil || !a.replica.legacyMaster.Load() {
		return head, nil
	}
	if head.Store != a.identity.get().Store {
		if proven, err := a.newestOwn(historyOf(nil, objects), bounds); err != nil || proven < 0 {
			return head, err
		}
	}
	a.listing.outdated = head.file()
	return nil, nil
}

// unseen returns the names that the catalog has never had.
func (a *Archive) unseen(names nameSet) (unseen nameSet) {
	for _, name := range names {
		if a.catalog.objects[name] == nil && !a.catalog.expected[name] && !a.listing.removed[name] {
			unseen = append(unseen, name)
		}
	}
	return unseen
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

// compareWithLog sets the origins of the listed objects, and checks the known ones.
func (a *Archive) compareWithLog(from int64, objects []*listed, bounds Bounds) (err error) {
	for _, o := range objects {
		if o.origin, err = a.originOf(o.name, bounds); err != nil {
			return err
		}
	}
	return a.checkKnown(a.catalog.all(from), objects, bounds)
}

// checkKnown forgets the objects whose records were truncated from the commit log, and flags those that the listing lacks.
func (a *Archive) checkKnown(known []*object, objects []*listed, bounds Bounds) error {
	var truncated []*object
	for _, o := range known {
		if o.name.lastPhy >= bounds.Start {
			if found, err := a.originOf(o.name, bounds); err != nil {
				return err
			} else if found != verified && found != older {
				truncated = append(truncated, o)
			}
		}
		found := findListed(objects, o.name)
		if found == nil && a.shared() && !o.uploadedAt.IsZero() && a.deps.Clock.Since(o.uploadedAt) < listingLag {
			continue
		}
		a.catalog.update(func() {
			if missing := found == nil || found.size != o.size; missing != o.missing {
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

// endsWith reports whether a result of Log.Head is the object's newest record.
func (n objectName) endsWith(head []byte) bool { return head != nil && checksum(head) == n.recordCRC }

func (a *Archive) originOf(name objectName, bounds Bounds) (origin, error) {
	if name.lastPhy < bounds.Start {
		return older, nil
	}
	head, err := a.log.Head(name.lastPhy)
	switch {
	case err != nil:
		return 0, fmt.Errorf("failed to compare %s with the commit log: %w", name, err)
	case name.endsWith(head):
		return verified, nil
	case head == nil && name.lastPhy < a.log.Bounds().Start:
		return older, nil
	case head == nil && !a.deps.IsMaster():
		return ahead, nil
	}
	return diverged, nil
}

// classify decides on the objects that the commit log cannot verify. Afterwards the older ones are this store's, and the
// diverged ones are abandoned. It returns how many are foreign.
func (a *Archive) classify(objects []*listed, c *claim, offered nameSet, settled bool) (foreigners int) {
	for _, o := range objects {
		known, wasVerified := a.catalog.get(o.name)
		inHistory := c.history.has(o.name)
		switch {
		case o.origin == verified || o.origin == ahead:
		case o.origin == older && ((inHistory && o.name.lastPhy < c.trustedEnd) || a.catalog.expected[o.name] || offered.has(o.name)):
		case o.origin == older && known != nil && (wasVerified || !o.marked || !c.current):
		case c.owner && settled && (inHistory || o.marked || a.listing.removed[o.name]):
			o.origin = diverged
		default:
			o.origin = foreign
			foreigners++
		}
	}
	return foreigners
}

// updateMarkers marks the diverged objects, and deletes them when their retention ends. It returns how many are left.
func (a *Archive) updateMarkers(ctx context.Context, objects []*listed, obsolete []string) (abandoned int, err error) {
	var unmarked, known nameSet
	for _, o := range objects {
		if o.origin == diverged {
			known = append(known, o.name)
		}
		switch overdueMs := a.nowMs() - o.name.endMs(); {
		case o.isOwn() && o.marked: // a Broker with a stale store has marked it
			obsolete = append(obsolete, o.name.String()+markerSuffix)
		case o.origin != diverged:
		case !o.marked:
			unmarked, abandoned = append(unmarked, o.name), abandoned+1
		case overdueMs > 0 && a.mayDelete() && (overdueMs < overdueAfter.Milliseconds() || a.deps.Clock.Since(a.started) > deletionDelay):
			obsolete = append(obsolete, o.name.String(), o.name.String()+markerSuffix)
		default:
			abandoned++
		}
	}
	a.giveUp(known)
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
		a.deps.Log.Warn().Stringer("object", name).
			Msg("an archive object has messages that the commit log has lost, and is no longer served; rocketd archive export --abandoned saves them")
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

// adopt adds this store's new objects to the catalog. It returns the lowest lastPhy of those that are ahead of the commit log.
func (a *Archive) adopt(ctx context.Context, objects []*listed) (aheadFrom int64, err error) {
	aheadFrom = maxOffset
	var added []*listed
	var entries []entry
	for _, o := range objects {
		failure := a.listing.failed[o.name]
		switch known, wasVerified := a.catalog.get(o.name); {
		case o.origin == ahead && !o.marked:
			aheadFrom = min(aheadFrom, o.name.lastPhy)
		case !o.isOwn():
		case errors.Is(failure.err, ErrCold) && a.deps.Clock.Since(failure.at) < coldRetryInterval:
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
			case isObjectFault(failure):
				a.expect([]objectName{o.name})
				a.noteIndexFailure(o.name, failure)
			default:
				err = fmt.Errorf("failed to read the index of %s: %w", o.name, failure)
			}
		}
		if a.save(entries...); err != nil {
			return 0, err
		}
	}
	return aheadFrom, nil
}

func (a *Archive) noteIndexFailure(name objectName, err error) {
	if _, logged := a.listing.failed[name]; !logged {
		a.deps.Log.Error().Err(err).Stringer("object", name).
			Msg("failed to read the index of an archive object; reads that may need it fail until it is restored or dropped")
	}
	a.listing.failed[name] = indexFailure{a.deps.Clock.Now(), err}
}

// dropAbsent forgets the objects that the listing lacks, if they are no longer needed or the owner has given them up.
func (a *Archive) dropAbsent(from int64, objects []*listed, c *claim, bounds Bounds) {
	head, hasExpired := a.owner.head.Load(), a.expiryOfUnknown()
	var dropped nameSet
	for _, name := range a.catalog.faulty() {
		switch expected := a.catalog.expected[name]; {
		case name.lastPhy < from || findListed(objects, name) != nil:
		case head.hasExpired(name):
			dropped = append(dropped, name)
		case a.owner.takeover != nil && a.owner.takeover.DropMissing:
			a.deps.Log.Warn().Stringer("object", name).Msg("dropping a missing archive object as requested; consumers skip its messages")
			dropped = append(dropped, name)
		case head != nil && c.current && !a.writes() && name.lastPhy < head.LogStart && !head.objects.has(name):
			dropped = append(dropped, name)
		case head != nil && !a.deps.IsMaster() && a.previousLocation() != "" && name.lastPhy >= bounds.Start && !head.objects.has(name):
			dropped = append(dropped, name) // this slave has left it in its former location, and the commit log still has its messages
		case expected && (name.lastPhy >= bounds.Start || hasExpired(name)):
			dropped = append(dropped, name)
		case expected && a.identity.get().Complete:
			a.noteIndexFailure(name, fs.ErrNotExist)
		}
	}
	a.giveUp(dropped)
	maps.DeleteFunc(a.listing.failed, func(name objectName, _ indexFailure) bool { return !a.catalog.expected[name] })
}

// unreadable returns the expected objects that may have unexpired messages.
func (a *Archive) unreadable() nameSet {
	return newNameSet(slices.DeleteFunc(slices.Collect(maps.Keys(a.catalog.expected)), a.expiryOfUnknown()))
}

// expiryOfUnknown returns a function that reports whether an object has expired, whichever topics it has.
func (a *Archive) expiryOfUnknown() func(objectName) bool {
	longestHours := sync.OnceValue(func() (hours int64) {
		for _, topic := range a.log.Topics() {
			if p := a.deps.Policy(topic); !p.Compacted { // those have objects of their own
				hours = max(hours, p.ReserveHours, p.UnconsumedHours)
			}
		}
		return hours
	})
	return func(name objectName) bool {
		return name.endMs() <= a.nowMs() && name.lastMs+hoursMs(longestHours()) <= a.nowMs()
	}
}

func (a *Archive) readSummaries(ctx context.Context, objects []*listed) ([]*index, []error) {
	ctx, cancel := clockwork.WithTimeout(ctx, a.deps.Clock, requestTimeout)
	defer cancel()
	return inParallel(objects, func(o *listed) (*index, error) {
		x, err := readIndex(ctx, a.objects, o.name, o.size)
		if err != nil {
			return nil, err
		}
		return x.summary(), nil
	})
}

// inParallel reads all items at once. There must be at least one.
func inParallel[T, R any](items []T, read func(T) (R, error)) ([]R, []error) {
	results, failures := make([]R, len(items)), make([]error, len(items))
	g := run.NewGroup(context.Background())
	for i, item := range items {
		g.Go(0, "archive.read", func(context.Context) error {
			results[i], failures[i] = read(item)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		failures = slices.Repeat([]error{err}, len(items))
	}
	return results, failures
}

// accept adds an object to the catalog, and returns the entries to save.
func (a *Archive) accept(name objectName, size int64, summary *index, isVerified bool) (entries []entry) {
	delete(a.listing.removed, name)
	if a.catalog.add(name, size, summary) {
		entries = append(entries, addedEntry(name, size, summary))
	}
	if isVerified {
		a.catalog.setVerified(name)
		entries = append(entries, entry{kind: entryVerified, name: name})
	}
	return entries
}
