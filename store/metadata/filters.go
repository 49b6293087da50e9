// SPDX-License-Identifier: Apache-2.0

// filters.go: consumerFilter.json, the SQL filter expressions from the groups' latest heartbeats. A filter is marked
// dead when its group goes offline, revived by the group's next heartbeat, and deleted after a day. Java:
// ConsumerFilterManager, ConsumerFilterData.
// Deviation: an invalid expression in the file drops only its entry; Java drops the whole file.

package metadata

import (
	"bufio"
	"maps"
	"sync"
	"time"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/jsontable"
	"rocketd/protocol"
)

const (
	// deadFilterRetention is how long a dead filter is kept (Java: filterDataCleanTimeSpan).
	deadFilterRetention = 24 * time.Hour
	// filterDeadAtLoad: a filter loaded from the file is marked as dead (inactive) since this long before the load.
	filterDeadAtLoad = 30 * time.Second
)

// Matcher evaluates a filter expression on the encoded properties of a message.
type Matcher interface {
	Matches(props []byte) bool
}

// FilterKit provides the expression compiler and the Bloom filter parameters that Filters needs.
type FilterKit struct {
	Compile   func(expressionType, expression string) (Matcher, error)
	BloomBits int32
	Positions func(group, topic string) []int32 // the Bloom filter bits of a subscription
}

// FilterBloom holds the positions of a subscription's bits in the Bloom filter bitmap of each message.
type FilterBloom struct {
	BitNum int32   `json:"bitNum"`
	BitPos []int32 `json:"bitPos"`
}

// Filter is one group's expression for one topic. It is immutable once it is in the table.
type Filter struct {
	Bloom          *FilterBloom `json:"bloomFilterData,omitempty"`
	BornTimeMs     int64        `json:"bornTime"`
	ClientVersion  int64        `json:"clientVersion"` // SubVersion of the subscription that set the expression
	ConsumerGroup  string       `json:"consumerGroup"`
	Dead           bool         `json:"dead"`
	DeadTimeMs     int64        `json:"deadTime"`
	Expression     string       `json:"expression"`
	ExpressionType string       `json:"expressionType"`
	Topic          string       `json:"topic"`

	Matcher Matcher `json:"-"`
}

type filtersOfTopic struct {
	Groups map[string]*Filter `json:"groupFilterData"`
	Topic  string             `json:"topic"`
}

// Filters is the table of SQL filters, by group and topic.
type Filters struct {
	*jsontable.Kept
	kit FilterKit

	mu      sync.RWMutex
	byTopic map[string]map[string]*Filter // filters by topic, then by consumer group
	byGroup map[string]map[string]*Filter // filters by consumer group, then by topic
}

// NewFilters returns an empty table backed by f.
func NewFilters(f *jsontable.File, kit FilterKit) *Filters {
	t := &Filters{kit: kit, byTopic: map[string]map[string]*Filter{}, byGroup: map[string]map[string]*Filter{}}
	t.Kept = jsontable.Keep(f, t.read, t.print)
	return t
}

func (t *Filters) read(text []byte) error {
	var content struct {
		Topics map[string]filtersOfTopic `json:"filterDataByTopic"`
	}
	if err := fastjson.Unmarshal(text, &content); err != nil {
		return err
	}
	diedMs := t.nowMs() - filterDeadAtLoad.Milliseconds()
	for topic, of := range content.Topics {
		for group, f := range of.Groups {
			if f != nil {
				t.restore(topic, group, f, diedMs)
			}
		}
	}
	return nil
}

// restore adds a filter loaded from the file. It stays dead until its group sends a heartbeat.
func (t *Filters) restore(topic, group string, f *Filter, diedMs int64) {
	matcher, err := t.kit.Compile(f.ExpressionType, f.Expression)
	if err != nil {
		t.Log.Warn().Err(err).Str("file", t.Path).Str("topic", topic).Str("group", group).
			Msg("dropped a saved filter whose expression cannot be parsed")
		return
	}
	f.Topic, f.ConsumerGroup, f.Matcher = topic, group, matcher
	f.Bloom = t.bloom(group, topic)
	if !f.Dead {
		f.DeadTimeMs = diedMs
	}
	f.Dead = true
	t.set(f)
}

func (t *Filters) nowMs() int64 { return t.Clock.Now().UnixMilli() }

func (t *Filters) bloom(group, topic string) *FilterBloom {
	return &FilterBloom{BitNum: t.kit.BloomBits, BitPos: t.kit.Positions(group, topic)}
}

// set adds or replaces f. The caller holds mu, or the table is not shared yet.
func (t *Filters) set(f *Filter) {
	if t.byTopic[f.Topic] == nil {
		t.byTopic[f.Topic] = map[string]*Filter{}
	}
	if t.byGroup[f.ConsumerGroup] == nil {
		t.byGroup[f.ConsumerGroup] = map[string]*Filter{}
	}
	t.byTopic[f.Topic][f.ConsumerGroup] = f
	t.byGroup[f.ConsumerGroup][f.Topic] = f
}

// Get returns a consumer group's filter for a topic, even if it is marked as dead (inactive).
func (t *Filters) Get(group, topic string) (*Filter, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	f, ok := t.byGroup[group][topic]
	return f, ok
}

// OfTopic returns all filters of a topic.
func (t *Filters) OfTopic(topic string) []*Filter {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make([]*Filter, 0, len(t.byTopic[topic]))
	for _, f := range t.byTopic[topic] {
		all = append(all, f)
	}
	return all
}

// Has reports whether a group has any filter.
func (t *Filters) Has(group string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byGroup[group]) > 0
}

// Register updates a group's filters from its subscriptions. It adds each SQL expression unless a newer version is
// known, and marks the group's filters for other topics as dead. An invalid expression removes the previous filter, so
// that the group gets an error at its next pull instead of messages selected by the old expression.
func (t *Filters) Register(group string, subs []protocol.SubscriptionData, isTag func(expressionType string) bool) {
	topics := make(map[string]bool, len(subs))
	for i := range subs {
		topics[subs[i].Topic] = true
		if sub := &subs[i]; !isTag(sub.ExpressionType) && sub.SubString != "" {
			t.register(group, sub)
		}
	}
	t.markDead(group, func(topic string) bool { return !topics[topic] })
}

// Unregister marks a consumer group's filters as dead (inactive); they are deleted a day later.
func (t *Filters) Unregister(group string) {
	t.markDead(group, func(string) bool { return true })
}

func (t *Filters) register(group string, sub *protocol.SubscriptionData) {
	old, known := t.Get(group, sub.Topic)
	if known && (sub.SubVersion < old.ClientVersion || sub.SubVersion == old.ClientVersion && !old.Dead) {
		return
	}
	fresh := &Filter{
		Bloom: t.bloom(group, sub.Topic), ClientVersion: sub.SubVersion, ConsumerGroup: group,
		Expression: sub.SubString, ExpressionType: sub.ExpressionType, Topic: sub.Topic,
	}
	if known && (sub.SubVersion == old.ClientVersion || old.Expression == sub.SubString && old.ExpressionType == sub.ExpressionType) {
		fresh.Matcher, fresh.BornTimeMs, fresh.Expression, fresh.ExpressionType = old.Matcher, old.BornTimeMs, old.Expression, old.ExpressionType
	} else {
		matcher, err := t.kit.Compile(sub.ExpressionType, sub.SubString)
		if err != nil {
			t.Log.Warn().Err(err).Str("topic", sub.Topic).Str("group", group).Msg("failed to parse the consumer group's filter expression")
			t.drop(group, sub)
			return
		}
		fresh.Matcher = matcher
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now, ok := t.byGroup[group][sub.Topic]; ok && now.ClientVersion > fresh.ClientVersion {
		return // a newer heartbeat was processed concurrently
	}
	if fresh.BornTimeMs == 0 {
		fresh.BornTimeMs = t.nowMs() // set under the lock: any message stored later has the filter's bit in its bitmap
	}
	t.set(fresh)
	t.Changed()
}

// drop removes the group's filter for sub's topic, unless the filter is from a newer subscription version.
func (t *Filters) drop(group string, sub *protocol.SubscriptionData) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f, ok := t.byGroup[group][sub.Topic]; ok && f.ClientVersion <= sub.SubVersion {
		t.remove(f)
	}
}

// remove deletes f. The caller holds mu.
func (t *Filters) remove(f *Filter) {
	if delete(t.byGroup[f.ConsumerGroup], f.Topic); len(t.byGroup[f.ConsumerGroup]) == 0 {
		delete(t.byGroup, f.ConsumerGroup)
	}
	if delete(t.byTopic[f.Topic], f.ConsumerGroup); len(t.byTopic[f.Topic]) == 0 {
		delete(t.byTopic, f.Topic)
	}
	t.Changed()
}

// markDead marks a group's filters as dead for the topics that match.
func (t *Filters) markDead(group string, match func(topic string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for topic, f := range t.byGroup[group] {
		if match(topic) && !f.Dead {
			dead := *f
			dead.Dead, dead.DeadTimeMs = true, t.nowMs()
			t.set(&dead)
			t.Changed()
		}
	}
}

// Save deletes expired dead filters and writes the table if it has changed.
func (t *Filters) Save() error {
	t.deleteExpired()
	return t.Kept.Save()
}

func (t *Filters) deleteExpired() {
	before := t.nowMs() - deadFilterRetention.Milliseconds()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, topics := range t.byGroup {
		for _, f := range topics {
			if f.Dead && f.DeadTimeMs <= before {
				t.remove(f)
			}
		}
	}
}

func (t *Filters) print(w *bufio.Writer) error {
	t.mu.RLock()
	content := map[string]map[string]filtersOfTopic{"filterDataByTopic": {}}
	for topic, groups := range t.byTopic {
		content["filterDataByTopic"][topic] = filtersOfTopic{Groups: maps.Clone(groups), Topic: topic}
	}
	t.mu.RUnlock()
	text, err := fastjson.MarshalPretty(content)
	if err != nil {
		return err
	}
	_, err = w.Write(text)
	return err
}
