// SPDX-License-Identifier: Apache-2.0

// events.go: counts what package stats does not: rejected sends, unacknowledged pops, and special message types.

package history

import (
	"strings"
	"sync"

	"rocketd/broker/internal/stats"
)

// maxEventKeys limits the topics and groups counted between two samples. Further ones add only to the Broker's total.
const maxEventKeys = 4 * maxSeries

type eventKey struct{ topic, group string }

// increase is the growth of a topic's or group's counters since the previous sample.
type increase struct {
	stats.Increase
	rejected        int64
	skipped         int64
	orderedFailures int64 // failed ordered messages, which are redelivered from the same offset
}

type events struct {
	mu     sync.Mutex
	counts map[eventKey]*increase
}

func (e *events) count(topic, group string, add func(*increase)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	key := eventKey{topic, group}
	if e.counts[key] == nil && len(e.counts) >= maxEventKeys {
		key = eventKey{}
	}
	n := e.counts[key]
	if n == nil {
		if e.counts == nil {
			e.counts = map[eventKey]*increase{}
		}
		n = &increase{Topic: strings.Clone(key.topic), Group: strings.Clone(key.group)}
		e.counts[eventKey{n.Topic, n.Group}] = n
	}
	add(n)
}

func (e *events) take() map[eventKey]*increase {
	e.mu.Lock()
	defer e.mu.Unlock()
	counts := e.counts
	e.counts = nil
	return counts
}

// CountProduced counts delayed, scheduled or transactional messages that a producer has sent to a topic.
func (r *Recorder) CountProduced(topic string, messages int64) {
	r.events.count(topic, "", func(n *increase) { n.Produced += messages })
}

// CountRejected counts a send request that has failed. The topic need not exist.
func (r *Recorder) CountRejected(topic string) {
	if !r.deps.IsTopic(topic) {
		topic = ""
	}
	r.events.count(topic, "", func(n *increase) { n.rejected++ })
}

// CountUnacknowledged counts a popped message that was not acknowledged within its invisible time. ordered is true for
// an ordered pop, which redelivers from the same queue instead of the retry topic.
func (r *Recorder) CountUnacknowledged(group, topic string, ordered bool) {
	r.events.count(topic, group, func(n *increase) {
		if n.Failed++; ordered {
			n.orderedFailures++
		}
	})
}

// CountSkipped counts messages that a group's offset is about to pass although they were not consumed.
func (r *Recorder) CountSkipped(group, topic string, messages int64) {
	r.events.count(topic, group, func(n *increase) { n.skipped += messages })
}
