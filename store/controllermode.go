// SPDX-License-Identifier: Apache-2.0

// controllermode.go: what a Broker in controller mode needs from the store: the confirm offset in the checkpoint, and
// records to compare with the master's. Java: CommitLog.setConfirmOffset.

package store

import (
	"errors"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// CheckpointConfirmOffset keeps the checkpoint's confirm offset at the last fsynced record boundary from now on. A Java
// Broker in controller mode resumes building consume queues there (docs/format/checkpoint.md).
func (s *Store) CheckpointConfirmOffset() {
	s.checkpoint.mu.Lock()
	defer s.checkpoint.mu.Unlock()
	s.checkpoint.controllerMode = true
}

// setConfirm sets the confirm offset in controller mode.
func (c *checkpoint) setConfirm(flushed int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.controllerMode {
		c.confirm = flushed
	}
}

// RecordBefore returns a copy of the last complete record that starts before phyOffset and its offset, or nil if there
// is none.
func (s *Store) RecordBefore(phyOffset int64) (record []byte, at int64, err error) {
	l := s.log
	l.mu.Lock()
	end := l.parsed
	l.mu.Unlock()
	if phyOffset = min(phyOffset, end); phyOffset <= l.minOffset() {
		return nil, 0, nil
	}
	at, errPassed := int64(-1), errors.New("passed the offset")
	err = vfs.Guard(func() error {
		return s.walk(max(s.recordBefore(phyOffset), l.minOffset()), end, func(v *message.View) error {
			if v.PhyOffset >= phyOffset {
				return errPassed
			}
			at = v.PhyOffset
			return nil
		})
	})
	if err != nil && !errors.Is(err, errPassed) {
		return nil, 0, err
	}
	if at < 0 {
		return nil, 0, nil
	}
	record, err = s.RawRecord(at)
	return record, at, err
}

// CommitLogFileSize returns the size of a commit log file, which is that of the existing files if there are any.
func (s *Store) CommitLogFileSize() int64 { return s.log.fileSize }
