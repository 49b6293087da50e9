// SPDX-License-Identifier: Apache-2.0

// lostcatalog.go: decides whether the catalog is lost, and whether an archive can replace it. With the wrong archive, or with a
// part of the right one, consumers would skip messages.

package archive

import (
	"context"
	"errors"
	"fmt"
	"path"

	"rocketd/internal/base/vfs"
)

// MayHaveObjects reports whether the files of the store in root show that it has used an archive.
func MayHaveObjects(fsys vfs.FS, root string) bool {
	return offlineWithState(fsys, root).mayHaveObjects()
}

func (a *Archive) mayHaveObjects() bool {
	for _, name := range []string{catalogFile, DefaultDir} {
		if exists, err := vfs.Exists(a.fs, path.Join(a.cfg.Root, name)); exists || err != nil {
			return true
		}
	}
	return a.hadObjects() || a.AwaitsObjects()
}

// hadObjects does not depend on the catalog.
func (a *Archive) hadObjects() bool {
	id := a.identity.get()
	return id.hasManifestAfter("") || (id.Copy && id.Store != "") || a.local.get().catalogBytes > 0
}

// catalogIsIntact reports whether the valid entries reach the size in archive.local, or else the end of the file. Only the
// goroutine that has loaded the catalog calls it.
func (a *Archive) catalogIsIntact() bool {
	if size := a.local.get().catalogBytes; size != unknownSize {
		return a.file.size >= size
	}
	info, err := a.fs.Stat(a.file.name)
	return err == nil && info.Size > 0 && info.Size == a.file.size
}

// catalogIsLost reports whether the catalog may lack objects that this store has had.
func (a *Archive) catalogIsLost() bool {
	return !a.catalog.isListed() && a.hadObjects() && !a.catalogIsIntact()
}

// noteDamagedCatalog remembers invalid entries that archive.local does not account for, because the next append removes them.
// A full disk prevents updates of that file, but each failed append extends the catalog with zeros.
func (a *Archive) noteDamagedCatalog() {
	info, err := a.fs.Stat(a.file.name)
	if err != nil || info.Size <= a.file.size {
		return
	}
	if a.local.get().catalogBytes == unknownSize || a.file.endsWithZero() {
		a.local.setCatalogBytes(incompleteSize)
	}
}

// beginRebuild makes the catalog count as damaged until a listing has completed it.
func (a *Archive) beginRebuild() {
	a.local.setCatalogBytes(incompleteSize)
	a.saveLocalState()
}

// noteCatalogSize records the size of the catalog's file, unless that may lack entries.
func (a *Archive) noteCatalogSize() {
	previous := a.local.get().catalogBytes
	if !a.InUse() || (previous != 0 && !a.catalog.isListed()) {
		return
	}
	if previous == incompleteSize && !a.file.lacksEntries() {
		a.logSaveError(a.file.append(nil)) // which removes the invalid entries
	}
	size := a.file.flush()
	a.local.setCatalogBytes(size)
	if previous == 0 || size < previous { // a start would take a missing file for intact, or this one for damaged
		a.saveLocalState()
	}
}

// checkFirstListing fails if a listing of the wrong archive would replace a lost catalog.
func (a *Archive) checkFirstListing(ctx context.Context, head *manifest, files metaFiles, objects []*listed) error {
	a.warnOfFirstArchive()
	if !a.catalogIsLost() {
		return nil
	}
	request, err := a.readTakeover(head)
	if err != nil {
		return err
	}
	source := rebuildSource{head: head, newest: files.newestManifest(), history: historyOf(head, objects), request: request}
	if err := a.checkCanRebuildFrom(source, a.log.Bounds().Start, a.log.Head); err != nil {
		return a.rebuildFromMaster(ctx, err)
	}
	return nil
}

// warnOfFirstArchive logs the one case that no file can decide: a store that has lost all archive.* files and has a wrong
// archiveUrl is like one that is given its first archive.
func (a *Archive) warnOfFirstArchive() {
	if a.listing.warned || a.catalog.isListed() || a.catalogIsIntact() || a.log.Bounds().Start == 0 {
		return
	}
	id := a.identity.get()
	hasRecord := id.hasManifestAfter("") || a.local.get().location != ""
	if !hasRecord && (a.cfg.Explicit || a.mayHaveObjects()) {
		a.listing.warned = true
		a.deps.Log.Warn().Str("archive", a.cfg.Location).
			Msg("the store has no record of an archive; if it has used another one, correct archiveUrl, or consumers skip archived messages")
	}
}

// checkClaimRebuildsCatalog fails if a claim would leave out objects that a lost catalog may have had.
func (a *Archive) checkClaimRebuildsCatalog(ctx context.Context, c *claim, head *manifest, objects []*listed, logStart int64) error {
	if a.catalog.isListed() || a.catalogIsIntact() {
		return nil
	}
	lacking, unlisted := a.unseen(c.history.before(logStart)), a.unlistedObjects(head, objects, logStart)
	trusted := lacking.before(c.trustedEnd)
	var forced nameSet
	if a.owner.takeover.isForced() {
		forced = unlisted
	}
	if a.hadObjects() && len(trusted)+len(forced) < len(lacking)+len(unlisted) {
		return a.rebuildFromMaster(ctx, errUnproven)
	}
	if len(trusted)+len(forced) > 0 {
		a.beginRebuild()
		a.expect(forced)
	}
	return nil
}

// unlistedObjects returns the unknown objects from the commit log files that were deleted after a manifest was written. Only the
// catalog shows whether they are this store's.
func (a *Archive) unlistedObjects(head *manifest, objects []*listed, logStart int64) nameSet {
	if head == nil {
		return nil
	}
	older := historyOf(nil, objects).before(logStart)
	return a.unseen(older[len(older.before(head.LogStart)):].without(head.objects))
}

// rebuildFromMaster lets a slave take the names of the objects from its master. It is not in sync until it has them. cause is
// why the archive cannot replace the catalog.
func (a *Archive) rebuildFromMaster(ctx context.Context, cause error) error {
	err := fmt.Errorf("%s is missing or damaged, and cannot be rebuilt from %s: %w", a.file.name, a.cfg.Location, cause)
	if a.deps.IsMaster() {
		return err
	}
	master := a.replica.master.Load()
	if saveErr := a.setComplete(false); saveErr != nil || !master.servesObjects() {
		return errors.Join(err, saveErr)
	}
	theirs, _, fetchErr := master.objectsBetween(ctx, 0, a.log.Bounds().Start)
	if fetchErr != nil {
		return errors.Join(err, fetchErr)
	}
	a.beginRebuild()
	a.expect(a.unseen(theirs))
	return nil
}

const locationAdvice = "check archiveUrl, its disk, and that -c names the Broker's configuration"

var errUnproven = errors.New("nothing shows that all of the archive's objects are this store's; " + locationAdvice +
	"; if they are right, restore a copy again, start a slave with nothing but its objects, " +
	"or run rocketd archive takeover --force on the master that has written them")

// rebuildSource is an archive that may replace a lost catalog.
type rebuildSource struct {
	head    *manifest // nil if there is none; a slave of Apache RocketMQ or 0.2.0 may not read it
	newest  string    // the file of the newest manifest
	history nameSet
	request *takeover // nil if there is none
}

// checkCanRebuildFrom requires proof that an archive has this store's objects, unless an operator has given them up. logHead is
// Log.Head.
func (a *Archive) checkCanRebuildFrom(s rebuildSource, logStart int64, logHead func(int64) ([]byte, error)) error {
	id, older := a.identity.get(), s.history.before(logStart)
	switch {
	case s.head != nil && id.Store != "" && s.head.Store != id.Store:
		return errors.New("the archive is another store's; " + locationAdvice)
	case s.request != nil && s.request.DropMissing:
		return nil
	case !a.hadObjects() && len(older) == 0: // the store's first archive
		return nil
	case id.hasManifestAfter(s.newest) || (s.newest == "" && len(s.history) == 0):
		remedy := "run rocketd archive takeover --force --drop-missing on the master"
		if a.replica.legacyMaster.Load() {
			remedy = fmt.Sprintf("stop this slave, and delete %s, %s and %s", catalogFile, identityName, localFile)
		}
		return fmt.Errorf("the archive is empty or lacks this store's newest manifest; %s; if the missing files are lost, %s", locationAdvice, remedy)
	case a.hadObjects() && a.previousLocation() != "":
		return fmt.Errorf("the store's archive was last in %s; %s; if all objects were moved, stop the Broker and delete %s and %s",
			a.previousLocation(), locationAdvice, catalogFile, localFile)
	case id.hasManifestAfter("") || !a.cfg.Explicit || s.request.isForced() || logStart == 0:
		return nil
	}
	if s.newest == "" && a.file.endsWithZero() { // 0.2.0 has stopped with a full disk
		if known := a.catalog.names(0, logStart); len(known) > 0 && len(older) > 0 && known[len(known)-1] == older[len(older)-1] {
			return nil
		}
	}
	for _, name := range s.history[len(older):] {
		if head, err := logHead(name.lastPhy); err != nil || name.endsWith(head) {
			return err
		}
	}
	return errUnproven
}
