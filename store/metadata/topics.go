// SPDX-License-Identifier: Apache-2.0

// Package metadata holds the Broker's metadata: topics, consumer groups, request modes, consumer offsets, delay offsets and
// filters. Package jsontable persists them as JSON files.
//
// topics.go: topics.json, the Broker's topics and the tombstones of deleted ones. Java: TopicConfigManager.
package metadata

import (
	"errors"
	"maps"
	"math"
	"strings"
	"sync"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol"
)

// Topics is the table of topics. Its values are immutable: modify a copy and Put it.
type Topics struct {
	*jsontable.Records[protocol.TopicConfig]
	light bool // see EnableLightQueues

	removedMu sync.Mutex
	removed   map[string]int64  // tombstones: deleted topic -> commit log offset at its deletion
	snapshot  map[string]int64  // the result of Removed; nil after a change
	pending   map[string]*int64 // changes of removed that are not written yet; a nil value deletes
	lowest    int64             // no tombstone has a lower offset
}

// NewTopics returns an empty table backed by f.
func NewTopics(f *jsontable.File) *Topics {
	t := &Topics{Records: jsontable.NewRecords(f, "topicConfigTable", func(t *protocol.TopicConfig) *string { return &t.TopicName })}
	t.Also("removedTopics", false, func(text fastjson.Raw) error {
		t.removed, t.snapshot = nil, nil
		return fastjson.Unmarshal(text, &t.removed)
	})
	return t
}

// Removed returns the tombstones: for each deleted topic, the commit log offset below which its messages must stay
// invisible, even if consume queues are rebuilt. Names with an '@' are not topics; the Broker uses them for deleted
// groups. The result must not be modified.
func (t *Topics) Removed() map[string]int64 {
	t.removedMu.Lock()
	defer t.removedMu.Unlock()
	if t.snapshot == nil {
		t.snapshot = maps.Clone(t.removed)
	}
	return t.snapshot
}

// Tombstone returns one entry of Removed, without copying the others.
func (t *Topics) Tombstone(name string) (end int64, ok bool) {
	t.removedMu.Lock()
	defer t.removedMu.Unlock()
	end, ok = t.removed[name]
	return end, ok
}

// Mark returns a version string that changes whenever a topic or a tombstone changes.
func (t *Topics) Mark() string {
	t.removedMu.Lock() // wait for a change that is saved but not yet visible in memory
	defer t.removedMu.Unlock()
	return t.Records.Mark()
}

// Remove persists a tombstone for a topic's messages below the commit log offset end. It also drops the tombstones at
// or below first, the start of the commit log. After an error the change stays pending, like that of an entry.
func (t *Topics) Remove(topic string, first, end int64) error {
	return t.changeRemoved(func() {
		if t.lowest <= first {
			t.lowest = math.MaxInt64
			t.eachTombstone(func(name string, end int64) {
				if end <= first {
					t.pending[name] = nil
				} else {
					t.lowest = min(t.lowest, end)
				}
			})
		}
		t.setTombstone(topic, end)
	})
}

// SaveRemoved persists the tombstones that could not be written before, if there are any.
func (t *Topics) SaveRemoved() error { return t.changeRemoved(func() {}) }

// Save is Records.Save, and also persists pending tombstones.
func (t *Topics) Save() error { return errors.Join(t.SaveRemoved(), t.Records.Save()) }

// CutRemoved lowers tombstones to logEnd after the commit log was truncated, so that they do not cover new messages.
func (t *Topics) CutRemoved(logEnd int64) error {
	return t.changeRemoved(func() {
		t.eachTombstone(func(name string, end int64) { t.setTombstone(name, min(end, logEnd)) })
	})
}

// FollowRemoved replaces the tombstones with the master's, whose commit log offsets are the same.
func (t *Topics) FollowRemoved(master map[string]int64) error {
	return t.changeRemoved(func() {
		t.eachTombstone(func(name string, _ int64) {
			if _, kept := master[name]; !kept {
				t.pending[name] = nil
			}
		})
		for name, end := range master {
			t.setTombstone(name, end)
		}
	})
}

// eachTombstone visits the tombstones as they are after the pending changes. fn may change the current one.
func (t *Topics) eachTombstone(fn func(name string, end int64)) {
	for name, end := range t.pending {
		if end != nil {
			fn(name, *end)
		}
	}
	for name, end := range t.removed {
		if _, changed := t.pending[name]; !changed {
			fn(name, end)
		}
	}
}

func (t *Topics) setTombstone(name string, end int64) {
	_, changed := t.pending[name]
	if old, ok := t.removed[name]; changed || !ok || old != end {
		t.pending[strings.Clone(name)], t.lowest = new(end), min(t.lowest, end)
	}
}

// changeRemoved lets edit add to t.pending, and then persists and applies all pending changes.
func (t *Topics) changeRemoved(edit func()) error {
	t.removedMu.Lock()
	defer t.removedMu.Unlock()
	if t.pending == nil {
		t.pending = map[string]*int64{}
	}
	if edit(); len(t.pending) == 0 {
		return nil
	}
	if err := t.PatchAlso(t.pending); err != nil {
		return err
	}
	if t.removed == nil {
		t.removed = map[string]int64{}
	}
	for name, end := range t.pending {
		if end == nil {
			delete(t.removed, name)
		} else {
			t.removed[name] = *end
		}
	}
	t.pending, t.snapshot = nil, nil
	return nil
}
