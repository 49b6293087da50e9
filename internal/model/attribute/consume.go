// SPDX-License-Identifier: Apache-2.0

// consume.go: the values of the group attributes consume.from, consume.topics and consume.tags. Java has no equivalent.

package attribute

import (
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
)

// The values of ConsumeFrom that are no time.
const (
	Earliest = "earliest"
	Latest   = "latest"
)

// topicSeparator is no comma, which separates attributes on the command line.
const topicSeparator = ";"

// ConsumeFromTime returns the time in a value of ConsumeFrom, if it is one.
func ConsumeFromTime(value string) (time.Time, bool) {
	t, err := time.Parse(time.RFC3339, value)
	return t, err == nil
}

func checkConsumeFrom(value string) error {
	if _, isTime := ConsumeFromTime(value); isTime || value == Earliest || value == Latest {
		return nil
	}
	return protocol.Errorf(protocol.InvalidParameter, "%s must be %s, %s or a time such as 2026-01-31T08:00:00+08:00, not %q",
		ConsumeFrom, Earliest, Latest, value)
}

// SplitTopics returns the topics in a value of ConsumeTopics.
func SplitTopics(value string) (topics []string) {
	for topic := range strings.SplitSeq(value, topicSeparator) {
		if topic = strings.TrimSpace(topic); topic != "" {
			topics = append(topics, topic)
		}
	}
	return topics
}

// JoinTopics returns the value of ConsumeTopics for some topics.
func JoinTopics(topics []string) string { return strings.Join(topics, topicSeparator) }

func checkConsumeTopics(value string) error {
	for _, topic := range SplitTopics(value) {
		if err := message.ValidTopic(topic); err != nil {
			return protocol.Errorf(protocol.InvalidParameter, "%s must be topics that are separated by %q: %v", ConsumeTopics, topicSeparator, err)
		}
	}
	return nil
}

// checkConsumeTags rejects other separators than ||, because a list that no tag equals would hide the group's lag.
func checkConsumeTags(value string) error {
	for tag := range strings.SplitSeq(value, "||") {
		if strings.TrimSpace(tag) == "" || strings.ContainsAny(tag, "|"+topicSeparator) {
			return protocol.Errorf(protocol.InvalidParameter, "%s must be tags that are separated by ||, as in paid||refund, but is %q", ConsumeTags, value)
		}
	}
	return nil
}
