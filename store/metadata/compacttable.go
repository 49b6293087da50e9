// SPDX-License-Identifier: Apache-2.0

// compacttable.go: a table of offsets that stays small with very many light queues. Their offsets are kept apart, by
// group, so that they need no map each and scans of ordinary topics do not visit them.

package metadata

import (
	"iter"
	"maps"
	"strings"

	"rocketd/internal/base/pairs"
)

// queueTable maps a topic and group to an offset per queue id.
type queueTable = map[offsetKey]map[int32]int64

// compactTable has each key in one of its two maps. The shard's lock guards it.
type compactTable struct {
	plain queueTable
	keys  *pairs.Index // gets the keys that are added to plain
	// light has, by group and topic, the keys of light queues with an offset in queue 0 only. The values are pointers
	// because assigning to a map also replaces the key, and the caller's string may keep a whole request in memory.
	light map[string]map[string]*int64
	// movedBack, if set, is called when an offset in light is created or lowered.
	movedBack func(group, topic string)
}

func newCompactTable(keys *pairs.Index) *compactTable {
	return &compactTable{plain: queueTable{}, keys: keys, light: map[string]map[string]*int64{}}
}

func (t *compactTable) lightOffset(key offsetKey) *int64 {
	if len(t.light) == 0 {
		return nil
	}
	return t.light[key.group][key.topic]
}

func (t *compactTable) get(key offsetKey, queueID int32) (int64, bool) {
	if p := t.lightOffset(key); p != nil && queueID == 0 {
		return *p, true
	}
	offset, ok := t.plain[key][queueID]
	return offset, ok
}

// queues returns a copy of a key's offsets, or nil.
func (t *compactTable) queues(key offsetKey) map[int32]int64 {
	if p := t.lightOffset(key); p != nil {
		return map[int32]int64{0: *p}
	}
	return maps.Clone(t.plain[key])
}

func (t *compactTable) set(key offsetKey, queueID int32, offset int64) {
	if !isLight(key.topic) {
		setIndexed(t.keys, t.plain, key, queueID, offset)
		return
	}
	p := t.lightOffset(key)
	back := p == nil || offset < *p
	switch {
	case queueID != 0 || p == nil && t.plain[key] != nil:
		if p != nil {
			t.delete(key)
			setIndexed(t.keys, t.plain, key, 0, *p)
		}
		setIndexed(t.keys, t.plain, key, queueID, offset)
	case p != nil:
		*p = offset
	default:
		topics := t.light[key.group]
		if topics == nil {
			topics = map[string]*int64{}
			t.light[strings.Clone(key.group)] = topics
		}
		topics[strings.Clone(key.topic)] = new(offset)
	}
	if back && t.movedBack != nil {
		t.movedBack(key.group, key.topic)
	}
}

// load sets the offsets of a key that the table does not have yet. It may keep queues.
func (t *compactTable) load(key offsetKey, queues map[int32]int64) {
	if offset, ok := queues[0]; ok && len(queues) == 1 && isLight(key.topic) {
		t.set(key, 0, offset)
	} else {
		t.plain[key] = queues
		t.keys.Add(key.topic, key.group)
	}
}

// take removes an offset and returns it.
func (t *compactTable) take(key offsetKey, queueID int32) (int64, bool) {
	if p := t.lightOffset(key); p != nil && queueID == 0 {
		t.delete(key)
		return *p, true
	}
	return take(t.plain, key, queueID)
}

func (t *compactTable) delete(key offsetKey) {
	delete(t.plain, key)
	if delete(t.light[key.group], key.topic); len(t.light[key.group]) == 0 {
		delete(t.light, key.group)
	}
}

// deleteLight deletes the keys of these topics from light.
func (t *compactTable) deleteLight(names map[string]bool) {
	for group, topics := range t.light {
		if len(topics) < len(names) {
			maps.DeleteFunc(topics, func(topic string, _ *int64) bool { return names[topic] })
		} else {
			for name := range names {
				delete(topics, name)
			}
		}
		if len(topics) == 0 {
			delete(t.light, group)
		}
	}
}

func (t *compactTable) len() int {
	n := len(t.plain)
	for _, topics := range t.light {
		n += len(topics)
	}
	return n
}

// offsetSeq yields keys with their offsets by queue id. The loop must neither change nor keep that map.
type offsetSeq = iter.Seq2[offsetKey, map[int32]int64]

// all yields every key. The loop may set and delete offsets of the current key.
func (t *compactTable) all(yield func(offsetKey, map[int32]int64) bool) {
	for key, queues := range t.plain {
		if !yield(key, queues) {
			return
		}
	}
	if len(t.light) == 0 {
		return
	}
	queues := map[int32]int64{}
	for group, topics := range t.light {
		for topic, offset := range topics {
			if queues[0] = *offset; !yield(offsetKey{topic: topic, group: group}, queues) {
				return
			}
		}
	}
}
