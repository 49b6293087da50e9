// SPDX-License-Identifier: Apache-2.0

// compare.go: a slave with an archive of its own finds the master's objects whose messages it lacks. Replicas can split the same
// messages into different objects, so an unknown name needs a read of the index.

package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

var errComparisonPaused = errors.New("the comparison continues in the next round")

// comparison is what a slave knows of the objects of one run of its master.
type comparison struct {
	masterStarted int64
	at            time.Time // of the last comparison of all objects; zero before the first
	to            int64     // the master's objects before this commit log offset have been compared, and it can write no more

	// covered are the objects whose messages are in other objects of this slave. A name determines an object's bytes, so an entry
	// outlasts the master, and is valid until this slave loses an object of that commit log file.
	covered map[objectName]bool
	damaged nameSet // this slave's faulty objects, on which covered does not rely

	// unretained are the objects whose messages retention no longer needs. It is cleared when a setting changes, and hourly,
	// because consumer offsets change too.
	unretained map[objectName]bool
	clearedAt  time.Time
	policy     string // Deps.PolicyVersion at clearedAt
	finished   bool   // all objects have been compared since clearedAt
}

// comparesWith reports whether this slave can lack messages that master has archived. master may be nil.
func (a *Archive) comparesWith(master *peer) bool {
	if master == nil || !master.Shared {
		return master.servesObjects()
	}
	return master.Owner && !a.sharesBucketWith(master) && a.InUse() && a.identity.get().Complete && a.owner.owns.Load()
}

func (p *peer) objectsBetween(ctx context.Context, from, to int64) (names nameSet, sizes map[string]int64, err error) {
	if err := p.fetch(ctx, peerRequest{Kind: requestObjects, From: from, Offset: to}, &sizes); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errMasterAway, err)
	}
	names, ok := parseNames(slices.Collect(maps.Keys(sizes)))
	if !ok {
		return nil, nil, errors.New("the master's archive has the format of a later release")
	}
	return names, sizes, nil
}

// updateComparison drops the results that are outdated, or that a new master, a changed setting or a damaged object has made invalid.
func (a *Archive) updateComparison(master *peer) {
	c := &a.replica.compared
	if c.covered == nil {
		c.covered = map[objectName]bool{}
	}
	damaged := slices.DeleteFunc(a.catalog.faulty(), func(name objectName) bool { return a.catalog.expected[name] })
	a.dropCovered(damaged.without(c.damaged))
	if c.masterStarted != master.Started {
		*c = comparison{masterStarted: master.Started, covered: c.covered}
	}
	c.damaged = damaged

	age, policy := a.deps.Clock.Since(c.clearedAt), a.deps.PolicyVersion()
	outdated := age >= fullListInterval || (age >= listInterval && policy != c.policy)
	if c.unretained == nil || (c.finished && outdated) {
		c.unretained, c.clearedAt, c.policy, c.finished = map[objectName]bool{}, a.deps.Clock.Now(), policy, false
	}
}

// dropCovered drops the results that may rely on objects which this slave has lost.
func (a *Archive) dropCovered(lost []objectName) {
	covered := a.replica.compared.covered
	if len(lost) == 0 || len(covered) == 0 {
		return
	}
	files, fileBytes := map[int64]bool{}, a.log.Bounds().FileBytes
	for _, name := range lost {
		files[name.lastPhy/fileBytes] = true
	}
	maps.DeleteFunc(covered, func(name objectName, _ bool) bool { return files[name.lastPhy/fileBytes] })
}

// faultyBeforeComparison omits the objects whose damage a read has found since updateComparison, because covered may rely on them.
func (a *Archive) faultyBeforeComparison() nameSet {
	return slices.DeleteFunc(a.catalog.faulty(), func(name objectName) bool {
		return !a.catalog.expected[name] && !a.replica.compared.damaged.has(name)
	})
}

func (c *comparison) finish(at time.Time, to int64) { c.at, c.to, c.finished = at, to, true }

// compareNewObjects finds out whether the master has archived more of a commit log file than this slave did before it deleted the
// file. That happens if a setting or a consumer offset has changed in between. The next catch-up copies the objects.
func (a *Archive) compareNewObjects(ctx context.Context, master *peer, bounds Bounds) error {
	c := &a.replica.compared
	if c.to >= bounds.Start || !a.owner.owns.Load() {
		return nil
	}
	theirs, sizes, err := master.objectsBetween(ctx, c.to, bounds.Start)
	if err == nil {
		_, err = a.expectNeeded(ctx, master, a.lacking(theirs), sizes, bounds.FileBytes)
	}
	if err != nil {
		return a.interruptCopy(ctx, err)
	}
	c.to = min(bounds.Start, master.LogStart)
	return nil
}

func (a *Archive) lacking(theirs nameSet) nameSet {
	c := &a.replica.compared
	return slices.DeleteFunc(slices.Clone(theirs), func(name objectName) bool {
		return !a.catalog.expected[name] && (a.catalog.isHealthy(name) || c.covered[name] || c.unretained[name])
	})
}

// expectNeeded returns the objects that this slave may have to copy, and records them so that a promotion skips none of their
// messages. A complete slave usually has those messages in objects of its own, so it reads the indexes first.
func (a *Archive) expectNeeded(ctx context.Context, master *peer, lacking nameSet, sizes map[string]int64, fileBytes int64) (nameSet, error) {
	if !a.identity.get().Complete {
		a.expect(lacking)
		return lacking, nil
	}
	var needed nameSet
	defer func() {
		a.expect(needed)
		a.catalog.markUnknown(needed)
	}()
	began := a.deps.Clock.Now()
	for _, name := range lacking {
		if a.deps.Clock.Since(began) > maxCopyTime {
			a.wake.Notify()
			return nil, errComparisonPaused
		}
		if !a.catalog.expected[name] {
			isNeeded, err := a.needsCopy(ctx, master, name, sizes[name.String()], fileBytes)
			switch {
			case err == nil && !isNeeded:
				continue
			case isObjectFault(err) && a.listing.removed[name]: // the master may have just deleted it too
				continue
			case err != nil && !a.masterLacks(err):
				return nil, fmt.Errorf("failed to read the index of the master's %s: %w", name, err)
			}
		}
		needed = append(needed, name)
	}
	return needed, nil
}

// needsCopy reports whether this slave must copy one of the master's objects. Otherwise it adds the object to the catalog if the
// directory has it, or records that it is not needed.
func (a *Archive) needsCopy(ctx context.Context, master *peer, name objectName, size, fileBytes int64) (bool, error) {
	if known, _ := a.catalog.get(name); known != nil {
		return true, nil
	}
	if x, err := readIndex(ctx, a.objects, name, size); err == nil { // the directory was kept or copied
		a.save(a.accept(name, size, x.summary(), false)...)
		return false, nil
	}
	x, err := readIndex(ctx, master, name, size)
	if err != nil {
		return false, err
	}
	switch summary := x.summary(); {
	case a.catalog.covers(summary, fileBytes):
		a.markCovered(name)
		a.replica.compared.covered[name] = true
	case a.catalog.expected[name] || a.wouldKeep(name, summary):
		return true, nil
	default:
		a.replica.compared.unretained[name] = true
	}
	return false, nil
}
