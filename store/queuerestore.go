// SPDX-License-Identifier: Apache-2.0

// queuerestore.go: rebuilds the consume queues of a topic whose deletion a failover has undone. Java has no equivalent.

package store

import (
	"context"
	"errors"

	"rocketd/protocol/message"
	"rocketd/vfs"
)

// RestoreQueues durably rebuilds the queues of a topic that have an entry in ends, which holds the master's QueueEnds. It
// reads the whole commit log of a slave, and must not run during AppendRaw. After an error the queues may be incomplete.
func (s *Store) RestoreQueues(ctx context.Context, topic string, ends map[int32]int64) error {
	restored := func(q *queue) bool { return ends[q.id] > 0 }
	if err := s.deleteQueues(topic, restored); err != nil {
		return err
	}
	s.log.mu.Lock()
	end := s.log.parsed
	s.log.mu.Unlock()
	err := vfs.Guard(func() error {
		return s.walk(s.log.minOffset(), end, func(v *message.View) error {
			if err := ctx.Err(); err != nil || unsafeString(v.Topic) != topic || ends[v.QueueID] == 0 {
				return err
			}
			return s.restoreEntry(v)
		})
	})
	if err == nil {
		err = s.syncRestored(topic)
	}
	if err != nil {
		return err
	}
	return s.ExtendQueues(map[string]map[int32]int64{topic: ends}) // for the queues whose records have all expired
}

func (s *Store) restoreEntry(v *message.View) error {
	if s.tailEntries.Load() >= int64(s.config().QueueTailMaxUnits) {
		if err := s.awaitTail(); err != nil {
			return err
		}
	}
	tags, _ := message.Property(unsafeString(v.Properties), message.PropTags)
	for {
		stale, err := func() (*queue, error) {
			s.log.mu.Lock()
			defer s.log.mu.Unlock()
			return s.pushRaw(v, tags, new([]Arrival))
		}()
		if stale == nil {
			return err
		}
		if err := s.deleteQueues(stale.topic, func(q *queue) bool { return q == stale }); err != nil {
			return err
		}
	}
}

// syncRestored fsyncs the queues of a topic. Recovery would not rebuild their entries, which precede the checkpoint.
func (s *Store) syncRestored(topic string) error {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	if err := errors.Join(s.dispatchLocked(), s.invalidateList()); err != nil { // recovery empties the queues that a valid list lacks
		return err
	}
	var jobs []syncJob
	for _, q := range s.queues.topic(topic) {
		jobs = q.files.allFiles(jobs) // the flusher may have taken dirty ones, and still wait for their fsync
	}
	return errors.Join(s.queues.sync(jobs), s.failed())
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
