// SPDX-License-Identifier: Apache-2.0

// interimreturned.go: the checkpoints that a slave has returned to its master, and not yet replicated. Neither its buffer nor its
// commit log has them, but the offsets in its archive must not pass their messages.

package pop

import "math/bits"

// returnedCheckpoints has the checkpoint with each queue's oldest unacknowledged message.
type returnedCheckpoints map[Queue]Checkpoint

func (r returnedCheckpoints) add(c *Checkpoint) {
	if c == nil {
		return
	}
	offset, ok := c.firstUnacked()
	other := r[c.queue()]
	if otherOffset, hasOther := other.firstUnacked(); ok && (!hasOther || offset < otherOffset) {
		r[c.queue()] = *c
	}
}

func (c *Checkpoint) firstUnacked() (offset int64, ok bool) {
	if i := bits.TrailingZeros32(^uint32(c.Acked)); i < c.count() {
		return c.offset(i), true
	}
	return 0, false
}

// ForgetReturned drops the returned checkpoints if isReplicated, which runs while GiveBack adds none.
func (n *Interim) ForgetReturned(isReplicated func() bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.returned) > 0 && isReplicated() {
		clear(n.returned)
		n.Changed()
	}
}
