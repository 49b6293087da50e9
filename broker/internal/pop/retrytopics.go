// SPDX-License-Identifier: Apache-2.0

// retrytopics.go: finds the POP retry topics that may belong to a topic or to a consumer group, without a scan of the
// topic table. Both names can contain the separator of %RETRY%<group>_<topic>, so every reading of a name is indexed.

package pop

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"rocketd/internal/base/pairs"
	"rocketd/protocol/message"
	"rocketd/store/metadata"
)

// TopicLister is the part of the message store that an Index uses.
type TopicLister interface {
	Topics() []string
	HasQueues(topic string) bool
}

// RetryTopics follows the changes of the topic table when it is queried.
type RetryTopics struct {
	topics *metadata.Topics
	store  TopicLister

	mu       sync.Mutex
	counter  int64           // the data version of the topic table at the last refresh; -1 before the first
	names    map[string]bool // the indexed retry topics
	unlisted []string        // those that only the store has, as after a failed deletion
	// readings has the readings of the names for each separator: '_', and '+' of the v2 format.
	readings [len(retrySeparators)]pairs.Index
}

const retrySeparators = "_+"

// NewRetryTopics returns an Index of the retry topics in topics and store.
func NewRetryTopics(topics *metadata.Topics, store TopicLister) *RetryTopics {
	return &RetryTopics{topics: topics, store: store, counter: -1, names: map[string]bool{}}
}

// Groups returns the names, sorted, that form an existing retry topic with a topic. They need not be groups.
func (x *RetryTopics) Groups(topic string) []string { return x.find((*pairs.Index).Groups, topic) }

// Topics returns the names, sorted, that form an existing retry topic with a group. They need not be topics.
func (x *RetryTopics) Topics(group string) []string { return x.find((*pairs.Index).Topics, group) }

func (x *RetryTopics) find(pairedWith func(*pairs.Index, string) []string, name string) (found []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.refresh()
	for i := range x.readings {
		found = append(found, pairedWith(&x.readings[i], name)...)
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func (x *RetryTopics) refresh() {
	var changed []string
	if changes := x.topics.ChangedSince(x.counter); changes != nil {
		changed, x.counter = slices.AppendSeq(x.unlisted, maps.Keys(changes.Entries)), changes.Version.Counter
	} else {
		all, version := x.topics.All()
		changed, x.counter = slices.AppendSeq(slices.AppendSeq(x.store.Topics(), maps.Keys(all)), maps.Keys(x.names)), version.Counter
	}
	x.unlisted = nil
	for _, name := range changed {
		if message.IsRetryTopic(name) {
			x.update(name)
		}
	}
}

func (x *RetryTopics) update(name string) {
	_, exists := x.topics.Get(name)
	if !exists && x.store.HasQueues(name) {
		x.unlisted, exists = append(x.unlisted, name), true
	}
	if exists == x.names[name] {
		return
	}
	change := (*pairs.Index).Add
	if x.names[name] = true; !exists {
		delete(x.names, name)
		change = (*pairs.Index).Remove
	}
	rest := strings.TrimPrefix(name, message.RetryPrefix)
	for at := range len(rest) {
		if i := strings.IndexByte(retrySeparators, rest[at]); i >= 0 {
			change(&x.readings[i], rest[at+1:], rest[:at])
		}
	}
}
