// SPDX-License-Identifier: Apache-2.0

// queueleftovers.go: removes the files of deleted consume queues, and remembers them until that has succeeded.

package store

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"sync"

	"rocketd/internal/base/vfs"
)

// leftovers holds, by topic, the deleted queues whose files are not removed yet. A new queue with the same id
// removes them before its first write, or it would inherit the old entries. No queue list is saved meanwhile, so that the
// next start finds the files. Writers hold the dispatch lock.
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

func (l *leftovers) forget(topic string, match func(q *queue) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byTopic[topic] = slices.DeleteFunc(l.byTopic[topic], match); len(l.byTopic[topic]) == 0 {
		delete(l.byTopic, topic)
	}
}

// removeLeftovers removes the files of a topic's matching deleted queues, or the topic's directories if it has no other
// queue. The caller holds s.dispatch.mu.
func (s *Store) removeLeftovers(topic string, match func(q *queue) bool) (err error) {
	queues, ok := s.dispatch.leftovers.byTopic[topic]
	if !ok || len(queues) > 0 && !slices.ContainsFunc(queues, match) {
		return nil
	}
	var dirs, extDirs []string
	for _, q := range queues {
		if !match(q) {
			continue
		}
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
	s.dispatch.leftovers.forget(topic, match)
	return nil
}
