// SPDX-License-Identifier: Apache-2.0

// failedsync.go: rescues unflushed data after a failed fsync. The kernel marks the pages clean and may evict them at
// any time, although the disk may not have them. The store therefore copies the unflushed end of the commit log into
// private memory, serves reads from there until shutdown, and rewrites it until an fsync succeeds. The next start
// rebuilds consume queues and index from the commit log.

package store

import (
	"context"
	"errors"
	"path"
	"sync/atomic"
	"time"

	"rocketd/internal/base/vfs"
)

const (
	// rescueRetryInterval is the pause between attempts to rewrite the commit log after a failed fsync.
	rescueRetryInterval = time.Second
	// rescueBytes is how much of the commit log is rewritten and fsynced at a time after a failed fsync.
	rescueBytes = 4 << 20
)

// runRescue waits for a failed fsync, then retries until the commit log is durable.
func (s *Store) runRescue(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-s.failing:
	}
	for logged := false; ; logged = true {
		err := s.rescueLog()
		if err == nil {
			s.deps.Log.Info().Msg("rewrote the end of the commit log after a failed fsync, so all acknowledged messages are durable again; restart the Broker to accept sends")
			return nil
		}
		if errors.Is(err, errGone) { // the files were removed or replaced, so a retry could write to another store
			s.deps.Log.Error().Err(err).Msg("cannot rewrite the commit log because its files are gone; unflushed messages will be lost when the Broker stops")
			return nil
		}
		if !logged {
			s.deps.Log.Error().Err(err).Msg("failed to rewrite the end of the commit log, which is only in memory after a failed fsync; retrying until the Broker stops")
		}
		if !s.sleep(ctx, rescueRetryInterval) {
			return nil
		}
	}
}

// rescue is the state of rewriting the end of the commit log after a failed fsync.
type rescue struct {
	from, end int64 // the commit log range that is held in private memory
	held      bool
	done      bool // the range was rewritten and fsynced
	durable   atomic.Int64
}

// rescueLog makes all acknowledged records durable. It can be retried after an error. Only runRescue calls it, and
// later Close.
func (s *Store) rescueLog() error {
	r := &s.rescue
	if r.done {
		return nil
	}
	if err := s.failed(); errors.Is(err, errGone) {
		return err
	}
	var err error
	if !r.held {
		err = s.holdLog()
	}
	markerErr := s.marker.recordFailedSync() // record the failure first, because rewriting the commit log may take long
	if err == nil {
		err = s.eachPart(s.rewrite)
	}
	err = errors.Join(err, markerErr)
	// Report the commit log as durable only if all of its unflushed data fitted into memory and was rewritten.
	if r.done = err == nil; r.done && r.from == s.log.flushed.Load() {
		r.durable.Store(r.end)
	}
	return err
}

// holdLog copies unflushed data into private memory for readers: the end of the commit log, up to half of the machine's
// memory, and the consume queue entries.
func (s *Store) holdLog() error {
	l, r := s.log, &s.rescue
	l.mu.Lock() // waits for an append that started before the failure
	r.from, r.end = l.flushed.Load(), l.appended.Load()
	l.mu.Unlock()
	if s.memory > 0 {
		r.from = max(r.from, r.end-s.memory/2)
	}
	if err := s.eachPart((*segment).hold); err != nil {
		return err
	}
	r.held = true
	return s.holdEntries()
}

// holdEntries reads the unflushed consume queue entries back into memory, because after a failed fsync the files may
// lose them.
func (s *Store) holdEntries() error {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	s.log.mu.Lock() // waits for a running append; no entries are added after that
	s.takeDirty()
	s.log.mu.Unlock()
	return s.queues.each(func(q *queue) error { return q.hold(q.written - q.files.unsynced()/cqEntryBytes) })
}

// eachPart calls fn for each segment's part of the commit log range that is rewritten after a failed fsync.
func (s *Store) eachPart(fn func(seg *segment, pos, n int64) error) error {
	for _, seg := range s.log.segments() {
		from, end := max(s.rescue.from, seg.base), min(s.rescue.end, seg.base+seg.size)
		if from >= end || !seg.pin() {
			continue
		}
		err := vfs.Guard(func() error { return fn(seg, from-seg.base, end-from) })
		seg.unpin()
		if err != nil {
			return err
		}
	}
	return nil
}

// rewrite writes the held bytes again in chunks, and fsyncs each chunk before the next because a later fsync would not
// report its failure. It opens its own descriptor: the kernel reports an error once per descriptor, and the flusher
// must not miss any.
func (s *Store) rewrite(seg *segment, pos, n int64) error {
	if err := s.log.checkPresent(seg); err != nil {
		return err
	}
	f, err := s.disk.Open(seg.name, vfs.ReadWrite)
	if err != nil {
		return err
	}
	for end := pos + n; err == nil && pos < end; {
		next := min(pos-pos%rescueBytes+rescueBytes, end)
		if _, err = f.WriteAt(seg.data()[pos:next], pos); err == nil { // the page cache may have dropped these bytes
			err = errors.Join(f.Renew(pos, next-pos, ""), f.Sync())
		}
		pos = next
	}
	if err = errors.Join(err, f.Close()); err != nil || seg.dirSynced.Load() {
		return err
	}
	return s.disk.SyncDir(path.Dir(seg.name))
}
