// SPDX-License-Identifier: Apache-2.0

// queuedelete.go: deletes consume queues, in memory and on disk.

package store

import (
	"maps"
	"path"
	"slices"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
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
	return s.DeleteTopicQueues(topic, func(int64) error { return nil })
}

// DeleteTopicQueues is DeleteTopic for a topic that is not a light queue. If the topic has anything to delete, it calls
// record with the commit log offset that separates the deleted messages from later ones. The files are removed only
// after record has succeeded, so a deletion that fails can be retried even after a restart.
func (s *Store) DeleteTopicQueues(topic string, record func(logEnd int64) error) error {
	if !message.SafeName(topic) {
		return ErrMessageIllegal
	}
	s.dispatch.mu.Lock()
	found, logEnd, err := s.detachQueues(topic, anyQueue)
	if err == nil && !found {
		if found, err = vfs.Exists(s.disk, path.Join(s.queues.dir, topic)); found {
			s.dispatch.leftovers.add(topic, nil)
		}
	}
	s.dispatch.mu.Unlock()
	if err != nil || !found {
		return err
	}
	if err := record(logEnd); err != nil {
		return err
	}
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	return s.removeLeftovers(topic, anyQueue)
}

// HasQueues reports whether a topic has consume queues, or files of deleted ones that could not be removed yet.
func (s *Store) HasQueues(topic string) bool {
	return len(s.queues.topic(topic)) > 0 || s.dispatch.leftovers.has(topic)
}

// DropBefore deletes the consume queues of a topic whose messages all precede phyOffset in the commit log. Files that
// cannot be removed are only logged: they are no longer served, and must not prevent a start or a promotion.
func (s *Store) DropBefore(topic string, phyOffset int64) error {
	old := func(q *queue) bool {
		u, ok := q.entry(q.end.Load() - 1)
		return ok && u.valid() && !u.isBlank() && u.phyOffset < phyOffset
	}
	if !slices.ContainsFunc(s.queues.topic(topic), old) {
		return nil
	}
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	if _, _, err := s.detachQueues(topic, old); err != nil {
		return err
	}
	if err := s.removeLeftovers(topic, anyQueue); err != nil {
		s.deps.Log.Error().Err(err).Str("topic", topic).Msg("failed to remove the consume queue files of a deleted topic")
	}
	return nil
}

func anyQueue(*queue) bool { return true }

func (s *Store) deleteQueues(topic string, match func(q *queue) bool) error {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	if _, _, err := s.detachQueues(topic, match); err != nil {
		return err
	}
	return s.removeLeftovers(topic, anyQueue)
}

// detachQueues moves the matching queues of a topic from the queue table to the leftovers. It returns whether the topic
// has leftovers now, and the end of the commit log at that moment. The caller holds s.dispatch.mu.
func (s *Store) detachQueues(topic string, match func(q *queue) bool) (found bool, logEnd int64, err error) {
	if err := s.invalidateList(); err != nil {
		return false, 0, err
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	queues := slices.Collect(maps.Values(s.queues.remove(topic, match)))
	isGone := func(q *queue) bool { return q.deleted }
	for _, q := range queues {
		q.deleted = true
		s.tailEntries.Add(q.written - q.end.Load())
	}
	s.dirty = slices.DeleteFunc(s.dirty, isGone)
	s.dispatch.taken = slices.DeleteFunc(s.dispatch.taken, isGone)
	if len(queues) > 0 {
		s.dispatch.leftovers.add(topic, queues)
	}
	return s.dispatch.leftovers.has(topic), s.log.appended.Load(), nil
}
