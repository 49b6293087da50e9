// SPDX-License-Identifier: Apache-2.0

// declared.go: gives the groups that have consume.topics a backlog before their first start (metadata.Offsets.Declare).
// Deviation: docs/reference/differences.md, offset-at-creation.

package offsetreset

import (
	"slices"
	"sync"

	"rocketd/internal/base/pairs"
	"rocketd/internal/model/attribute"
	"rocketd/protocol"
)

// declaredGroups is the state from which the declared offsets were derived.
type declaredGroups struct {
	pairs pairs.Index // includes the topics that do not exist

	mu     sync.Mutex // held while offsets are derived
	groups map[string]*protocol.GroupConfig
	tables string // the versions of the topics and groups at the last declareAll
}

// declareAfterChanges catches the changes that no request has made, as on a slave.
func (t *Tracker) declareAfterChanges() {
	tables := t.deps.Topics.Mark() + " " + t.deps.Groups.Mark()
	d := &t.declared
	d.mu.Lock()
	changed := tables != d.tables
	d.tables = tables
	d.mu.Unlock()
	if changed {
		t.declareAll()
	}
}

func (t *Tracker) declareAll() {
	var names []string
	groups, _ := t.deps.Groups.All()
	for name, cfg := range groups {
		if cfg.Attributes[attribute.ConsumeTopics] != "" {
			names = append(names, name)
		}
	}
	t.declared.mu.Lock()
	for name := range t.declared.groups {
		names = append(names, name)
	}
	t.declared.mu.Unlock()
	slices.Sort(names)
	t.declare(slices.Compact(names)...)
}

// declare derives the declared offsets of some groups, which may have been deleted.
func (t *Tracker) declare(groups ...string) {
	for _, group := range groups {
		t.declareGroup(group)
	}
}

func (t *Tracker) declareGroup(group string) {
	d := &t.declared
	d.mu.Lock()
	defer d.mu.Unlock()
	var topics []string
	cfg, ok := t.deps.Groups.Get(group)
	if ok && cfg.Attributes[attribute.ConsumeFrom] != attribute.Latest { // which is owed nothing before its start
		topics = declaredTopics(cfg)
	}
	for _, topic := range d.pairs.Topics(group) {
		if !slices.Contains(topics, topic) {
			d.pairs.Remove(topic, group)
			t.deps.Offsets.Declare(group, topic, nil)
		}
	}
	changed := d.groups[group] != cfg
	if delete(d.groups, group); len(topics) == 0 {
		return
	}
	if d.groups == nil {
		d.groups = map[string]*protocol.GroupConfig{}
	}
	d.groups[group] = cfg
	for _, topic := range topics {
		d.pairs.Add(topic, group)
		t.deps.Offsets.Declare(group, topic, t.declaredOffsets(group, topic, changed))
	}
}

// declaredOffsets returns a group's declared offsets in a topic. Unless the group has changed, those that it has stay, so that
// messages which retention has deleted since are reported.
func (t *Tracker) declaredOffsets(group, name string, changed bool) map[int32]int64 {
	topic, ok := t.deps.Topics.Get(name)
	_, broadcasts := t.deps.Offsets.Query(group+BroadcastSuffix, name, 0)
	if !ok || broadcasts || t.IsBroadcasting(group) || topic.Attributes[attribute.MessageType] == attribute.Lite {
		return nil // the group never commits in these queues
	}
	offsets := map[int32]int64{}
	for queueID := range topic.ReadQueueNums {
		if committed, ok := t.deps.Offsets.Query(group, name, queueID); ok && committed >= 0 {
			continue
		}
		offset, ok := t.deps.Offsets.Declared(group, name, queueID)
		if !ok || changed || !t.deps.IsMaster() { // a slave may have lacked messages
			offset, ok = t.owedStart(group, name, queueID)
		}
		if ok {
			offsets[queueID] = offset
		}
	}
	return offsets
}
