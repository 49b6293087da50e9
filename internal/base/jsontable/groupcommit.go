// SPDX-License-Identifier: Apache-2.0

// groupcommit.go: group commit, which lets concurrent changes of a table share one write.

package jsontable

import "sync"

// groupCommit lets concurrent changes of a table share one write. Each change gets a sequence number; a caller that
// finds no write in progress writes all changes so far.
type groupCommit struct {
	mu      sync.Mutex
	done    sync.Cond
	changed uint64 // sequence number of the newest change
	saved   uint64 // sequence number of the newest change that is on disk
	failed  uint64 // sequence number of the newest change in the last failed write
	err     error  // the error of the last failed write
	writing bool
}

func (c *groupCommit) init() { c.done.L = &c.mu }

// next assigns a sequence number to a change. The caller must still hold the lock under which it changed the table, so
// that a later snapshot includes the change.
func (c *groupCommit) next() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changed++
	return c.changed
}

func (c *groupCommit) newest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}

func (c *groupCommit) dirty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.saved < c.changed
}

// await blocks until change seq is on disk, or the write that included it has failed. write returns the sequence number
// of the newest change in its snapshot.
func (c *groupCommit) await(seq uint64, write func() (uint64, error)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	tried := false
	for c.saved < seq {
		switch {
		case c.failed >= seq && tried:
			return c.err
		case c.writing:
			c.done.Wait()
			tried = tried || c.failed >= seq
		default:
			tried = true
			c.writing = true
			c.mu.Unlock()
			upTo, err := write()
			c.mu.Lock()
			c.writing = false
			if err == nil {
				c.saved = max(c.saved, upTo)
			} else {
				c.failed, c.err = upTo, err
			}
			c.done.Broadcast()
		}
	}
	return nil
}
