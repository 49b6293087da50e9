// SPDX-License-Identifier: Apache-2.0

// queuedelete.go: deletes consume queues, in memory and on disk.

package store

import (
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"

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
	found, logEnd, err := s.detachQueues(topic, func(*queue) bool { return true })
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
	return s.removeLeftovers(topic)
}

// HasQueues reports whether a topic has consume queues, or files of deleted ones that could not be removed yet.
func (s *Store) HasQueues(topic string) bool {
	return len(s.queues.topic(topic)) > 0 || s.dispatch.leftovers.has(topic)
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
	if _, _, err := s.detachQueues(topic, match); err != nil {
		return err
	}
	return s.removeLeftovers(topic)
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

// leftovers holds, by topic, the deleted queues whose files are not removed yet. No queue of such a topic is written,
// because a new one would inherit the old entries. No queue list is saved either, so that the next start finds the files.
// Writers hold the dispatch lock.
type leftovers struct {
	mu      sync.Mutex
	byTopic map[string][]*queue
}

func (l *leftovers) add(topic string, queues []*queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byTopic == nil {
		l.byTopic = map[string][]*queue{}
	}
	l.byTopic[topic] = append(l.byTopic[topic], queues...)
}

func (l *leftovers) has(topic string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.byTopic[topic]
	return ok
}

func (l *leftovers) forget(topic string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byTopic, topic)
}

// removeLeftovers removes the files of a topic's deleted queues, and the topic's directories if it has no other queue.
// The caller holds s.dispatch.mu.
func (s *Store) removeLeftovers(topic string) (err error) {
	queues, ok := s.dispatch.leftovers.byTopic[topic]
	if !ok {
		return nil
	}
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
	if err := s.disk.SyncDir(parent); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.dispatch.leftovers.forget(topic)
	return nil
}
