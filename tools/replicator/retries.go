// SPDX-License-Identifier: Apache-2.0

// retries.go: finds the messages that await a retry: in a delay level after a pull consumer sent them back, or in one
// of the group's retry topics.

package replicator

import (
	"context"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// maxRetries limits the retries tracked per queue. Above it, offset sync stops for the group.
const maxRetries = 1 << 20

// readableLevels is the number of queues of SCHEDULE_TOPIC_XXXX. Brokers reject pulls from higher delay levels.
const readableLevels = 18

// retryID matches a retry to its original, whose offset it does not carry: by UNIQ_KEY, or by body if it has no key.
type retryID int64

func idByKey(fingerprint int64) retryID  { return retryID(fingerprint >> bodyCRCBits) }
func idByBody(fingerprint int64) retryID { return retryID(^(fingerprint & (1<<bodyCRCBits - 1))) }

type retry struct {
	id           retryID
	key          string
	group, topic string
	offset       int64 // offset in the delay level queue or retry queue
	ofCopy       bool
}

func newRetry(m *record, group, topic string) retry {
	id := idByKey(m.fingerprint())
	if m.keyless {
		id = idByBody(m.fingerprint())
	}
	return retry{id, strings.Clone(m.key), strings.Clone(group), strings.Clone(topic), m.offset, m.has(propRouteFrom)}
}

// retryTail caches the retries in a range of a queue, so that each is read only once.
type retryTail struct {
	peer    remoting.Peer
	read    offsetRange
	retries []retry
}

// moveTo updates the cache to cover the offset range e: it reads the new messages and drops those before e.
func (t *retryTail) moveTo(ctx context.Context, b *budget, q *queueConn, e offsetRange, pick func(*record) (retry, bool)) error {
	if q.peer != t.peer || e.first < t.read.first || e.end < t.read.end {
		*t = retryTail{peer: q.peer}
	}
	t.retries = slices.DeleteFunc(t.retries, func(m retry) bool { return m.offset < e.first })
	t.read = offsetRange{e.first, max(e.first, t.read.end)}
	err := b.scan(ctx, q, offsetRange{t.read.end, e.end}, func(m *record) (bool, error) {
		if found, ok := pick(m); ok && len(t.retries) == maxRetries {
			return false, q.errorf("more than %d messages wait for a retry in %s", maxRetries, q.topic)
		} else if ok {
			t.retries = append(t.retries, found)
		}
		t.read.end = m.offset + 1
		return true, nil
	})
	if err == nil {
		t.read.end = e.end
	}
	return err
}

// readDelays reads the retries that the delay levels have not delivered yet.
func (l *brokerLogs) readDelays(ctx context.Context, o *observer, broker *queueConn) error {
	queues, err := broker.sibling(message.ScheduleTopic, 0).allBounds(ctx)
	if err != nil {
		return err
	}
	levels := int32(len(strings.Fields(l.settings["messageDelayLevel"])))
	for id := int32(readableLevels); id < levels && queues != nil; id++ { // Java's topic statistics omit these queues
		if queues[id], err = broker.sibling(message.ScheduleTopic, id).bounds(ctx); err != nil {
			return err
		}
	}
	var delivered struct {
		Offsets map[int32]int64 `json:"offsetTable"` // delivered offset of each delay level; levels start at 1
	}
	for id, bounds := range queues {
		if l.delays[id] == nil {
			l.delays[id] = new(retryTail)
		}
		tail := l.delays[id]
		if bounds.end == tail.read.end && len(tail.retries) == 0 {
			continue
		}
		if delivered.Offsets == nil {
			if err := broker.callJSON(ctx, protocol.NewRequest(protocol.GetAllDelayOffset, &protocol.Empty{}), &delivered); err != nil {
				return err
			}
		}
		bounds.first = min(max(bounds.first, delivered.Offsets[id+1]), bounds.end)
		if id >= readableLevels && bounds.first < bounds.end {
			l.warnings = append(l.warnings, unchecked("delayed retries", broker.errorf("messages wait in delay level %d, which no client can read", id+1)))
			continue
		}
		err := tail.moveTo(ctx, &o.route.budget, broker.sibling(message.ScheduleTopic, id), bounds, func(m *record) (retry, bool) {
			group, isRetry := strings.CutPrefix(m.property(message.PropRealTopic), message.RetryPrefix)
			if !isRetry || !slices.Contains(o.groups, group) {
				return retry{}, false
			}
			return newRetry(m, group, m.property(message.PropRetryTopic)), true
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// retryQueue is a queue of a retry topic.
type retryQueue struct {
	broker string
	topicQueue
}

// retryOffsets holds a group's committed offsets in its retry topics.
type retryOffsets map[topicQueue]int64

func (t *tracker) retryTopics() []string {
	return []string{message.RetryTopic(t.group), message.PopRetryTopic(t.topic, t.group), message.PopRetryTopicV2(t.topic, t.group)}
}

// eachRetryQueue calls fn for each non-empty queue of the group's retry topics. It returns a warning for each topic
// that the route has no permission to read.
func (t *tracker) eachRetryQueue(ctx context.Context, broker string, fn func(q *queueConn) error) (warnings []string, err error) {
	for _, topic := range t.retryTopics() {
		q, err := t.route.from.open(ctx, topic, Queue{Broker: broker})
		if err != nil {
			return nil, err
		}
		queues, err := q.allBounds(ctx)
		for id, bounds := range queues {
			if bounds.end > 0 && err == nil {
				err = fn(q.sibling(topic, id))
			}
		}
		if denied(err) {
			warnings = append(warnings, unchecked("retries in "+topic, err))
		} else if err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

func (t *tracker) retryOffsetsAt(ctx context.Context, broker string) (retryOffsets, error) {
	offsets := retryOffsets{}
	_, err := t.eachRetryQueue(ctx, broker, func(q *queueConn) (err error) {
		offsets[topicQueue{q.topic, q.ID}], err = q.offsetOf(ctx, t.group)
		return err
	})
	return offsets, err
}

// addRetryTopics adds the retries that the group has not consumed, or has popped but not acknowledged.
func (t *tracker) addRetryTopics(ctx context.Context, broker string, offsets retryOffsets, tails map[retryQueue]*retryTail, found *pending) error {
	warnings, err := t.eachRetryQueue(ctx, broker, func(q *queueConn) error {
		bounds, err := q.confirmedBounds(ctx)
		if err != nil {
			return err
		}
		name := retryQueue{broker, topicQueue{q.topic, q.ID}}
		committed, popped := offsets[name.topicQueue], slices.Sorted(slices.Values(found.popped[name.topicQueue]))
		bounds.first = min(max(bounds.first, slices.Min(append(popped, committed))), bounds.end)
		tail := tails[name]
		if tail == nil {
			tail = new(retryTail)
		}
		found.tails[name] = tail
		err = tail.moveTo(ctx, &t.route.budget, q, bounds, func(m *record) (retry, bool) {
			if message.IsForeignRetry(q.topic, t.group, m.props) { // its original is in another topic, so an audit would find no copy
				return retry{}, false
			}
			return newRetry(m, t.group, t.topic), q.topic != message.RetryTopic(t.group) || m.property(message.PropRetryTopic) == t.topic
		})
		for _, m := range tail.retries {
			if _, inFlight := slices.BinarySearch(popped, m.offset); inFlight || m.offset >= committed {
				found.retries = append(found.retries, m)
			}
		}
		return err
	})
	found.warnings = append(found.warnings, warnings...)
	return err
}
