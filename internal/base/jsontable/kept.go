// SPDX-License-Identifier: Apache-2.0

// kept.go: tables that are saved periodically as a whole (write-behind). records.go has the tables that are saved on
// each change.

package jsontable

import (
	"bufio"
	"strconv"
)

// Kept provides dirty tracking and persistence to a periodically saved table that embeds it.
type Kept struct {
	*File
	commits groupCommit
	read    func(text []byte) error
	print   func(w *bufio.Writer) error
	journal *deletionJournal // nil if the table has none
}

// Keep returns a Kept that decodes the file with read and encodes it with print. A failed read must leave the table
// unchanged.
func Keep(f *File, read func(text []byte) error, print func(w *bufio.Writer) error) *Kept {
	k := &Kept{File: f, read: read, print: print}
	k.commits.init()
	return k
}

// Load reads the file. Its errors name the file.
func (k *Kept) Load() error {
	if k.journal != nil {
		return k.journal.load()
	}
	return k.File.Load(k.read)
}

// Changed marks the table dirty. The caller must still hold the lock under which it changed the table, so that a later
// print includes the change.
func (k *Kept) Changed() { k.commits.next() }

// Mark returns an opaque version that changes whenever the table changes.
func (k *Kept) Mark() string { return strconv.FormatUint(k.commits.newest(), 10) }

// Dirty reports whether there are changes that are not on disk.
func (k *Kept) Dirty() bool { return k.commits.dirty() }

// Save writes the table if it is dirty.
func (k *Kept) Save() error {
	return k.commits.await(k.commits.newest(), func() (upTo uint64, err error) {
		upTo = k.commits.newest()
		if k.journal != nil {
			return upTo, k.journal.checkpoint()
		}
		return upTo, k.File.Save(k.print)
	})
}
