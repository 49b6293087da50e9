// SPDX-License-Identifier: Apache-2.0

// queuerestore.go: restores a slave's consume queue after a failover has undone the deletion of its topic. The entries come
// from the master, because a scan of the commit log would take time in proportion to all topics. Java has no equivalent.

package store

import (
	"errors"

	"rocketd/protocol/message"
)

// RestoreQueue durably replaces a slave's queue with the master's entries in [first, end), whose records must not be beyond
// the commit log. fetch returns at least one entry from an offset on. It must not run during AppendRaw, and an error can
// leave the queue incomplete.
func (s *Store) RestoreQueue(topic string, id int32, first, end int64, fetch func(offset int64) ([]QueueUnit, error)) error {
	if err := s.deleteQueues(topic, func(q *queue) bool { return q.id == id }); err != nil {
		return err
	}
	for offset := first; offset < end; {
		units, err := fetch(offset)
		if err != nil {
			return err
		}
		for _, unit := range units[:min(int64(len(units)), end-offset)] {
			if err := s.restoreEntry(topic, id, offset, unit); err != nil {
				return err
			}
			offset++
		}
		if err := s.dispatchAll(); err != nil {
			return err
		}
	}
	if err := s.syncRestored(topic, id); err != nil {
		return err
	}
	return s.ExtendQueues(map[string]map[int32]int64{topic: {id: end}}) // in case that all its records have expired
}

func (s *Store) restoreEntry(topic string, id int32, offset int64, unit QueueUnit) error {
	u := cqEntry{phyOffset: unit.PhyOffset, size: unit.Size, tagsCode: unit.TagsCode}
	if isExtAddress(u.tagsCode) { // the master has lost the extension
		if record, err := s.RawRecord(u.phyOffset); err == nil {
			u.tagsCode = tagsCodeOf(message.RecordProperties(record))
		}
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	q := s.queues.get(topic, id)
	if q == nil {
		if u.isBlank() || s.removed(u) {
			return nil
		}
		var err error
		if q, err = s.queues.ensure(topic, id); err != nil {
			return err
		}
		q.min.Store(offset)
		q.resetTo(offset)
	}
	q.push(u)
	q.publish()
	s.markDirty(q, 1)
	return nil
}

// syncRestored fsyncs a queue. Recovery would not rebuild its entries, which precede the checkpoint.
func (s *Store) syncRestored(topic string, id int32) error {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	q := s.queues.get(topic, id)
	if err := s.invalidateList(); err != nil || q == nil { // recovery empties the queues that a valid list lacks
		return err
	}
	return errors.Join(s.queues.sync(q.files.allFiles(nil)), s.failed()) // the flusher may still wait for the dirty files
}

// allFiles appends a job for each file, extensions first.
func (f *queueFiles) allFiles(jobs []syncJob) []syncJob {
	if f.ext != nil {
		jobs = f.ext.files.allFiles(jobs)
	}
	for _, file := range *f.list.Load() {
		jobs = append(jobs, syncJob{files: f, file: file, syncDir: true})
	}
	return jobs
}
