// SPDX-License-Identifier: Apache-2.0

// replica.go: the archive as a replication.Feature. A slave fetches the store's identity and epochs with its master's metadata.
// The master also serves its objects to slaves that have a directory of their own (catchup.go).

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/jonboulle/clockwork"

	"rocketd/compat/fastjson"
)

const (
	maxReadBytes = 1 << 20
	maxOffers    = 100
)

// The kinds of a slave's requests.
const (
	requestState   = "state"
	requestObjects = "objects" // those between the commit log offsets From and Offset, as sizes by name. 0 is the size of a missing one
	requestRead    = "read"    // the response begins with a read status
	requestOffer   = "offer"   // the slave has uploaded an object from a file that the master no longer has
)

// The first byte of the response to requestRead.
const (
	readOK      = iota // the bytes follow
	readMissing        // or damaged
	readFailed         // the error of the master's directory follows
)

type peerRequest struct {
	Kind   string `json:"kind"`
	Object string `json:"object,omitempty"`
	From   int64  `json:"from,omitempty"`
	Offset int64  `json:"offset,omitempty"`
	Bytes  int    `json:"bytes,omitempty"`
}

// masterState is the response to requestState.
type masterState struct {
	Store    string           `json:"store"`
	Epochs   []epoch          `json:"epochs"`
	Owned    epoch            `json:"owned"` // the epoch of the newest manifest
	Copy     bool             `json:"copy"`
	Moved    string           `json:"movedFrom"`
	Pruned   map[string]int64 `json:"deletedTopics"`
	Location string           `json:"location"`
	Shared   bool             `json:"shared"`
	Owner    bool             `json:"owner"`
	ReadOnly bool             `json:"readOnly"` // neither is set before the first listing
	Oldest   int64            `json:"oldest"`   // no object ends before this commit log offset
	LogStart int64            `json:"commitLogStart"`
	Started  int64            `json:"startedMs"`

	AllTopics    bool `json:"allTopics"`
	ProbePassed  bool `json:"probePassed"`
	LacksObjects bool `json:"lacksObjects"` // it was promoted without its master's objects
}

// Call sends a request to the master's Serve.
type Call = func(ctx context.Context, request string) ([]byte, error)

// peer is a slave's master. Of Objects it implements only ReadAt.
type peer struct {
	Objects
	masterState
	call Call
}

type replicaState struct {
	master atomic.Pointer[peer]
	// legacyMaster says that the master writes no manifests: it runs Apache RocketMQ or 0.2.0, or uses no archive.
	legacyMaster atomic.Bool
	offers       chan objectName
	copying      atomic.Bool // the last round has left objects to copy

	longerTimes atomic.Pointer[Times] // of the former master, if this start was a promotion that has shortened them

	compared comparison // only Run uses it
}

// Serve responds to a slave's request.
func (a *Archive) Serve(ctx context.Context, request string) ([]byte, error) {
	var r peerRequest
	if err := fastjson.Unmarshal([]byte(request), &r); err != nil {
		return nil, err
	}
	name, isObject := parseName(r.Object)
	switch {
	case r.Kind == requestState:
		id := a.identity.get()
		return fastjson.Marshal(masterState{
			Store: id.Store, Epochs: id.Epochs, Owned: id.Owned[a.ownedKey()], Copy: id.Copy, Moved: id.MovedFrom, Pruned: a.prunedTombstones(),
			Location: a.newestLocation(), Shared: a.shared(), Owner: a.owner.owns.Load(), ReadOnly: a.checkOwner() != nil,
			Oldest: a.oldestObject(), LogStart: a.log.Bounds().Start, ProbePassed: a.probePasses(), LacksObjects: id.awaitsObjects(),
			Started: a.started.UnixMilli(), AllTopics: id.AllTopics,
		})
	case r.Kind == requestOffer && isObject:
		select {
		case a.replica.offers <- name:
			a.requestListing()
		default: // the slave repeats it
		}
		return nil, nil
	case !a.catalog.isListed() || a.AwaitsObjects():
		return nil, a.whyIncomplete()
	case r.Kind == requestObjects:
		return fastjson.Marshal(a.catalog.sizes(r.From, r.Offset))
	case r.Kind == requestRead && isObject:
		return a.serveRead(ctx, name, r.Offset, r.Bytes)
	}
	return nil, fmt.Errorf("invalid request for the archive: %.200q", request)
}

// newestLocation returns where this replica group's newest manifest is, which is not the configured location if that is mistyped.
func (a *Archive) newestLocation() string {
	id := a.identity.get()
	location, newest := a.cfg.Location, id.Owned[a.ownedKey()]
	for other, e := range id.Owned {
		if e > newest {
			location, newest = other, e
		}
	}
	return location
}

// oldestObject returns a commit log offset before which no object ends, even if the catalog is lost.
func (a *Archive) oldestObject() int64 {
	if a.AwaitsObjects() || (a.hadObjects() && !a.catalog.isListed()) {
		return 0
	}
	return a.catalog.oldest()
}

func (a *Archive) serveRead(ctx context.Context, name objectName, offset int64, bytes int) ([]byte, error) {
	o, _ := a.catalog.get(name)
	if o == nil {
		return []byte{readMissing}, nil
	}
	if offset < 0 || bytes <= 0 || bytes > maxReadBytes || offset > o.size-int64(bytes) {
		return nil, fmt.Errorf("cannot read %d bytes at %d of %s", bytes, offset, name)
	}
	ctx, cancel := clockwork.WithTimeout(ctx, a.deps.Clock, requestTimeout)
	defer cancel()
	response := make([]byte, 1+bytes)
	switch err := a.objects.ReadAt(ctx, name.String(), response[1:], offset); {
	case err == nil:
		response[0] = readOK
		return response, nil
	case isObjectFault(err):
		return []byte{readMissing}, nil
	case a.shared(): // an outage says nothing about the object
		return nil, err
	default:
		return append([]byte{readFailed}, err.Error()...), nil
	}
}

func (p *peer) send(ctx context.Context, r peerRequest) ([]byte, error) {
	request, err := fastjson.Marshal(r)
	if err != nil {
		return nil, err
	}
	return p.call(ctx, string(request))
}

func (p *peer) fetch(ctx context.Context, r peerRequest, into any) error {
	body, err := p.send(ctx, r)
	if err != nil {
		return err
	}
	return fastjson.Unmarshal(body, into)
}

var (
	// errMasterAway is the cause of a failed request to the master, which replication reports.
	errMasterAway       = errors.New("the request to the master has failed")
	errMasterCannotRead = errors.New("the master cannot read the object")
)

func (p *peer) ReadAt(ctx context.Context, name string, into []byte, offset int64) error {
	for part := range slices.Chunk(into, maxReadBytes) {
		body, err := p.send(ctx, peerRequest{Kind: requestRead, Object: name, Offset: offset, Bytes: len(part)})
		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", errMasterAway, err)
		case len(body) > 0 && body[0] == readFailed:
			return fmt.Errorf("%w: %s", errMasterCannotRead, body[1:])
		case len(body) != 1+len(part) || body[0] != readOK:
			return fs.ErrNotExist
		}
		copy(part, body[1:])
		offset += int64(len(part))
	}
	return nil
}

// Follow fetches and saves the master's state. call is nil if the master has none.
func (a *Archive) Follow(ctx context.Context, call Call) error {
	if call == nil {
		a.replica.master.Store(nil)
		a.identity.set(func(id *identity) { id.Complete, id.MovedFrom = true, "" })
		if !a.replica.legacyMaster.Swap(true) && a.InUse() {
			a.requestListing()
		}
		return nil
	}
	a.identity.set(func(id *identity) { id.MasterArchives, id.LacksBefore = true, 0 })
	master := &peer{call: call}
	if err := master.fetch(ctx, peerRequest{Kind: requestState}, &master.masterState); err != nil {
		a.inUse.CompareAndSwap(false, a.AwaitsObjects())
		return cmp.Or(a.identity.save(), err)
	}
	before, sameBucket := a.identity.get(), a.sharesBucketWith(master)
	a.identity.set(func(id *identity) {
		if master.Store != "" {
			id.join(master.Store, master.Epochs...)
		}
		if sameBucket && master.Owned > id.Owned[a.ownedKey()] {
			id.own(a.ownedKey(), master.Owned)
		}
		id.Copy, id.MovedFrom, id.Slave = master.Copy, master.Moved, true
		id.Complete = id.Complete || (sameBucket && !master.LacksObjects)
		id.AllTopics = id.AllTopics || master.AllTopics
	})
	a.replaceTombstones(master.Pruned)
	if err := a.identity.save(); err != nil {
		return err
	}
	lacksObjects := (a.AwaitsObjects() && master.Oldest < master.LogStart) || master.Oldest < a.log.Bounds().Start
	a.inUse.CompareAndSwap(false, !master.Shared || lacksObjects)
	a.replica.legacyMaster.Store(false)
	previous := a.replica.master.Swap(master)
	if master.Shared && !sameBucket && (previous == nil || previous.Started != master.Started) {
		a.deps.Log.Warn().Str("archive", a.cfg.Location).Str("masterArchive", master.Location).
			Msg("this slave does not use its master's bucket, so it may lack archived messages or fill its disk; give all replicas the same archiveUrl")
	}
	if previous == nil || previous.Owner != master.Owner || before.newest() != a.identity.get().newest() || !before.Complete {
		a.requestListing()
	}
	return nil
}

func (a *Archive) sharesBucketWith(master *peer) bool {
	return master.Shared && master.Location == a.cfg.Location
}

var errAwaitsObjects = errors.New("this replica does not have its master's objects yet")

// AwaitsObjects reports whether this replica may lack archived messages of its master, even if it counts as in sync.
func (a *Archive) AwaitsObjects() bool { return a.identity.get().awaitsObjects() }

// CheckInSync fails while this slave lacks archived messages of its master.
func (a *Archive) CheckInSync() error {
	master, bounds := a.replica.master.Load(), a.log.Bounds()
	switch {
	case master == nil && a.AwaitsObjects(): // it has restarted
		return errAwaitsObjects
	case master != nil && master.Oldest < bounds.Start && a.InUse() && a.previousLocation() != "":
		return fmt.Errorf("this slave has not found its objects of %s in %s: correct archiveUrl, or copy them", a.previousLocation(), a.fullLocation())
	case master == nil || a.hasCopiedAll(master):
		return nil
	case (master.ReadOnly || master.LacksObjects) && (bounds.Start > 0 || bounds.End == 0):
		return nil // it serves no objects until a takeover, and sends must not wait for that
	case bounds.End == 0 && master.LogStart == 0:
		return nil
	case bounds.End > 0 && master.Oldest >= bounds.Start: // this commit log has all archived messages
		a.identity.set(func(id *identity) { id.Complete = true })
		a.requestListing()
		return nil
	case master.Shared:
		return fmt.Errorf("the master's archived messages are in %s, but this slave uses %s: give all replicas the same archiveUrl",
			master.Location, a.cfg.Location)
	}
	a.wake.Notify()
	_, failure := a.health.failure()
	return errors.Join(errors.New("this slave has not copied all of its master's archive objects yet"), failure)
}

// offer tells the master of this slave's uploads that its commit log cannot prove.
func (a *Archive) offer(ctx context.Context) {
	master := a.replica.master.Load()
	if master == nil || !a.shared() {
		return
	}
	for _, name := range a.unknownToMaster(master) {
		if _, err := master.send(ctx, peerRequest{Kind: requestOffer, Object: name.String()}); err != nil {
			return // the next listing tries again
		}
	}
}

// unknownToMaster returns the objects to offer. Before the first manifest, the newest one proves all earlier ones.
func (a *Archive) unknownToMaster(master *peer) (names nameSet) {
	head := a.owner.head.Load()
	for _, o := range a.catalog.all(0) {
		switch {
		case o.name.lastPhy >= master.LogStart:
		case head == nil && o.verified:
			names = append(names[:0], o.name)
		case head != nil && !o.uploadedAt.IsZero() && !head.objects.has(o.name):
			names = append(names, o.name)
		}
	}
	return names
}
