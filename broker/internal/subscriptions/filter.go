// SPDX-License-Identifier: Apache-2.0

// filter.go: one tag or SQL92 expression, in a form that can be compared with those of other members.

package subscriptions

import (
	"slices"
	"strings"
	"sync"

	"rocketd/internal/filter"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// maxShownBytes limits an expression in a report.
const maxShownBytes = 200

// selector is an immutable filter expression. An invalid one matches what its valid beginning matches: its consumer got those
// messages from Apache RocketMQ, so other members must not skip them while it is rejected.
type selector struct {
	expression string // as the client has sent it

	key   string // equal for expressions that differ only in the order and spacing of their tags
	text  string
	tags  []string // sorted
	codes []int32  // the sorted hashes of tags
	// sql compiles the expression on first use, so that a heartbeat does not. It is nil for tags.
	sql func() (matches func(props []byte) bool, valid bool)
}

var everything = &selector{expression: protocol.SubscribeAll, key: protocol.SubscribeAll, text: protocol.SubscribeAll}

func newSelector(expressionType, expression string) *selector {
	isTag := filter.IsTag(expressionType)
	if expression == "" || isTag && expression == protocol.SubscribeAll {
		return everything
	}
	expression = strings.Clone(expression)
	s := &selector{expression: expression, text: strings.ToValidUTF8(expression[:min(len(expression), maxShownBytes)], "")}
	if !isTag {
		s.key, s.sql = "SQL92 "+expression, sync.OnceValues(func() (func([]byte) bool, bool) { return compileSQL(expression) })
		return s
	}
	if sub, err := filter.ParseTags("", expression); err == nil {
		slices.Sort(sub.TagsSet)
		slices.Sort(sub.CodeSet)
		s.tags, s.codes = slices.Compact(sub.TagsSet), sub.CodeSet
	}
	s.key = "TAG " + strings.Join(s.tags, "||")
	return s
}

func compileSQL(expression string) (matches func(props []byte) bool, valid bool) {
	if compiled, err := filter.Compile(expression); err == nil {
		return compiled.Matches, true
	}
	if beginning, err := filter.CompileBeginning(expression); err == nil {
		return beginning.Matches, false
	}
	return func([]byte) bool { return false }, false
}

// isRejected reports whether the Broker serves no message to a member with this expression.
func (s *selector) isRejected() bool {
	if s.sql == nil {
		return false
	}
	_, valid := s.sql()
	return !valid
}

func (s *selector) expressionType() string {
	if s.sql != nil {
		return protocol.ExpressionSQL92
	}
	return protocol.ExpressionTag
}

// mayMatch reports whether a message with this tag hash can match.
func (s *selector) mayMatch(tagsCode int64) bool {
	_, found := slices.BinarySearch(s.codes, int32(tagsCode))
	return found || s == everything || s.sql != nil
}

// matches compares the tag itself, as clients do, and not its hash.
func (s *selector) matches(tag string, props []byte) bool {
	if s.sql != nil {
		matches, _ := s.sql()
		return matches(props)
	}
	_, found := slices.BinarySearch(s.tags, tag)
	return found || s == everything
}

func tagAndProperties(rec []byte) (tag string, props []byte) {
	props = message.RecordProperties(rec)
	tag, _ = message.Property(string(props), message.PropTags)
	return tag, props
}
