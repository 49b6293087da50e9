// SPDX-License-Identifier: Apache-2.0

// lostqueues.go: finds the consume queues that are missing, or have started again, although the archive has their messages.
//
// A start restores those that the store has lost. The others were deleted without a tombstone, as Apache RocketMQ does. They
// are recorded in archive.identity, so that a later loss of files does not bring back their messages.

package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"rocketd/vfs"
)

// QueueState is what recovery knows about the consume queues that have no record in the commit log. The values are saved in
// rocketd.mark, where a higher one replaces a lower one.
type QueueState uint8

// The states of a store's consume queues.
const (
	QueuesVerified   QueueState = iota // they match the queue list
	QueuesUnverified                   // there is no queue list
	QueuesFromJava                     // Java may have deleted some
	QueuesDamaged                      // files are missing or invalid
)

// LostQueue is a consume queue that begins below the end of its archived messages, which are therefore not served.
type LostQueue struct {
	Topic   string
	ID      int32
	End     int64 // of the archived messages
	Deleted bool  // it was already lost while the store was intact

	lastPhy int64 // the commit log offset at which its newest span begins
}

func (q LostQueue) key() string { return fmt.Sprint(q.Topic, "@", q.ID) }

// lostQueues locks the catalog for one queue at a time. The result is sorted.
func (c *catalog) lostQueues(logStart int64, first func(topic string, id int32) int64, deletedAt func(topic string) int64) (lost []LostQueue) {
	ids := c.queueIDs()
	for _, topic := range slices.Sorted(maps.Keys(ids)) {
		slices.Sort(ids[topic])
		for _, id := range ids[topic] {
			found := LostQueue{Topic: topic, ID: id}
			c.view(Queue{Topic: topic, ID: id, First: maxOffset, LogStart: logStart}, deletedAt(topic), func(spans spanList) {
				for _, s := range spans.overlapping(spans.len() - 1) {
					found.End, found.lastPhy = max(found.End, s.end()), max(found.lastPhy, s.phy())
				}
			})
			if found.End > first(topic, id) {
				lost = append(lost, found)
			}
		}
	}
	return lost
}

// QueueSearch describes a store whose archive is not running.
type QueueSearch struct {
	FS         vfs.FS
	Root       string
	Log        Bounds
	First      func(topic string, id int32) int64 // as in Queue
	Tombstones map[string]int64
	// Objects is called if the catalog is missing or damaged. If it is nil, the search uses what is left of the catalog.
	Objects func() (Objects, error)
}

// FindLostQueues reads the whole catalog. It changes neither that nor the archive.
func FindLostQueues(ctx context.Context, s QueueSearch) ([]LostQueue, error) {
	a := offline(s.FS, s.Root, catalogFile)
	defer a.catalog.pages.close()
	a.loadCatalog(ctx)
	_, _ = a.identity.load(s.FS, s.Root) // a damaged file counts as a missing one
	id, deleted := a.identity.get(), map[string]int64{}
	if s.Objects != nil && !a.catalogIsIntact() {
		contents, err := a.completeCatalog(ctx, s)
		if err != nil {
			return nil, fmt.Errorf("consume queues may be lost, and %s is missing or damaged, so the archive must be readable: %w; "+
				"if the archive is lost too, remove archiveUrl, %s and %s", a.file.name, errors.Join(err, ctx.Err()), catalogFile, identityName)
		}
		if contents.head != nil {
			deleted = contents.head.deletedBefore(s.Log.End, nil)
		}
	}
	maps.Copy(deleted, id.Deleted)
	maps.Copy(deleted, s.Tombstones)
	lost := a.catalog.lostQueues(s.Log.Start, s.First, func(topic string) int64 { return deleted[topic] })
	for i, q := range lost {
		lastPhy, recorded := id.DeletedQueues[q.key()]
		lost[i].Deleted = recorded && q.lastPhy <= lastPhy
	}
	return lost, errors.Join(ctx.Err(), a.catalog.pages.err())
}

func (a *Archive) catalogIsIntact() bool {
	info, err := a.file.fs.Stat(a.file.name)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size == 0) {
		return a.identity.get().NoObjects
	}
	return err == nil && info.Size == a.file.size
}

// completeCatalog adds the objects that precede the commit log to an offline catalog. The running archive later decides whether
// to serve them, and reports the unreadable ones.
func (a *Archive) completeCatalog(ctx context.Context, s QueueSearch) (*Contents, error) {
	objects, err := s.Objects()
	if err != nil {
		return nil, err
	}
	c, err := ReadContents(ctx, objects)
	if err != nil {
		return nil, err
	}
	if store := a.identity.get().Store; store != "" && (c.IsEmpty() || (c.head != nil && c.head.Store != store)) {
		return nil, errors.New("archiveUrl in the configuration (-c) does not name this store's archive")
	}
	unseen := a.unseen(c.history.before(s.Log.Start))
	return c, c.eachIndex(ctx, unseen, func(int, int) {}, func(objectName, error) {}, func(o *listed, x *index) error {
		a.catalog.add(o.name, o.size, x.summary())
		return nil
	})
}

// Objects returns the storage of the objects.
func (a *Archive) Objects() Objects { return a.objects }

// SetDeletedQueues records the lost queues of an intact store. Save makes that durable.
func (a *Archive) SetDeletedQueues(lost []LostQueue) {
	var deleted map[string]int64
	if len(lost) > 0 {
		deleted = map[string]int64{}
	}
	for _, q := range lost {
		deleted[q.key()] = q.lastPhy
	}
	a.identity.set(func(id *identity) { id.DeletedQueues = deleted })
}

// queueCheck is the state of checkQueues.
type queueCheck struct {
	listedAt time.Time
	reported map[string]int // the number of lost queues, by topic
}

// checkQueues records and reports the lost queues after each full listing.
func (a *Archive) checkQueues() {
	check := &a.queueCheck
	if check.listedAt.Equal(a.listing.fullAt) || !a.Known() {
		return
	}
	check.listedAt = a.listing.fullAt
	first := func(topic string, id int32) int64 { return a.log.Queue(topic, id).First }
	lost := a.catalog.lostQueues(a.log.Bounds().Start, first, func(topic string) int64 { return a.deps.Policy(topic).DeletedAt })
	if a.catalog.pages.err() != nil {
		return
	}
	a.SetDeletedQueues(lost)
	_ = a.Save() // each round tries again
	if !a.deps.IsMaster() {
		return
	}
	counts := map[string]int{}
	for _, q := range lost {
		counts[q.Topic]++
	}
	for _, topic := range slices.Sorted(maps.Keys(counts)) {
		if counts[topic] > check.reported[topic] {
			a.deps.Log.Warn().Str("topic", topic).Int("queues", counts[topic]).
				Msg("archived messages are not served, because their consume queues were deleted, for example by Apache RocketMQ; " +
					"rocketd archive export saves the messages, and rocketd store repair --deleted-queues restores the queues that are still empty")
		}
	}
	check.reported = counts
}
