// SPDX-License-Identifier: Apache-2.0

// pops.go: the point in the commit log up to which the consumer offsets include all pops. It is saved and replicated with
// the offsets, so that replaying the later pops never undoes an offset reset.

package metadata

import (
	"bufio"
	"strconv"

	"rocketd/internal/base/jsontable"
)

const popsBeforeMember = "popsBefore"

// PopsBefore returns the last value of SetPopsBefore, or 0 if it is unknown.
func (o *Offsets) PopsBefore() int64 { return o.popsBefore.Load() }

// SetPopsBefore records that the offsets include the pops whose checkpoints start below a commit log offset. It does not
// mark the table dirty.
func (o *Offsets) SetPopsBefore(logEnd func() int64) {
	o.mu.Lock() // so that concurrent pops cannot lower the value
	defer o.mu.Unlock()
	o.popsBefore.Store(max(logEnd(), 1))
}

// ReplayPop is Commit for a pop that a master has served. A slave does not return that offset to the master, where a reset may
// have followed.
func (o *Offsets) ReplayPop(group, topic string, queueID int32, offset int64) {
	key := offsetKey{topic: topic, group: group}
	s := o.shard(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if o.setLocked(s, key, queueID, offset, nil) {
		o.endMove(s, key, queueID)
	}
}

// notePops is for a snapshot that a slave has only introduced. If the one that it last followed had no pops, recovery must
// replay all checkpoints. If it has followed none, an offset reset may have undone the pops before the snapshot.
func (o *Offsets) notePops(introduced *Committed) {
	from := introduced.popsBefore
	if o.followed.Load() {
		from = min(from, 1)
	}
	if from > 0 && o.popsBefore.CompareAndSwap(0, from) {
		o.changed()
	}
}

// followPops adopts the value of a snapshot that a slave applies. The first one is saved even if no offset has changed.
func (o *Offsets) followPops(master *Committed) {
	if o.popsBefore.Swap(master.popsBefore) == 0 && master.popsBefore > 0 {
		o.changed()
	}
	o.followed.Store(true)
}

// appendPopsBefore must be called before the offsets are printed.
func (o *Offsets) appendPopsBefore(members []jsontable.Member) []jsontable.Member {
	offset := o.PopsBefore()
	if offset == 0 {
		return members
	}
	return append(members, jsontable.Member{Name: popsBeforeMember, Print: func(w *bufio.Writer) error {
		_, err := w.WriteString(strconv.FormatInt(offset, 10))
		return err
	}})
}
