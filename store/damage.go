// SPDX-License-Identifier: Apache-2.0

// damage.go: verifies each record before the store hands it out. Only replication reads unverified bytes, because the commit
// logs of a group must be identical. Deviation: Java verifies a body only during recovery.

package store

import (
	"errors"
	"fmt"
	"sync"

	"rocketd/protocol/message"
)

// DamagedError means that a record's body does not match its CRC. It wraps ErrNotFound, so a reader that skips deleted
// messages skips this one too.
type DamagedError struct {
	// Header is the message without its body. It identifies the message, and must not be delivered.
	Header *message.Message
}

func (e *DamagedError) Error() string {
	m := e.Header
	return fmt.Sprintf("the body of the message at offset %d in queue %d of %s does not match its CRC (commit log offset %d)",
		m.QueueOffset, m.QueueID, m.Topic, m.PhyOffset)
}

func (e *DamagedError) Unwrap() error { return ErrNotFound }

// HeaderOnly takes the result of Message, and accepts a damaged record. It is for callers that neither read nor copy the body.
func HeaderOnly(m *message.Message, err error) (*message.Message, error) {
	if damaged, ok := errors.AsType[*DamagedError](err); ok {
		return damaged.Header, nil
	}
	return m, err
}

// offsetSet is a set of commit log offsets. The zero value is empty.
type offsetSet struct{ offsets sync.Map }

// add reports whether the offset is new.
func (s *offsetSet) add(phyOffset int64) bool {
	_, known := s.offsets.LoadOrStore(phyOffset, nil)
	return !known
}

func (s *offsetSet) has(phyOffset int64) bool {
	_, known := s.offsets.Load(phyOffset)
	return known
}

// knownDamage keeps a damaged record from being reported at every read.
type knownDamage struct {
	logged     offsetSet
	unarchived offsetSet // left out of the archive
}

// verify returns a *DamagedError if a record's body does not match its CRC, and ErrNotFound if its lengths contradict each
// other. It logs each damaged record once.
func (s *Store) verify(rec []byte) error {
	var v message.View
	cause := v.Parse(rec, true)
	if cause == nil {
		return nil
	}
	// A client can name the offset of bytes inside a body. Those prove no damage.
	genuine := v.PhyOffset < s.log.minOffset() || s.isQueued(&v)
	if genuine && s.damage.logged.add(v.PhyOffset) {
		s.deps.Log.Error().Err(cause).Bytes("topic", v.Topic).Int32("queue", v.QueueID).Int64("offset", v.QueueOffset).Int64("phyOffset", v.PhyOffset).
			Msg("a stored message is damaged and will not be delivered; check the disk, and restore the file from a replica or backup")
	}
	header := new(message.Message)
	if err := message.DecodeRecord(rec, header); err != nil {
		return ErrNotFound
	}
	header.Body = nil
	return &DamagedError{header}
}

// verified returns the result of a read, unless its record is damaged.
func (s *Store) verified(rec []byte, err error) ([]byte, error) {
	if err == nil {
		err = s.verify(rec)
	}
	if err != nil {
		return nil, err
	}
	return rec, nil
}
