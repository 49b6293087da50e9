// SPDX-License-Identifier: Apache-2.0

// queuedelete.go: deletes consume queues, in memory and on disk.

package store

import (
	"errors"
	"io/fs"
	"path"
	"slices"

	"rocketd/protocol/message"
	"rocketd/vfs"
)

// DeleteTopic deletes the consume queues of a topic, in memory and on disk. The records stay in the commit log until
// retention deletes their segments.
func (s *Store) DeleteTopic(topic string) error {
	if s.light.owns(topic) {
		for q, ok := s.LightQueue(topic); ok; q, ok = s.LightQueue(topic) {
			if deleted, err := s.DeleteLightQueues([]LightQueue{q}); err != nil || len(deleted) > 0 {
				return err
			}
		}
		return nil
	}
	_, err := s.DeleteTopicQueues(topic)
	return err
}

// DeleteTopicQueues is DeleteTopic for a topic that is not a light queue. It also returns the commit log offset that
// separates the deleted messages from later ones, or 0 if it has deleted no queue. That offset is valid despite an
// error, after which another call removes the remaining files.
func (s *Store) DeleteTopicQueues(topic string) (logEnd int64, err error) {
	if !message.SafeName(topic) {
		return 0, ErrMessageIllegal
	}
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	queues, logEnd, err := s.detachQueues(topic, func(*queue) bool { return true })
	if err != nil {
		return 0, err
	}
	if len(queues) == 0 {
		if left, err := vfs.Exists(s.disk, path.Join(s.queues.dir, topic)); !left {
			return 0, err
		}
		logEnd = 0
	}
	return logEnd, s.removeQueueFiles(topic, queues)
}

// DropBefore deletes the consume queues of a topic whose messages all precede phyOffset in the commit log.
func (s *Store) DropBefore(topic string, phyOffset int64) error {
	old := func(q *queue) bool {
		u, ok := q.entry(q.end.Load() - 1)
		return ok && u.valid() && !u.isBlank() && u.phyOffset < phyOffset
	}
	for _, q := range s.queues.topic(topic) {
		if old(q) {
			return s.deleteQueues(topic, old)
		}
	}
	return nil
}

func (s *Store) deleteQueues(topic string, match func(q *queue) bool) error {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	queues, _, err := s.detachQueues(topic, match)
	if len(queues) == 0 {
		return err
	}
	return s.removeQueueFiles(topic, queues)
}

// detachQueues removes the matching queues of a topic from memory, and returns them with the end of the commit log at
// that moment. The caller holds s.dispatch.mu.
func (s *Store) detachQueues(topic string, match func(q *queue) bool) (queues map[int32]*queue, logEnd int64, err error) {
	if err := s.invalidateList(); err != nil {
		return nil, 0, err
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	queues = s.queues.remove(topic, match)
	isGone := func(q *queue) bool { return q.deleted }
	for _, q := range queues {
		q.deleted = true
		s.tailEntries.Add(q.written - q.end.Load())
	}
	s.dirty = slices.DeleteFunc(s.dirty, isGone)
	s.dispatch.taken = slices.DeleteFunc(s.dispatch.taken, isGone)
	return queues, s.log.appended.Load(), nil
}

// removeQueueFiles removes the files of detached queues, and the topic's directories if it has no other queue. The
// caller holds s.dispatch.mu.
func (s *Store) removeQueueFiles(topic string, queues map[int32]*queue) (err error) {
	var dirs, extDirs []string
	for _, q := range queues {
		err = errors.Join(err, q.files.close())
		if dirs = append(dirs, q.files.dir); q.files.ext != nil {
			extDirs = append(extDirs, q.files.ext.files.dir)
		}
	}
	if err != nil {
		return err
	}
	parent := path.Join(s.queues.dir, topic)
	if len(s.queues.topic(topic)) == 0 {
		parent, dirs, extDirs = s.queues.dir, []string{parent}, []string{path.Join(s.queues.extDir, topic)}
	}
	for _, dir := range slices.Concat(extDirs, dirs) {
		if err := vfs.RemoveAll(s.disk, dir); err != nil {
			return err
		}
	}
	// the directory is missing if no queue was written yet
	if err := s.disk.SyncDir(parent); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
