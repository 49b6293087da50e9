// SPDX-License-Identifier: Apache-2.0

// catchup.go: a slave copies the objects that it lacks from its master's directory. It writes the objects of its own commit log
// itself, so it needs only the earlier ones.

package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"rocketd/internal/base/vfs"
)

// maxCopyTime is how long a round compares or copies objects before it goes on with its uploads.
const maxCopyTime = 30 * time.Second

// servesObjects reports whether a slave can copy objects from p, which may be nil.
func (p *peer) servesObjects() bool { return p != nil && !p.Shared && p.Owner }

// hasCopiedAll is false for a new slave, and for one that has failed to replace its damaged objects. The latter stays Complete,
// because it knows what it lacks.
func (a *Archive) hasCopiedAll(master *peer) bool {
	return a.identity.get().Complete && (!a.replica.copying.Load() || !master.servesObjects())
}

func (a *Archive) catchUpIsDue(master *peer) bool {
	c := &a.replica.compared
	return !a.hasCopiedAll(master) || !c.finished || (a.deps.Clock.Since(c.at) >= listInterval && !master.Shared && len(a.catalog.faulty()) > 0)
}

// masterLacks reports whether err concerns one of the master's objects, so that this slave goes on with the others. A new slave
// stops at a read error instead, which may be temporary, and stays out of sync.
func (a *Archive) masterLacks(err error) bool {
	return isObjectFault(err) || (errors.Is(err, errMasterCannotRead) && a.identity.get().Complete)
}

func (a *Archive) catchUp(ctx context.Context) error {
	master, bounds, began := a.replica.master.Load(), a.log.Bounds(), a.deps.Clock.Now()
	if !a.comparesWith(master) || bounds.End == 0 {
		return nil
	}
	a.updateComparison(master)
	if !a.catchUpIsDue(master) {
		return a.compareNewObjects(ctx, master, bounds)
	}
	if head := a.owner.head.Load(); head != nil && !a.owner.owns.Load() {
		if head.Store != master.Store {
			return fmt.Errorf("%s has the objects of another store, last written by %s; move them away", a.cfg.Location, head.Broker)
		}
		return nil
	}
	theirs, sizes, err := master.objectsBetween(ctx, 0, bounds.Start)
	if errors.Is(err, errMasterAway) {
		return nil
	} else if err != nil {
		return err
	}
	if !a.owner.owns.Load() {
		return a.adoptCommonObject(ctx, theirs)
	}
	lacking := a.lacking(theirs)
	needed, err := a.expectNeeded(ctx, master, lacking, sizes, bounds.FileBytes)
	if err != nil {
		return a.interruptCopy(ctx, err)
	}
	if master.Shared { // a bucket may exceed this slave's disk, so the objects stay missing until archiveUrl is corrected
		needed = nil
	}
	allCopied := true
	for _, name := range needed {
		err := a.copyObject(ctx, master, name, sizes[name.String()], bounds.FileBytes)
		switch {
		case ctx.Err() != nil:
			return nil //nolint:nilerr // the Broker is stopping
		case a.masterLacks(err):
			allCopied = false
		case err != nil:
			return a.interruptCopy(ctx, fmt.Errorf("failed to copy %s from the master: %w", name, err))
		case a.deps.Clock.Since(began) > maxCopyTime && a.catalog.isHealthy(name):
			a.replica.copying.Store(true)
			a.wake.Notify()
			return nil
		}
	}
	if allCopied { // the master's objects replace this slave's other ones
		a.giveUp(a.faultyBeforeComparison().before(min(bounds.Start, master.LogStart)).without(theirs))
	}
	a.replica.compared.finish(began, min(bounds.Start, master.LogStart))
	a.replica.copying.Store(false)
	if len(lacking) == 0 && a.identity.get().Complete {
		return nil
	}
	a.listing.fullAt = time.Time{}
	return errors.Join(a.setComplete(true), a.list(ctx))
}

// interruptCopy returns the error of a round, and makes this slave out of sync, unless the slave is not the cause.
func (a *Archive) interruptCopy(ctx context.Context, err error) error {
	if errors.Is(err, errMasterAway) || errors.Is(err, errComparisonPaused) || ctx.Err() != nil {
		return nil //nolint:nilerr // the next round continues
	}
	a.replica.copying.Store(true)
	return err
}

// adoptCommonObject proves that an archive without a manifest is this store's, by an object that the master has too.
func (a *Archive) adoptCommonObject(ctx context.Context, theirs nameSet) error {
	infos, err := a.objects.List(ctx, "")
	if err != nil {
		return fmt.Errorf("failed to list the objects: %w", err)
	}
	objects, _ := parseListing(infos)
	for _, o := range objects {
		if o.marked || !theirs.has(o.name) {
			continue
		}
		if x, err := readIndex(ctx, a.objects, o.name, o.size); err == nil {
			a.save(a.accept(o.name, o.size, x.summary(), false)...)
			return a.list(ctx)
		} else if !isObjectFault(err) {
			return fmt.Errorf("failed to read the index of %s: %w", o.name, err)
		}
	}
	if err := a.list(ctx); err != nil || a.owner.owns.Load() { // the last listing may precede the master's state
		return err
	}
	return fmt.Errorf("%s has objects that the master does not know; change archiveUrl, or move them away", a.cfg.Location)
}

func (a *Archive) setComplete(complete bool) error {
	a.identity.set(func(id *identity) { id.Complete = complete })
	return a.identity.save()
}

// copyObject adds one of the master's objects to the catalog, unless other objects have its messages.
func (a *Archive) copyObject(ctx context.Context, master *peer, name objectName, size, fileBytes int64) error {
	if needed, err := a.needsCopy(ctx, master, name, size, fileBytes); !needed {
		return err
	}
	if err := vfs.MkdirAllSync(a.fs, path.Dir(a.spool)); err != nil {
		return err
	}
	file, err := a.fs.Open(a.spool, vfs.Truncate)
	if err != nil {
		return err
	}
	defer func() { _, _ = file.Close(), a.fs.Remove(a.spool) }() // Put may have closed and renamed it
	buf := make([]byte, min(max(size, 0), maxReadBytes))
	for at := int64(0); at < size; at += maxReadBytes {
		part := buf[:min(size-at, maxReadBytes)]
		if err := master.ReadAt(ctx, name.String(), part, at); err != nil {
			return err
		}
		if _, err := file.WriteAt(part, at); err != nil {
			return err
		}
	}
	x, err := verifyChecksums(ctx, fileObject{file: file}, name, size)
	if err == nil {
		err = a.objects.Put(ctx, name.String(), spooled{file, a.spool}, size)
	}
	if err != nil {
		return err
	}
	a.save(a.accept(name, size, x.summary(), false)...)
	a.deps.Log.Info().Stringer("object", name).Int64("bytes", size).Msg("copied an archive object from the master")
	return nil
}

func verifyChecksums(ctx context.Context, objects Objects, name objectName, size int64) (*index, error) {
	x, err := readIndex(ctx, objects, name, size)
	if err != nil {
		return nil, err
	}
	var stored []byte
	for _, b := range x.blocks {
		stored = slices.Grow(stored[:0], int(b.size))[:b.size]
		if err := objects.ReadAt(ctx, name.String(), stored, b.at); err != nil {
			return nil, err
		}
		if checksum(stored) != b.crc {
			return nil, fmt.Errorf("%w: the block at byte %d has a wrong checksum", errDamaged, b.at)
		}
	}
	_, err = readFilters(ctx, objects, name, x)
	return x, err
}

// fileObject reads every object from one file. Of Objects it implements only ReadAt.
type fileObject struct {
	Objects
	file io.ReaderAt
}

func (f fileObject) ReadAt(_ context.Context, _ string, p []byte, offset int64) error {
	_, err := io.ReadFull(io.NewSectionReader(f.file, offset, int64(len(p))), p)
	return err
}
