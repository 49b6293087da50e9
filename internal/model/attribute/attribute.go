// SPDX-License-Identifier: Apache-2.0

// Package attribute validates the attributes of topics and consumer groups, and applies changes to them: "+key=value"
// sets one, "-key" removes it. The error texts are Java's.
// Java: TopicAttributes, SubscriptionGroupAttributes, AttributeUtil, AttributeParser.
package attribute

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"rocketd/protocol"
)

// rule describes the valid values of an attribute: an enum, a number in a range, a boolean, a text that passes a check, or else any text.
type rule struct {
	fixed    string   // the default of an attribute that can be set only at creation; otherwise empty
	values   []string // the values of an enum
	min, max int64    // the inclusive range of a number
	number   bool
	boolean  bool
	valid    func(value string) error
	own      bool // Apache RocketMQ rejects the attribute
}

// Attribute keys, and the values that the Broker acts on.
const (
	MessageType   = "message.type"
	QueueType     = "queue.type"
	CleanupPolicy = "cleanup.policy"
	ReserveTime   = "reserve.time"
	DedupWindow   = "duplicate.window.seconds"
	ExpireAfter   = "expire.after.seconds"
	GroupFailover = "message.group.failover"
	GroupSeen     = "message.group.seen"
	Trace         = "message.trace"

	MaxDedupWindowSeconds = 3600
	MaxExpireAfterSeconds = math.MaxInt32

	SubscriptionHold = "subscription.hold"
	ConsumeFrom      = "consume.from"
	ConsumeTopics    = "consume.topics"
	ConsumeTags      = "consume.tags"

	Mixed       = "MIXED"
	Lite        = "LITE"
	SimpleQueue = "SimpleCQ"
	BatchQueue  = "BatchCQ"
	Compaction  = "COMPACTION"
)

// Schema lists the valid attributes of a topic or a group.
type Schema map[string]rule

// Fixed returns the default of an attribute that can be set only at creation, and "" for any other.
func (s Schema) Fixed(key string) string { return s[key].fixed }

// Own returns the sorted keys of the attributes that only rocketd has.
func (s Schema) Own() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(key string) bool { return !s[key].own })
}

// Topic has the attributes of a topic.
var Topic = Schema{
	QueueType:               {fixed: SimpleQueue, values: []string{SimpleQueue, BatchQueue}},
	CleanupPolicy:           {fixed: "DELETE", values: []string{"DELETE", Compaction}},
	MessageType:             {values: []string{"UNSPECIFIED", Mixed, "TRANSACTION", "PRIORITY", "FIFO", "DELAY", Lite, "NORMAL"}},
	ReserveTime:             {number: true, min: -1, max: math.MaxInt64},
	DedupWindow:             {own: true, number: true, min: 0, max: MaxDedupWindowSeconds},
	ExpireAfter:             {own: true, number: true, min: 0, max: MaxExpireAfterSeconds},
	GroupFailover:           {own: true, boolean: true},
	GroupSeen:               {own: true, boolean: true},
	Trace:                   {own: true, boolean: true},
	"lite.topic.expiration": {number: true, min: -1, max: 43_200}, // the maximum is 30 days, in minutes
}

// Group has the attributes of a consumer group.
var Group = Schema{
	SubscriptionHold:                    {own: true, boolean: true},
	ConsumeMode:                         {own: true, values: []string{Broadcast, Clustering}},
	ConsumeFrom:                         {own: true, valid: checkConsumeFrom},
	ConsumeTopics:                       {own: true, valid: checkConsumeTopics},
	ConsumeTags:                         {own: true, valid: checkConsumeTags},
	OrderBy:                             {own: true, values: []string{OrderByKey, OrderByQueue}},
	"priority.factor":                   {number: true, min: 0, max: 100},
	"lite.bind.topic":                   {},
	"lite.sub.model":                    {values: []string{"Shared", "Exclusive"}},
	"lite.sub.reset.offset.exclusive":   {boolean: true},
	"lite.sub.reset.offset.unsubscribe": {boolean: true},
	"lite.sub.client.quota":             {number: true, min: -1, max: math.MaxInt64},
	"lite.sub.client.max.event.cnt":     {number: true, min: 10, max: math.MaxInt64},
	"lite.sub.wildcard":                 {},
}

// maxAttributeBytes limits a value, because values are part of every saved topic table and every registration.
const maxAttributeBytes = 1024

// Parse parses "+key=value,-key" into a map whose keys keep their sign.
func Parse(text string) (map[string]string, error) {
	alterations := map[string]string{}
	for part := range strings.SplitSeq(text, ",") {
		if part == "" {
			continue
		}
		key, value, add := strings.Cut(part, "=")
		switch {
		case add && !strings.HasPrefix(key, "+"):
			return nil, protocol.Errorf(protocol.SystemError, "add/alter attribute format is wrong: %s", key)
		case !add && !strings.HasPrefix(key, "-"):
			return nil, protocol.Errorf(protocol.SystemError, "delete attribute format is wrong: %s", key)
		}
		if _, twice := alterations[key]; twice {
			return nil, protocol.Errorf(protocol.SystemError, "key duplication: %s", key)
		}
		alterations[key] = value
	}
	return alterations, nil
}

// Apply returns a copy of current with the alterations applied. create is true for a new topic or group.
func (s Schema) Apply(create bool, current, alterations map[string]string) (map[string]string, error) {
	altered := maps.Clone(current)
	if altered == nil {
		altered = map[string]string{}
	}
	seen := map[string]bool{}
	for _, signed := range slices.Sorted(maps.Keys(alterations)) {
		if signed == "" {
			return nil, protocol.Errorf(protocol.SystemError, "kv string format wrong.")
		}
		sign, key, value := signed[0], signed[1:], alterations[signed]
		switch {
		case create && sign != '+':
			return nil, protocol.Errorf(protocol.SystemError, "only add attribute is supported while creating topic. key: %s", key)
		case sign != '+' && sign != '-':
			return nil, protocol.Errorf(protocol.SystemError, "wrong format key: %s", signed)
		case seen[key]:
			return nil, protocol.Errorf(protocol.SystemError, "alter duplication key. key: %s", key)
		}
		seen[key] = true
		if err := s.applyOne(create, altered, sign, key, value); err != nil {
			return nil, err
		}
	}
	return altered, nil
}

func (s Schema) applyOne(create bool, altered map[string]string, sign byte, key, value string) error {
	a, ok := s[key]
	_, set := altered[key]
	switch {
	case !ok:
		return protocol.Errorf(protocol.SystemError, "unsupported key: %s", key)
	case sign == '-' && !set:
		return protocol.Errorf(protocol.SystemError, "attempt to delete a nonexistent key: %s", key)
	case a.fixed != "" && !create:
		return protocol.Errorf(protocol.SystemError, "attempt to update an unchangeable attribute. key: %s", key)
	case sign == '-':
		delete(altered, key)
		return nil
	}
	altered[key] = value
	return a.check(value)
}

func (a rule) check(value string) error {
	switch {
	case len(value) > maxAttributeBytes:
		return protocol.Errorf(protocol.InvalidParameter, "attribute value of %d bytes is too long", len(value))
	case a.valid != nil:
		return a.valid(value)
	case a.values != nil:
		if !slices.Contains(a.values, value) {
			return protocol.Errorf(protocol.SystemError, "value is not in set: [%s]", strings.Join(a.values, ", "))
		}
	case a.boolean:
		if value != "true" && value != "false" {
			return protocol.Errorf(protocol.SystemError, "boolean attribute format is wrong.")
		}
	case a.number:
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return protocol.Errorf(protocol.SystemError, "For input string: %q", value)
		}
		if n < a.min || n > a.max {
			return protocol.Errorf(protocol.SystemError, "value is not in range(%d, %d)", a.min, a.max)
		}
	}
	return nil
}
