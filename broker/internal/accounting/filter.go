// SPDX-License-Identifier: Apache-2.0

// filter.go: the messages that a pull or pop passes over, and the namespaces that the Broker ignores.

package accounting

import (
	"rocketd/broker/internal/pop"
	"rocketd/internal/filter"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol/message"
	"rocketd/store/metadata"
)

// Scanned is called after a read from from to next that has passed over messages; see balance.Tracker.Scanned.
func (s *Service) Scanned(q pop.Queue, from, next, passed, lost int64, hasFilter bool) {
	s.balance.Scanned(q, from, next, passed, lost, hasFilter)
}

// Filter returns the filters of an SQL92 expression. The one for reads reports the messages on which the evaluation
// fails. The one that wakes parked requests does not, because another member may get the message.
func (s *Service) Filter(group, topic string, matcher metadata.Matcher) (reads, wakes func(rec []byte) bool) {
	expression := matcher.(*filter.Expression) // the Broker compiles no other kind
	return func(rec []byte) bool {
		matches, failed := expression.Evaluate(message.RecordProperties(rec))
		if !failed || string(message.RecordTopic(rec)) != topic {
			return matches
		}
		id, offset := message.RecordQueueID(rec), message.RecordQueueOffset(rec)
		if s.balance.FilterFailed(pop.Queue{Topic: topic, Group: group, QueueID: id}, offset) {
			uniqKey, _ := message.Property(string(message.RecordProperties(rec)), message.PropUniqKey)
			s.Discard(diagnostics.Discard{Topic: topic, Group: group, Cause: diagnostics.CauseFilterError, Count: 1,
				Remark: "the SQL92 expression compares a property with a value of another type"},
				diagnostics.Place{QueueID: id, From: offset, End: offset + 1, MessageID: uniqKey})
		}
		return false
	}, func(rec []byte) bool { return expression.Matches(message.RecordProperties(rec)) }
}
