// SPDX-License-Identifier: Apache-2.0

// Package filter implements message filtering by tag and by SQL92 expression.
//
// tag.go: tag subscriptions. The Broker compares only tag hashes; clients compare the tags themselves. Java: FilterAPI,
// ExpressionMessageFilter.
package filter

import (
	"errors"
	"slices"
	"strings"

	"rocketd/compat"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// ErrExpression means that a tag expression cannot be parsed.
var ErrExpression = errors.New("subString split error")

// ParseTags parses a tag expression such as "a || b" into subscription data, as a client does for its heartbeat.
func ParseTags(topic, expression string) (*protocol.SubscriptionData, error) {
	sub := &protocol.SubscriptionData{Topic: topic, SubString: expression, ExpressionType: protocol.ExpressionTag}
	if expression == "" || expression == protocol.SubscribeAll {
		sub.SubString = protocol.SubscribeAll
		return sub, nil
	}
	parts := strings.Split(expression, "||")
	for len(parts) > 0 && parts[len(parts)-1] == "" { // Java's String.split drops trailing empty parts
		parts = parts[:len(parts)-1]
	}
	if len(parts) == 0 {
		return nil, ErrExpression
	}
	for _, tag := range parts {
		if tag = compat.Trim(tag); tag != "" {
			sub.TagsSet = append(sub.TagsSet, tag)
			sub.CodeSet = append(sub.CodeSet, int32(message.TagsCode(tag)))
		}
	}
	return sub, nil
}

// IsTag reports whether an expression type is TAG, which is also the default.
func IsTag(expressionType string) bool {
	return expressionType == "" || expressionType == protocol.ExpressionTag
}

// Tags returns a predicate on the tags code of a consume queue entry, or nil if the subscription matches everything.
func Tags(sub *protocol.SubscriptionData) func(tagsCode int64) bool {
	if sub.ClassFilterMode || sub.SubString == protocol.SubscribeAll {
		return nil
	}
	codes := sub.CodeSet
	return func(tagsCode int64) bool { return slices.Contains(codes, int32(tagsCode)) }
}
