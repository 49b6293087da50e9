// SPDX-License-Identifier: Apache-2.0

// modes.go: messageRequestMode.json, the request mode (PULL or POP) by topic and group. Java:
// MessageRequestModeManager.

package metadata

import (
	"bufio"
	"maps"
	"reflect"
	"sync"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol"
)

// RequestModes is the table of request modes. Its values are immutable.
type RequestModes struct {
	*jsontable.Kept

	mu      sync.RWMutex
	byTopic map[string]map[string]*protocol.RequestMode // request modes by topic, then by consumer group
}

// NewRequestModes returns an empty table backed by f.
func NewRequestModes(f *jsontable.File) *RequestModes {
	t := &RequestModes{byTopic: map[string]map[string]*protocol.RequestMode{}}
	t.Kept = jsontable.Keep(f, t.read, t.Print)
	return t
}

func (t *RequestModes) read(text []byte) error {
	modes, err := readModes(text)
	if err == nil {
		t.byTopic = modes
	}
	return err
}

func readModes(text []byte) (map[string]map[string]*protocol.RequestMode, error) {
	var content protocol.RequestModes
	if err := fastjson.Unmarshal(text, &content); err != nil {
		return nil, err
	}
	modes := map[string]map[string]*protocol.RequestMode{}
	for topic, groups := range content.MessageRequestModeMap {
		maps.DeleteFunc(groups, func(_ string, mode *protocol.RequestMode) bool { return mode == nil })
		if len(groups) > 0 {
			modes[topic] = groups
		}
	}
	return modes, nil
}

// Get returns the mode that has been set for a group and a topic.
func (t *RequestModes) Get(topic, group string) (*protocol.RequestMode, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	mode, ok := t.byTopic[topic][group]
	return mode, ok
}

// OfGroup returns copies of a group's modes, in no particular order.
func (t *RequestModes) OfGroup(group string) (modes []protocol.RequestMode) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, groups := range t.byTopic {
		if mode, ok := groups[group]; ok {
			modes = append(modes, *mode)
		}
	}
	return modes
}

// Put sets a mode and returns once it is persisted.
func (t *RequestModes) Put(mode *protocol.RequestMode) error {
	t.mu.Lock()
	if t.byTopic[mode.Topic] == nil {
		t.byTopic[mode.Topic] = map[string]*protocol.RequestMode{}
	}
	t.byTopic[mode.Topic][mode.ConsumerGroup] = mode
	t.Changed()
	t.mu.Unlock()
	return t.Save()
}

// DeleteTopic deletes the modes of a topic and returns once that is persisted.
func (t *RequestModes) DeleteTopic(name string) error {
	return t.drop(func(topic, _ string) bool { return topic == name })
}

// DeleteGroup deletes the modes of a group and returns once that is persisted.
func (t *RequestModes) DeleteGroup(name string) error {
	return t.drop(func(_, group string) bool { return group == name })
}

func (t *RequestModes) drop(match func(topic, group string) bool) error {
	dropped := false
	t.mu.Lock()
	for topic, groups := range t.byTopic {
		for group := range groups {
			if match(topic, group) {
				delete(groups, group)
				dropped = true
			}
		}
		if len(groups) == 0 {
			delete(t.byTopic, topic)
		}
	}
	if dropped {
		t.Changed()
	}
	t.mu.Unlock()
	if !dropped {
		return nil
	}
	return t.Save()
}

// Follow replaces the modes with the master's, given in the file format.
func (t *RequestModes) Follow(text []byte) error {
	remote, err := readModes(text)
	if err != nil {
		return err
	}
	t.mu.Lock()
	if !reflect.DeepEqual(t.byTopic, remote) {
		t.byTopic = remote
		t.Changed()
	}
	t.mu.Unlock()
	return t.Save()
}

// Print writes the table in its file format.
func (t *RequestModes) Print(w *bufio.Writer) error {
	t.mu.RLock()
	text, err := fastjson.MarshalPretty(protocol.RequestModes{MessageRequestModeMap: t.byTopic})
	t.mu.RUnlock()
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	return err
}
