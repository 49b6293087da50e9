// SPDX-License-Identifier: Apache-2.0

// openfiles.go: the descriptor cache for consume queue files. A file is opened at first use, and closed when it is idle
// or maxOpenQueueFiles is reached. Java keeps all of them mapped.

package store

import (
	"errors"
	"io/fs"
	"sync"

	"rocketd/internal/base/vfs"
)

// openFiles holds the open consume queue files in a ring, evicted with the CLOCK algorithm: the hand skips a file that
// was used since its last round, and closes any other.
type openFiles struct {
	limit func() int

	mu   sync.Mutex
	ring []*queueFile
	hand int
}

// add inserts the newly opened file q into the descriptor cache. It evicts other files first, so that eviction never
// considers q, whose lock the caller holds.
func (o *openFiles) add(q *queueFile) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var err error
	for steps := 2 * len(o.ring); len(o.ring) >= max(o.limit(), 1) && steps > 0; steps-- {
		err = errors.Join(err, o.advanceHand())
	}
	q.used.Store(true)
	o.ring = append(o.ring, q)
	return err
}

// full reports whether opening another file would evict one.
func (o *openFiles) full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.ring) >= max(o.limit(), 1)
}

// evictSome closes a quarter of the files to free descriptors, and reports whether it closed any.
func (o *openFiles) evictSome() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	had := len(o.ring)
	for steps := 2 * had; len(o.ring) > had*3/4 && steps > 0; steps-- {
		_ = o.advanceHand() // a write error is reported by the file's next fsync
	}
	return len(o.ring) < had
}

// advanceHand is one step of CLOCK eviction: it closes the next file in the ring, unless that was recently used.
func (o *openFiles) advanceHand() error {
	if o.hand >= len(o.ring) {
		o.hand = 0
	}
	q := o.ring[o.hand]
	if q.used.Swap(false) || !q.mu.TryLock() {
		o.hand++
		return nil
	}
	defer q.mu.Unlock()
	last := len(o.ring) - 1
	o.ring[o.hand], o.ring[last] = o.ring[last], nil
	o.ring = o.ring[:last]
	if p := q.file.Swap(nil); p != nil {
		return (*p).Close()
	}
	return nil
}

// sweep closes the files that were not used since the last sweep.
func (o *openFiles) sweep() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var err error
	for o.hand = 0; o.hand < len(o.ring); {
		err = errors.Join(err, o.advanceHand())
	}
	return err
}

// with calls fn with the open file. If the file is evicted concurrently, it reopens it and retries.
func (f *queueFiles) with(q *queueFile, flag vfs.Flag, fn func(file vfs.File) error) error {
	for {
		file, err := f.open(q, flag)
		if err != nil {
			return err
		}
		if err = fn(file); !errors.Is(err, fs.ErrClosed) || q.isGone() {
			return err
		}
	}
}

// writeAt writes to a consume queue file. If the descriptor cache is full, it opens the file only for this write: with
// that many queues, a cached descriptor would be evicted before its next use.
func (f *queueFiles) writeAt(q *queueFile, p []byte, pos int64) error {
	if q.needsRenew {
		if err := f.renew(q, pos); err != nil {
			return err
		}
	}
	if q.file.Load() == nil && f.opened != nil && f.opened.full() {
		return f.fs.WriteFileAt(f.nameOf(q.base), p, pos)
	}
	return f.with(q, vfs.Create, func(file vfs.File) error {
		_, err := file.WriteAt(p, pos)
		return err
	})
}
