// SPDX-License-Identifier: Apache-2.0

// Package meta holds the Broker's metadata: topics, consumer groups, request modes, consumer offsets, delay offsets and
// filters. Package table persists them as JSON files.
//
// topics.go: topics.json, the Broker's topics and the tombstones of deleted ones. Java: TopicConfigManager.
package meta

import (
	"errors"
	"maps"
	"sync"

	"rocketd/compat/fastjson"
	"rocketd/protocol"
	"rocketd/table"
)

// Topics is the table of topics. Its values are immutable: modify a copy and Put it.
type Topics struct {
	*table.Records[protocol.TopicConfig]
	light     bool // see EnableLightQueues
	removedMu sync.Mutex
	removed   map[string]int64 // tombstones: deleted topic -> commit log offset at its deletion; copy on write
	pending   map[string]int64 // the next value of removed if it could not be written, or nil
}

// NewTopics returns an empty table backed by f.
func NewTopics(f *table.File) *Topics {
	t := &Topics{Records: table.NewRecords(f, "topicConfigTable", func(t *protocol.TopicConfig) *string { return &t.TopicName })}
	t.Also("removedTopics", false, func(text fastjson.Raw) error { return fastjson.Unmarshal(text, &t.removed) })
	return t
}

// Removed returns the tombstones: for each deleted topic, the commit log offset below which its messages must stay
// invisible, even if consume queues are rebuilt. Names with an '@' are not topics; the Broker uses them for deleted
// groups. The result must not be modified.
func (t *Topics) Removed() map[string]int64 {
	t.removedMu.Lock()
	defer t.removedMu.Unlock()
	return t.removed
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
	return t.changeRemoved(func(removed map[string]int64) {
		maps.DeleteFunc(removed, func(_ string, end int64) bool { return end <= first })
		removed[topic] = end
	})
}

// SaveRemoved persists the tombstones that could not be written before, if there are any.
func (t *Topics) SaveRemoved() error {
	t.removedMu.Lock()
	saved := t.pending == nil
	t.removedMu.Unlock()
	if saved {
		return nil
	}
	return t.changeRemoved(func(map[string]int64) {})
}

// Save is Records.Save, and also persists pending tombstones.
func (t *Topics) Save() error { return errors.Join(t.SaveRemoved(), t.Records.Save()) }

// CutRemoved lowers tombstones to logEnd after the commit log was truncated, so that they do not cover new messages.
func (t *Topics) CutRemoved(logEnd int64) error {
	return t.changeRemoved(func(removed map[string]int64) {
		for topic, end := range removed {
			removed[topic] = min(end, logEnd)
		}
	})
}

// FollowRemoved replaces the tombstones with the master's, whose commit log offsets are the same.
func (t *Topics) FollowRemoved(master map[string]int64) error {
	return t.changeRemoved(func(removed map[string]int64) {
		clear(removed)
		maps.Copy(removed, master)
	})
}

func (t *Topics) changeRemoved(edit func(removed map[string]int64)) error {
	t.removedMu.Lock()
	defer t.removedMu.Unlock()
	next := map[string]int64{}
	if t.pending != nil {
		next = t.pending
	} else {
		maps.Copy(next, t.removed)
	}
	if edit(next); maps.Equal(next, t.removed) {
		t.pending = nil
		return nil
	}
	t.pending = next
	text, err := fastjson.Marshal(next)
	if err == nil {
		err = t.PutAlso(text)
	}
	if err == nil {
		t.removed, t.pending = next, nil
	}
	return err
}
