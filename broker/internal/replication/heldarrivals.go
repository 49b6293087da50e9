// SPDX-License-Identifier: Apache-2.0

// heldarrivals.go: the messages above a static master's confirm offset, whose consumers have not been woken yet.

package replication

import "rocketd/store"

// maxHeldArrivals limits the memory for messages that pile up behind a stalled disk or slave. Beyond it only each queue's
// last message is kept, so a long poll whose filter rejects that one finds the others at its timeout.
const maxHeldArrivals = 1 << 14

type queueKey struct {
	topic string
	id    int32
}

// heldArrivals is not safe for concurrent use. The zero value is empty.
type heldArrivals struct {
	list     []store.Arrival
	overflow map[queueKey]store.Arrival
}

func (h *heldArrivals) add(a store.Arrival) {
	if len(h.list) < maxHeldArrivals {
		h.list = append(h.list, a)
		return
	}
	if h.overflow == nil {
		h.overflow = map[queueKey]store.Arrival{}
	}
	if key := (queueKey{a.Topic, a.QueueID}); a.EndOffset > h.overflow[key].EndOffset {
		h.overflow[key] = a
	}
}

// release removes and returns the messages that end at or before confirmOffset.
func (h *heldArrivals) release(confirmOffset int64) (confirmed []store.Arrival) {
	kept := h.list[:0]
	for i, a := range h.list {
		if a.EndOffset > confirmOffset {
			kept = append(kept, a)
			continue
		}
		if confirmed == nil {
			confirmed = make([]store.Arrival, 0, len(h.list)-i)
		}
		confirmed = append(confirmed, a)
	}
	h.list = kept
	for key, a := range h.overflow {
		if a.EndOffset <= confirmOffset {
			confirmed = append(confirmed, a)
			delete(h.overflow, key)
		}
	}
	if len(h.overflow) == 0 {
		h.overflow = nil
	}
	return confirmed
}
