// SPDX-License-Identifier: Apache-2.0

// queuetable.go: all consume queues, by topic and queue id. Lookups take no lock, because the list of a topic's queues
// is copied on each change. Java: ConsumeQueueStore.

package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"

	"rocketd/internal/base/vfs"
	"rocketd/protocol/message"
)

// MaxQueueID is the highest queue id that the store accepts.
const MaxQueueID = 1<<16 - 1

type queueTable struct {
	fs       vfs.FS
	dir      string
	fileSize int64
	opened   openFiles
	light    *lightQueues // if not nil, this table has no topic with the prefix of light queues

	volumes         []vfs.Volume // the file systems to flush with syncfs; if empty, files are fsynced one by one
	syncfsThreshold int          // number of dirty files from which syncfs is used

	needsRenew bool         // the previous process's unflushed data may be only in the page cache and must be written again
	renewed    atomic.Int64 // number of files whose unflushed data was written again

	extDir      string
	extFileSize int64
	extEnabled  bool // new entries get extensions
	extExists   bool // the extension directory exists
	extOf       func(topic string, u cqEntry) ExtUnit

	mu      sync.Mutex                      // serializes adding and removing queues
	all     atomic.Pointer[[]*queue]        // all consume queues, in creation order; replaced under mu
	byTopic *xsync.Map[string, topicQueues] // changed under mu
	removed map[*queue]bool                 // under mu: the queues that current has yet to take out of all
}

// topicQueues is an immutable list of a topic's queues, sorted by id.
type topicQueues []*queue

// search returns the position of a queue, or where it would be inserted.
func (qs topicQueues) search(id int32) (at int, found bool) {
	if id >= 0 && int(id) < len(qs) && qs[id].id == id { // ids rarely have gaps, so this saves the cache misses of a search
		return int(id), true
	}
	return slices.BinarySearchFunc(qs, id, func(q *queue, id int32) int { return cmp.Compare(q.id, id) })
}

// with returns a copy of the list that includes the new queue q.
func (qs topicQueues) with(q *queue) topicQueues {
	at, _ := qs.search(q.id)
	return slices.Concat(qs[:at], topicQueues{q}, qs[at:])
}

func newQueueTable(fsys vfs.FS, dir string, fileSize int64, maxOpen func() int) *queueTable {
	t := &queueTable{
		fs: fsys, dir: dir, fileSize: fileSize, opened: openFiles{limit: maxOpen}, syncfsThreshold: syncfsThreshold,
		byTopic: xsync.NewMap[string, topicQueues](), removed: map[*queue]bool{},
	}
	t.all.Store(&[]*queue{})
	return t
}

// topic returns the queues of a topic.
func (t *queueTable) topic(topic string) topicQueues {
	qs, _ := t.byTopic.Load(topic)
	return qs
}

// get returns a consume queue or a light queue, or nil.
func (t *queueTable) get(topic string, id int32) *queue {
	qs := t.topic(topic)
	if at, found := qs.search(id); found {
		return qs[at]
	}
	if id == 0 && t.light.owns(topic) {
		if light := t.light.get(topic); light != nil {
			return &light.queue
		}
	}
	return nil
}

// ensure returns a queue, and creates it if necessary. Topic and id become a path, so they are validated here
// regardless of checks by callers.
func (t *queueTable) ensure(topic string, id int32) (*queue, error) {
	if q := t.get(topic, id); q != nil {
		return q, nil
	}
	if !message.SafeName(topic) || id < 0 || id > MaxQueueID {
		return nil, fmt.Errorf("%w: topic %.64q queue %d is not a valid consume queue path", ErrMessageIllegal, topic, id)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if q := t.get(topic, id); q != nil {
		return q, nil
	}
	topic = t.internTopic(topic)
	q := t.newQueue(topic, id)
	if t.extEnabled {
		q.files.ext = t.newExt(topic, strconv.Itoa(int(id)), true)
	}
	t.byTopic.Store(topic, t.topic(topic).with(q))
	all := append(*t.all.Load(), q)
	t.all.Store(&all)
	return q, nil
}

// internTopic returns a copy of the topic name that all its queues share. The argument may be a substring of a much
// larger request, which must not be retained.
func (t *queueTable) internTopic(topic string) string {
	if qs := t.topic(topic); len(qs) > 0 {
		return qs[0].topic
	}
	return strings.Clone(topic)
}

// remove takes the matching queues of a topic out of the table and returns them.
func (t *queueTable) remove(topic string, match func(q *queue) bool) map[int32]*queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	removed := map[int32]*queue{}
	var kept topicQueues
	for _, q := range t.topic(topic) {
		if match(q) {
			removed[q.id], t.removed[q] = q, true
		} else {
			kept = append(kept, q)
		}
	}
	if len(kept) == 0 {
		t.byTopic.Delete(topic)
	} else {
		t.byTopic.Store(kept[0].topic, kept)
	}
	return removed
}

// current returns all queues in creation order. It drops the removed ones, so that a deletion need not copy the list.
func (t *queueTable) current() []*queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.removed) > 0 {
		all := slices.DeleteFunc(slices.Clone(*t.all.Load()), func(q *queue) bool { return t.removed[q] })
		t.all.Store(&all)
		clear(t.removed)
	}
	return *t.all.Load()
}

// topics returns the names of all topics, sorted.
func (t *queueTable) topics() []string {
	var names []string
	for name := range t.byTopic.All() {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// each calls fn for every queue in creation order, until fn returns an error.
func (t *queueTable) each(fn func(q *queue) error) error {
	for _, q := range t.current() {
		if err := fn(q); err != nil {
			return err
		}
	}
	return nil
}

func (t *queueTable) close() error {
	return errors.Join(t.each(func(q *queue) error { return q.files.close() }), t.closeVolumes())
}
