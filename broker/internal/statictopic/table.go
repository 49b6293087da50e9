// SPDX-License-Identifier: Apache-2.0

// Package statictopic keeps the queue mappings of static topics. Clients address such a topic by logical queue ids that
// are unique across Brokers. Remapping is not supported, so logical offsets equal physical offsets, and only queue ids
// are translated.
//
// table.go: topicQueueMapping.json and its changes. Java: TopicQueueMappingManager.
package statictopic

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"sync"
	"sync/atomic"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/internal/model/queuemap"
	"rocketd/protocol"
	"rocketd/store/metadata"
)

// maxQueues limits the logical queues of a topic, and physical queue ids.
const maxQueues = 65_536

// validScope matches the scopes that are safe in a topic route.
var validScope = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w.%|-]{1,127}$`) })

// errRemapped rejects a mapping that moves a logical queue.
var errRemapped = errors.New("rocketd does not support remapping the queues of a static topic; updateStaticTopic can add queues on other Brokers")

// Table holds the mappings. A mapping is saved before its topic and deleted after it, so that clients never see a
// static topic as an ordinary one. Each change is followed by a change of the topic, because NameServers and slaves only
// watch the version of the topic table.
type Table struct {
	brokerName string
	topics     *metadata.Topics
	records    *jsontable.Records[queuemap.Mapping]

	mu     sync.Mutex                         // serializes changes
	queues atomic.Pointer[map[string]*Queues] // by topic; nil without static topics
}

// New returns an empty table backed by f.
func New(f *jsontable.File, brokerName string, topics *metadata.Topics) *Table {
	name := func(m *queuemap.Mapping) *string { return &m.Topic }
	return &Table{brokerName: brokerName, topics: topics, records: jsontable.NewRecords(f, "topicQueueMappingInfoMap", name)}
}

// change runs edit and then publishes the mappings that are on disk.
func (t *Table) change(edit func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := edit()
	all, _ := t.records.All()
	if len(all) == 0 {
		t.queues.Store(nil)
		return err
	}
	queues := make(map[string]*Queues, len(all))
	for topic, m := range all {
		if queues[topic] = t.Queues(topic, nil); queues[topic] == nil || queues[topic].mapping != m {
			queues[topic] = newQueues(m)
		}
	}
	t.queues.Store(&queues)
	return err
}

// Load reads the file. It updates the mappings if brokerName has changed, because NameServers would ignore them.
func (t *Table) Load() error {
	return t.change(func() error {
		if err := t.records.Load(); err != nil {
			return err
		}
		all, _ := t.records.All()
		var renamed []*queuemap.Mapping
		for topic, m := range all {
			if err := validate(m); err != nil {
				return fmt.Errorf("topicQueueMapping.json, topic %s: %w", topic, err)
			}
			if m.BrokerName != t.brokerName {
				own := *m
				own.BrokerName, own.HostedQueues = t.brokerName, map[int32][]queuemap.Item{}
				for id, items := range m.HostedQueues {
					own.HostedQueues[id] = queuemap.Whole(t.brokerName, items[0].QueueID)
				}
				renamed = append(renamed, &own)
			}
		}
		return t.records.PutAll(renamed)
	})
}

// Save retries a failed write.
func (t *Table) Save() error {
	if !t.records.Dirty() {
		return nil
	}
	return t.change(t.records.Save)
}

func validate(m *queuemap.Mapping) error {
	if m.Remapped() {
		return errRemapped
	}
	if m.TotalQueues < 0 || m.TotalQueues > maxQueues {
		return fmt.Errorf("totalQueues is %d, from 0 to %d are allowed", m.TotalQueues, maxQueues)
	}
	used := map[int32]bool{}
	for id, items := range m.HostedQueues {
		switch physical := items[0].QueueID; {
		case id < 0 || id >= m.TotalQueues:
			return fmt.Errorf("logical queue %d is out of range, totalQueues is %d", id, m.TotalQueues)
		case physical < 0 || physical >= maxQueues:
			return fmt.Errorf("physical queue %d is out of range", physical)
		case used[physical]:
			return fmt.Errorf("physical queue %d is mapped to two logical queues", physical)
		default:
			used[physical] = true
		}
	}
	return nil
}

// Update saves the mapping of an admin request, and then calls putTopic. Logical queues that it omits are kept. With
// force it may have an older epoch or replace physical queues.
func (t *Table) Update(topic string, m *queuemap.Mapping, force bool, putTopic func() error) error {
	before, _ := t.topics.Get(topic)
	err := t.change(func() error {
		if err := t.merge(topic, m, force); err != nil {
			return protocol.Errorf(protocol.SystemError, "static topic %s: %v", topic, err)
		}
		return t.records.Put(m)
	})
	if err != nil {
		return err
	}
	err = putTopic()
	switch after, exists := t.topics.Get(topic); {
	case err != nil && !exists:
		_ = t.Delete(topic) // or a later ordinary topic would inherit it; Prune deletes it if this fails
	case err == nil && after == before:
		err = t.touch(topic)
	}
	return err
}

// merge validates m, and adds the logical queues that only the current mapping has.
func (t *Table) merge(topic string, m *queuemap.Mapping, force bool) error {
	if m.Topic != topic || m.BrokerName != t.brokerName {
		return fmt.Errorf("the mapping is for the topic %.127q on %.127q, but this Broker is %s", m.Topic, m.BrokerName, t.brokerName)
	}
	if m.Scope == "" {
		m.Scope = queuemap.GlobalScope
	}
	if !validScope().MatchString(m.Scope) {
		return errors.New("the scope must have at most 127 letters, digits or characters of _-.%|")
	}
	if m.CurrIDMap = map[int32]int32{}; m.HostedQueues == nil {
		m.HostedQueues = map[int32][]queuemap.Item{}
	}
	old, known := t.records.Get(topic)
	_, exists := t.topics.Get(topic)
	switch err := validate(m); {
	case err != nil || !known || !exists:
		return err
	case !force && m.Epoch < old.Epoch:
		return fmt.Errorf("epoch %d is older than the current epoch %d", m.Epoch, old.Epoch)
	case !force && m.Scope != old.Scope:
		return fmt.Errorf("scope %s differs from the current scope %s", m.Scope, old.Scope)
	}
	for id, items := range old.HostedQueues {
		switch next, listed := m.HostedQueues[id]; {
		case !listed && !force && m.Epoch == old.Epoch:
			return fmt.Errorf("logical queue %d is missing, but the epoch is unchanged", id)
		case !listed:
			m.HostedQueues[id] = items
		case !force && next[0].QueueID != items[0].QueueID:
			return errRemapped
		}
	}
	return validate(m)
}

// touch saves a topic unchanged, so that it is registered and replicated again with its mapping.
func (t *Table) touch(topic string) error {
	cfg, ok := t.topics.Get(topic)
	if !ok {
		return nil
	}
	return t.topics.Put(new(*cfg))
}

// Prune deletes the mappings of topics that no longer exist.
func (t *Table) Prune() error {
	return t.change(func() error {
		all, _ := t.records.All()
		var gone []string
		for topic := range all {
			if _, exists := t.topics.Get(topic); !exists {
				gone = append(gone, topic)
			}
		}
		return t.records.Delete(gone...)
	})
}

// Delete deletes the mappings of deleted topics.
func (t *Table) Delete(topics ...string) error {
	return t.change(func() error { return t.records.Delete(topics...) })
}

// Follow replaces the mappings with the master's.
func (t *Table) Follow(texts map[string]fastjson.Raw) error {
	return t.adopt(texts, func(_, _ map[string]*queuemap.Mapping) {})
}

// Restore adds a slave's mappings of existing topics, after the file was lost.
func (t *Table) Restore(texts map[string]fastjson.Raw) error {
	return t.adopt(texts, func(next, current map[string]*queuemap.Mapping) {
		maps.DeleteFunc(next, func(topic string, _ *queuemap.Mapping) bool {
			_, exists := t.topics.Get(topic)
			return !exists
		})
		maps.Copy(next, current)
	})
}

// adopt replaces the mappings with another Broker's, as changed by edit.
func (t *Table) adopt(texts map[string]fastjson.Raw, edit func(next, current map[string]*queuemap.Mapping)) error {
	next, err := queuemap.Decode(texts)
	if err != nil {
		return err
	}
	for topic, m := range next {
		if err := validate(m); err != nil {
			return fmt.Errorf("static topic %s: %w", topic, err)
		}
	}
	var current map[string]*queuemap.Mapping
	err = t.change(func() error {
		current, _ = t.records.All()
		edit(next, current)
		return t.records.Follow(next)
	})
	for topic, m := range next {
		if err == nil && !reflect.DeepEqual(m, current[topic]) {
			err = t.touch(topic)
		}
	}
	return err
}
