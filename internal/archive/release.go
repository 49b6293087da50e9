// SPDX-License-Identifier: Apache-2.0

// release.go: what retention asks of the archive before it deletes a commit log file, and when the disk is nearly full.

package archive

import (
	"context"
	"fmt"
	"sync"
	"time"

	"rocketd/vfs"
)

// dueFiles tracks the commit log files that retention is about to delete.
type dueFiles struct {
	mu        sync.Mutex
	done, end int64     // the files between these offsets have yet to be archived
	blocked   time.Time // since when retention has waited for the archive; zero if it does not
	urgent    bool      // it cannot wait for another round
}

func (d *dueFiles) raise(end int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end = max(d.end, end)
}

func (d *dueFiles) next(bounds Bounds) (base int64, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.done = max(d.done, bounds.Start)
	return d.done, d.done+bounds.FileBytes <= min(d.end, bounds.Closed)
}

func (d *dueFiles) finish(base, end int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.done == base {
		d.done = end
	}
}

func (d *dueFiles) block(base, end int64, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.done, d.end = min(d.done, base), max(d.end, end); d.blocked.IsZero() {
		d.blocked = now
	}
}

func (d *dueFiles) unblock() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blocked = time.Time{}
}

func (d *dueFiles) setUrgent(urgent bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.urgent = urgent
}

func (d *dueFiles) isUrgent() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.urgent
}

func (d *dueFiles) isBlocked() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.blocked.IsZero()
}

func (d *dueFiles) blockedFor(now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.blocked.IsZero() {
		return 0
	}
	return now.Sub(d.blocked)
}

// Release reports whether the commit log file from base to end may be deleted. If not, it has the file archived.
func (a *Archive) Release(base, end int64) bool {
	// Without a listing, the file may be needed to tell whether an object is this store's.
	if a.catalog.isListed() && len(a.needs(a.log.Topics(), base, end, true)) == 0 {
		a.due.unblock()
		return true
	}
	a.due.block(base, end, a.deps.Clock.Now())
	a.wake.Notify()
	return false
}

// Unblock records that retention no longer waits for a file.
func (a *Archive) Unblock() { a.due.unblock() }

// Force is Release for a file that must be deleted. It waits for a working archive until deadline, and then reports what is lost.
func (a *Archive) Force(ctx context.Context, base, end int64, deadline time.Time) {
	timeout := a.deps.Clock.NewTimer(max(a.deps.Clock.Until(deadline), 0))
	defer timeout.Stop()
	a.due.setUrgent(true)
	defer a.due.setUrgent(false)
	const maxIdleRounds = 2 // the first may have begun before Release
	for idleRounds := 0; ; {
		worked, uploaded := a.worked.Changed(), a.health.uploadedBytes.Load()
		if a.Release(base, end) {
			return
		}
		if _, err := a.health.failure(); err != nil || idleRounds >= maxIdleRounds {
			break
		}
		select {
		case <-worked:
			if a.health.uploadedBytes.Load() == uploaded {
				idleRounds++
			}
		case <-timeout.Chan():
			idleRounds = maxIdleRounds
		case <-ctx.Done():
			return
		}
	}
	const maxLogged = 20
	var ranges []string
	var count int64
	for _, n := range a.needs(a.log.Topics(), base, end, true) {
		if count += n.End - n.First; len(ranges) < maxLogged {
			ranges = append(ranges, fmt.Sprintf("%s/%d: %d-%d", n.Topic, n.QueueID, n.First, n.End-1))
		}
	}
	switch {
	case count == 0:
	case a.writes():
		a.health.lostMessages.Add(count)
		a.deps.Log.Error().Int64("messages", count).Strs("offsets", ranges).
			Msg("the disk is nearly full, so retention deletes messages that are not archived yet; free disk space, or set cleanFileForciblyEnable=false to reject sends instead")
	default:
		a.deps.Log.Warn().Int64("messages", count).Strs("offsets", ranges).Msg("the disk is nearly full, so this slave deletes messages that its master has not archived yet")
	}
}

// Shrink deletes the oldest objects before logStart until it has freed some bytes, if they are on the given device. It returns
// how much it has freed. With archiveUnconsumedTime the commit log's files go first, because their deletion loses no unconsumed
// message; lastResort says that none is left.
func (a *Archive) Shrink(ctx context.Context, device vfs.FileID, logStart, bytes int64, lastResort bool) (freed int64) {
	if !a.InUse() || a.shared() || a.cfg.Unconsumed && !lastResort || !a.catalog.isListed() {
		return 0
	}
	if dir, err := a.fs.Stat(a.cfg.Dir); err != nil || dir.ID.Device != device.Device {
		return 0
	}
	var deleted []*object
	for _, o := range a.catalog.all(0) {
		if freed >= bytes || o.name.lastPhy >= logStart || a.removeObject(ctx, o.name.String()) != nil {
			break
		}
		deleted, freed = append(deleted, o), freed+o.size
		a.deps.Log.Error().Stringer("object", o.name).Time("newest", time.UnixMilli(o.name.lastMs)).
			Msg("the disk is nearly full, so retention has deleted the oldest archive object; set archiveUrl to another partition or to S3")
	}
	a.health.lostMessages.Add(a.catalog.messagesIn(deleted))
	a.forget(deleted)
	return freed
}

// messagesIn counts the messages of the oldest objects.
func (c *catalog) messagesIn(oldest []*object) (count int64) {
	if len(oldest) == 0 {
		return 0
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	lastPhy := oldest[len(oldest)-1].name.lastPhy
	for _, q := range c.queues {
		for _, s := range q.spans[:q.from(lastPhy+1)] {
			if s.object.name.lastPhy <= lastPhy {
				count += int64(s.count)
			}
		}
	}
	return count
}
