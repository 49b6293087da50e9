// SPDX-License-Identifier: Apache-2.0

// localstate.go: archive.local, which has what one replica must know after a restart: where its objects were, how many messages
// a full disk has cost, and the size of its catalog. It is not replicated, and a missing or damaged file counts as empty.

package archive

import (
	"fmt"
	"math"
	"path"
	"slices"
	"sync"
	"time"

	"rocketd/internal/base/vfs"
)

const (
	localFile   = "archive.local" // in the store's root directory
	localFormat = "version 1\nlocation %q\nlost %d\nlostAt %d\ncatalog %d\n"
	unknownSize = -1
	// incompleteSize is the size of a catalog that lacks entries. No file reaches it.
	incompleteSize = math.MaxInt64
	// lossTTL is how long lost messages are reported after the last one.
	lossTTL = 7 * 24 * time.Hour
)

type localValues struct {
	location       string
	lost, lostAtMs int64
	catalogBytes   int64
}

func (v localValues) recentlyLost(nowMs int64) int64 {
	if nowMs-v.lostAtMs >= lossTTL.Milliseconds() {
		return 0
	}
	return v.lost
}

type localState struct {
	saving sync.Mutex
	saved  localValues

	mu     sync.Mutex
	values localValues
}

func (s *localState) get() localValues {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values
}

func (s *localState) setLocation(location string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values.location = location
}

func (s *localState) addLoss(count, nowMs int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values.lost, s.values.lostAtMs = s.values.recentlyLost(nowMs)+count, nowMs
}

func (s *localState) setCatalogBytes(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values.catalogBytes = size
}

func (a *Archive) loadLocalState() {
	var v localValues
	text, _ := vfs.ReadFile(a.fs, path.Join(a.cfg.Root, localFile))
	if _, err := fmt.Sscanf(string(text), localFormat, &v.location, &v.lost, &v.lostAtMs, &v.catalogBytes); err == nil {
		a.local.values, a.local.saved = v, v
	}
}

// saveLocalState writes the file if it has changed. After a failure, as on a full disk, the next call tries again.
func (a *Archive) saveLocalState() {
	a.local.saving.Lock()
	defer a.local.saving.Unlock()
	v := a.local.get()
	if v == a.local.saved {
		return
	}
	if vfs.WriteFileAtomic(a.fs, path.Join(a.cfg.Root, localFile), fmt.Appendf(nil, localFormat, v.location, v.lost, v.lostAtMs, v.catalogBytes)) == nil {
		a.local.saved = v
	}
}

// fullLocation includes the server, and is the same wherever a store with the default directory is.
func (a *Archive) fullLocation() string {
	switch {
	case !a.cfg.Explicit:
		return DefaultDir + "/ in storePathRootDir"
	case a.cfg.Endpoint != "":
		return a.cfg.Location + " at " + a.cfg.Endpoint
	}
	return a.cfg.Location
}

// previousLocation returns where the objects were, unless the configured location has been accepted.
func (a *Archive) previousLocation() string {
	if last := a.local.get().location; last != a.fullLocation() {
		return last
	}
	return ""
}

// checkLocation accepts a changed location once it has the objects that the commit log cannot replace. Uploads before that would
// split the archive.
func (a *Archive) checkLocation() error {
	if !a.InUse() {
		return nil
	}
	if previous := a.previousLocation(); previous != "" {
		objects, logStart := a.catalog.all(0), a.log.Bounds().Start
		a.applyRetention(objects, a.nowMs())
		a.catalog.mu.RLock()
		lacking := slices.DeleteFunc(objects, func(o *object) bool { return !o.missing || !o.needed || o.name.lastPhy >= logStart })
		a.catalog.mu.RUnlock()
		if len(lacking) > 0 {
			a.listing.fullAt = time.Time{} // the next listing finds the objects that have been copied
			return fmt.Errorf("the archive's location has changed from %s to %s, which lacks %d objects: change it back, or copy the objects",
				previous, a.fullLocation(), len(lacking))
		}
	}
	a.local.setLocation(a.fullLocation())
	return nil
}
