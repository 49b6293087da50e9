// SPDX-License-Identifier: Apache-2.0

// identity.go: archive.identity, with which a store proves that it owns its archive, and archive.takeover, with which an
// operator makes it the owner.

package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
)

const (
	identityVersion = 1
	// maxEpochs is how many of the newest epochs a store remembers.
	maxEpochs = 16
)

// identity is immutable once it is current.
type identity struct {
	Version int              `json:"version"`
	Store   string           `json:"store,omitempty"`  // the same on all replicas; empty until the first manifest
	Epochs  []epoch          `json:"epochs,omitempty"` // of this replica group's masters, oldest first
	Owned   map[string]epoch `json:"owned,omitempty"`  // the epoch of this group's newest manifest in each location
	// Manifest is the file of the last manifest that this replica has written or accepted. A copy keeps it.
	Manifest string `json:"manifest,omitempty"`

	// A store is a copy if both of these differ. One alone can change with the file system or the container.
	Home  string `json:"home,omitempty"`  // the Broker's address and store directory
	Inode string `json:"inode,omitempty"` // of the file lock
	Copy  bool   `json:"copy,omitempty"`
	// MovedFrom is the former Home if only that has changed. The store may be a volume snapshot, so it only adds objects.
	MovedFrom string `json:"movedFrom,omitempty"`
	// Slave says that the store has followed a master from this Home, and has written no manifest as master since.
	Slave bool `json:"slave,omitempty"`
	// MasterArchives says that a master of this store has announced an archive.
	MasterArchives bool `json:"masterArchives,omitempty"`
	// LacksBefore is where the commit log began when this replica became master without its master's objects.
	LacksBefore int64 `json:"lacksBefore,omitempty"`
	// MasterTimes are those of this slave's last master (times.go).
	MasterTimes Times `json:"masterTimes"`
	// AllTopics says that this replica or a master has had Times, so an unknown object can have messages of any topic.
	AllTopics bool `json:"allTopics,omitempty"`

	Complete bool             `json:"complete,omitempty"`      // this replica has its master's objects
	Deleted  map[string]int64 `json:"deletedTopics,omitempty"` // tombstones.go

	DeletedQueues map[string]int64 `json:"deletedQueues,omitempty"` // lostqueues.go
}

func (id *identity) allEpochs() []epoch {
	all := slices.AppendSeq(slices.Clone(id.Epochs), maps.Values(id.Owned))
	slices.Sort(all)
	return slices.Compact(all)
}

func (id *identity) knows(e epoch) bool { return slices.Contains(id.allEpochs(), e) }

func (id *identity) newest() epoch { return slices.Max(append(id.allEpochs(), "")) }

func (id *identity) newestOwned() epoch {
	return slices.Max(slices.AppendSeq([]epoch{""}, maps.Values(id.Owned)))
}

// hasManifestAfter reports whether this store has had a newer manifest than file. Any is newer than "".
func (id *identity) hasManifestAfter(file string) bool {
	name, _ := parseMetaName(file)
	return id.Manifest > file || id.newestOwned() > name.epoch
}

// join adds epochs of a store, and forgets those of any other.
func (id *identity) join(store string, epochs ...epoch) {
	if id.Store != store {
		id.Store, id.Epochs, id.Owned, id.Manifest = store, nil, nil, ""
	}
	all := slices.Concat(id.Epochs, epochs)
	slices.Sort(all)
	all = slices.Compact(all)
	id.Epochs = all[max(len(all)-maxEpochs, 0):]
}

func (id *identity) own(location string, e epoch) {
	owned := map[string]epoch{}
	maps.Copy(owned, id.Owned)
	owned[location] = e
	id.Owned = owned
}

// awaitsObjects reports whether this replica's current or former master may have objects that the catalog lacks.
func (id *identity) awaitsObjects() bool { return id.MasterArchives && !id.Complete }

func (id *identity) markAsCopy() { id.Copy, id.Epochs, id.Owned = true, nil, nil }

// move records a start with another address or directory.
func (id *identity) move(home, inode string) {
	id.Slave = false
	switch {
	case id.Inode != inode:
		id.markAsCopy()
	case id.MovedFrom == home:
		id.MovedFrom = ""
	case id.MovedFrom == "" && id.Store != "":
		id.MovedFrom = id.Home
	}
}

type identityFile struct {
	fs      vfs.FS
	name    string
	current atomic.Pointer[identity]

	mu    sync.Mutex
	saved identity
}

// load reports whether the file exists. After an error the identity is empty.
func (f *identityFile) load(fsys vfs.FS, root string) (exists bool, err error) {
	f.fs, f.name = fsys, path.Join(root, identityName)
	f.current.Store(&identity{Version: identityVersion})
	var id identity
	if exists, err = readJSON(fsys, f.name, &id); !exists || err != nil {
		return exists, err
	}
	if id.Version != identityVersion {
		return true, fmt.Errorf("%s has the unknown version %d", f.name, id.Version)
	}
	f.saved = id
	f.current.Store(&id)
	return true, nil
}

func (f *identityFile) get() *identity { return f.current.Load() }

// set changes the identity in memory. edit must replace its maps and slices instead of modifying them.
func (f *identityFile) set(edit func(*identity)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := *f.get()
	edit(&next)
	f.current.Store(&next)
}

// save writes the file if the identity has changed.
func (f *identityFile) save() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := f.get()
	if reflect.DeepEqual(*id, f.saved) {
		return nil
	}
	if err := writeJSON(f.fs, f.name, id); err != nil {
		return err
	}
	f.saved = *id
	return nil
}

// openIdentity loads the identity, and detects a copy of the store.
func (a *Archive) openIdentity() {
	exists, err := a.identity.load(a.fs, a.cfg.Root)
	if err != nil {
		a.deps.Log.Error().Err(err).Msg("failed to read the store's archive identity; the archive may be read-only until you run rocketd archive takeover")
	}
	lock, _ := a.fs.Stat(path.Join(a.cfg.Root, "lock")) // the store holds it open
	hasCatalog, _ := vfs.Exists(a.fs, a.file.name)
	home, inode, hasLog := a.cfg.Addr+" "+a.cfg.Root, fmt.Sprint(lock.ID.Inode), a.log.Bounds().End > 0
	a.identity.set(func(id *identity) {
		if a.cfg.Explicit && id.Home != "" && id.Home != home {
			id.move(home, inode)
		}
		if !hasLog { // as the owner, a store that has lost its commit log would abandon all objects
			id.join("")
		}
		id.Home, id.Inode = home, inode
		id.AllTopics = id.AllTopics || a.cfg.Times.isSet()
		upgraded := hasCatalog && !exists
		id.Complete = hasLog && (id.Complete || upgraded)
	})
	a.owner.promoted = a.identity.get().Slave
}

// takeover is the JSON of archive.takeover.
type takeover struct {
	// Takeovers is the count in the new epoch. The request is void once the archive has reached it, as in a backup of the store.
	Takeovers   int64 `json:"takeovers"`
	DropMissing bool  `json:"dropMissing,omitempty"`
	Force       bool  `json:"force,omitempty"`
}

// isForced is false for a nil request.
func (t *takeover) isForced() bool { return t != nil && t.Force }

// readTakeover returns the operator's request, or nil. It removes a void one.
func (a *Archive) readTakeover(head *manifest) (*takeover, error) {
	name, request := path.Join(a.cfg.Root, takeoverName), new(takeover)
	if exists, err := readJSON(a.fs, name, request); !exists || err != nil {
		return nil, err
	}
	if head != nil {
		if takeovers, _ := head.name.epoch.counters(); takeovers >= request.Takeovers {
			return nil, a.fs.Remove(name)
		}
	}
	return request, nil
}

func readJSON(fsys vfs.FS, name string, into any) (exists bool, err error) {
	data, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = fastjson.Unmarshal(data, into)
	}
	if err != nil {
		return true, fmt.Errorf("failed to read %s: %w", name, err)
	}
	return true, nil
}

func writeJSON(fsys vfs.FS, name string, value any) error {
	data, err := fastjson.MarshalPretty(value)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, name, data)
}
