// SPDX-License-Identifier: Apache-2.0

// groups.go: subscriptionGroup.json, the configuration of each consumer group and the topics that it is forbidden to
// read. Java: SubscriptionGroupManager.

package metadata

import (
	"maps"
	"sync"
	"sync/atomic"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol"
)

// Groups is the table of consumer groups. Its values are immutable: modify a copy and Put it.
type Groups struct {
	*jsontable.Records[protocol.GroupConfig]
	light       bool                                        // see EnableLightQueues
	forbiddenMu sync.Mutex                                  // serializes updates of the forbidden table
	forbidden   atomic.Pointer[map[string]map[string]int32] // group -> topic -> forbidden permission bits; copy on write
}

// NewGroups returns an empty table backed by f.
func NewGroups(f *jsontable.File) *Groups {
	g := &Groups{Records: jsontable.NewRecords(f, "subscriptionGroupTable", func(g *protocol.GroupConfig) *string { return &g.GroupName })}
	g.forbidden.Store(&map[string]map[string]int32{})
	g.Also("forbiddenTable", true, func(text fastjson.Raw) error {
		forbidden := map[string]map[string]int32{}
		if err := fastjson.Unmarshal(text, &forbidden); err != nil {
			return err
		}
		g.forbidden.Store(&forbidden)
		return nil
	})
	return g
}

// ForbiddenTable returns the forbidden permission bits by group and topic. The result must not be modified.
func (g *Groups) ForbiddenTable() map[string]map[string]int32 { return *g.forbidden.Load() }

// Mark returns a version string that changes whenever a group or the forbidden table changes.
func (g *Groups) Mark() string {
	g.forbiddenMu.Lock() // wait for a change that is saved but not yet visible in memory
	defer g.forbiddenMu.Unlock()
	return g.Records.Mark()
}

// Forbid sets or clears a forbidden permission bit for a group and topic, and returns once that is persisted.
func (g *Groups) Forbid(group, topic string, bit int32, forbidden bool) error {
	g.forbiddenMu.Lock()
	defer g.forbiddenMu.Unlock()
	old := g.ForbiddenTable()
	bits := old[group][topic] &^ bit
	if forbidden {
		bits |= bit
	}
	if bits == old[group][topic] {
		return nil
	}
	topics := maps.Clone(old[group])
	if topics == nil {
		topics = map[string]int32{}
	}
	if topics[topic] = bits; bits == 0 {
		delete(topics, topic)
	}
	table := maps.Clone(old)
	if table[group] = topics; len(topics) == 0 {
		delete(table, group)
	}
	return g.putForbidden(table)
}

// Delete removes a group and its forbidden topics, so that a new group of the same name does not inherit them.
func (g *Groups) Delete(name string) error {
	if err := g.Records.Delete(name); err != nil {
		return err
	}
	g.forbiddenMu.Lock()
	defer g.forbiddenMu.Unlock()
	if _, limited := g.ForbiddenTable()[name]; !limited {
		return nil
	}
	table := maps.Clone(g.ForbiddenTable())
	delete(table, name)
	return g.putForbidden(table)
}

// putForbidden persists and replaces the forbidden table. The caller holds forbiddenMu.
func (g *Groups) putForbidden(table map[string]map[string]int32) error {
	text, err := fastjson.Marshal(table)
	if err != nil {
		return err
	}
	if err := g.PutAlso(text); err != nil {
		return err
	}
	g.forbidden.Store(&table)
	return nil
}
