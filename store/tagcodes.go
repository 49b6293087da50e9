// SPDX-License-Identifier: Apache-2.0

// tagcodes.go: reads consume queue entries in bulk, for counting the messages that a filter matches.

package store

import (
	"sync"

	"rocketd/internal/base/vfs"
)

// MaxTagCodes is the most entries that one call of ReadTagCodes reads.
const MaxTagCodes = 1024

// TagCode is what a consume queue entry says about a message.
type TagCode struct {
	PhyOffset int64 // -1 if the commit log has lost the record
	Code      int32 // the hash of its tag
	Unknown   bool  // the hash is in an unreadable extension, so every tag filter passes the message
}

type tagCodeScratch struct {
	entries [MaxTagCodes]cqEntry
	raw     [MaxTagCodes * cqEntryBytes]byte
}

var tagCodeScratches = sync.Pool{New: func() any { return new(tagCodeScratch) }}

// ReadTagCodes fills dst with the entries from a queue offset on, and returns those that it has read. It stops early at the end of
// the queue, at an I/O error, and below the first entry of the commit log. It takes no lock that a send needs.
func (s *Store) ReadTagCodes(topic string, queueID int32, offset int64, dst []TagCode) []TagCode {
	q := s.queues.get(topic, queueID)
	if q == nil {
		return nil
	}
	scratch := tagCodeScratches.Get().(*tagCodeScratch)
	defer tagCodeScratches.Put(scratch)
	entries, got := scratch.entries[:min(len(dst), MaxTagCodes)], 0
	_ = vfs.Guard(func() error { // the caller sees a short read
		for got < len(entries) {
			n, err := q.read(offset+int64(got), entries[got:], scratch.raw[:])
			if err != nil || n == 0 {
				return err
			}
			got += n
		}
		return nil
	})
	for i, u := range entries[:got] {
		if dst[i] = (TagCode{u.phyOffset, int32(u.tagsCode), isExtAddress(u.tagsCode)}); u.isBlank() {
			dst[i].PhyOffset = -1
		}
	}
	return dst[:got]
}
