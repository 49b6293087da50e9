// SPDX-License-Identifier: Apache-2.0

// scaleout.go: start offsets for a topic that is extended to this Broker. Consumer groups that already read it on other
// Brokers start at this Broker's first message, even if all their consumers are offline until later. While one of those
// Brokers has not responded, every group without an offset starts there. Deviation: docs/reference/differences.md, topic-spread.

package offsetreset

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/internal/base/run"
	"rocketd/internal/model/attribute"
	"rocketd/protocol"
)

const (
	// scaleOutTimeout limits how long the creation of topics waits for other servers. Tools give up after 3 s.
	scaleOutTimeout = 2 * time.Second
	// scaleOutRequestTimeout leaves time for the other servers if one hangs.
	scaleOutRequestTimeout = time.Second
	scaleOutRetryTimeout   = 10 * time.Second
	scaleOutRetryInterval  = 30 * time.Second
	// scaleOutRetryTime keeps a Broker that was removed for good from making new groups replay the topic forever.
	scaleOutRetryTime = 24 * time.Hour

	retryingWarning = "failed to query other Brokers for consumer groups; this Broker retries, and until then starts every group at its first message"
	skippingWarning = "failed to set the start offsets of the consumer groups on other Brokers; offline groups may skip this Broker's first messages"
)

var errTooManyStarts = errors.New("too many start offsets")

// ScaleOut has the consumer groups that other Brokers have reported for the new topics of a request.
type ScaleOut struct {
	tracker *Tracker
	queries []groupQuery
	topics  []*protocol.TopicConfig // that of each query
}

// QueryScaleOut queries other Brokers for those of the topics that get their first read queues here. It changes nothing.
func (t *Tracker) QueryScaleOut(ctx context.Context, topics []*protocol.TopicConfig) ScaleOut {
	s := ScaleOut{tracker: t}
	for _, topic := range topics {
		if topic.ReadQueueNums > 0 && t.readQueues(topic.TopicName) <= 0 {
			s.queries, s.topics = append(s.queries, groupQuery{Topic: topic.TopicName}), append(s.topics, topic)
		}
	}
	ctx, cancel := clockwork.WithTimeout(ctx, t.deps.Clock, scaleOutTimeout)
	defer cancel()
	t.queryGroups(ctx, s.queries, scaleOutRequestTimeout)
	return s
}

func (t *Tracker) readQueues(name string) int32 {
	if topic, ok := t.deps.Topics.Get(name); ok {
		return topic.ReadQueueNums
	}
	return 0
}

// Save persists the start offsets, and marks the topics whose query must be repeated. Call it when the topics have their final
// attributes, but before they are created: a request that is repeated after a crash or an error does nothing for topics that exist.
func (s ScaleOut) Save() (warning string, err error) {
	t, changed := s.tracker, false
	if err := t.adoptGroups(s.queries, s.topics); err != nil {
		return "", err
	}
	var retrying, skipping failedTopics
	for i, q := range s.queries {
		changed = changed || len(q.Groups) > 0 || q.Failed != nil
		skipping.add(q.Topic, t.beginGroups(q, s.topics[i].ReadQueueNums))
		if q.Failed != nil {
			retrying.add(q.Topic, q.Failed)
			t.deps.Offsets.MarkUnknownGroups(q.Topic, q.Pending)
			if t.deps.OnUnknownGroups != nil {
				t.deps.OnUnknownGroups(q.Topic)
			}
		}
	}
	if warning = strings.TrimSpace(skipping.describe(skippingWarning) + " " + retrying.describe(retryingWarning)); warning != "" {
		t.deps.Log.Warn().Msg(warning)
	}
	if !changed {
		return warning, nil
	}
	return warning, t.deps.SaveOffsets()
}

// adoptGroups creates the groups that a consumer's first request would create with another consumeMessageOrderly than they have on the
// other Brokers. That request makes only the group of a FIFO topic ordered, and may name another topic of the group.
func (t *Tracker) adoptGroups(queries []groupQuery, topics []*protocol.TopicConfig) error {
	groups := map[string]bool{}
	for i, q := range queries {
		for group, ordered := range q.Ordered {
			if ordered || attribute.IsFIFO(topics[i].Attributes) {
				groups[group] = groups[group] || ordered
			}
		}
	}
	if len(groups) == 0 || t.deps.AdoptGroups == nil {
		return nil
	}
	if err := t.deps.AdoptGroups(groups); err != nil {
		return fmt.Errorf("create the consumer groups of the other Brokers: %w", err)
	}
	return nil
}

// beginGroups sets the start offsets of a query's groups. It returns why some are missing although no retry would help.
func (t *Tracker) beginGroups(q groupQuery, queues int32) error {
	err := q.Denied
	for _, group := range q.Groups {
		if t.deps.OnScaleOut != nil {
			t.deps.OnScaleOut(group, q.Topic)
		}
		for queueID := range queues {
			t.deps.Offsets.Begin(group, q.Topic, queueID, 0)
		}
		if queues > 0 && !t.hasOffset(group, q.Topic, queues-1) {
			err = errTooManyStarts
		}
	}
	return err
}

// RunScaleOutRetries repeats the failed queries, including those of an earlier master, until ctx ends.
func (t *Tracker) RunScaleOutRetries(ctx context.Context) error {
	var since map[string]time.Time
	for run.Sleep(ctx, t.deps.Clock, scaleOutRetryInterval); ctx.Err() == nil; run.Sleep(ctx, t.deps.Clock, scaleOutRetryInterval) {
		since = t.retryScaleOut(ctx, since)
	}
	return nil
}

// retryScaleOut repeats the query of each marked topic. since and stillFailing have the time of each topic's first retry.
func (t *Tracker) retryScaleOut(ctx context.Context, since map[string]time.Time) (stillFailing map[string]time.Time) {
	offsets, now := t.deps.Offsets, t.deps.Clock.Now()
	var queries []groupQuery
	var topics []*protocol.TopicConfig
	for _, name := range offsets.TopicsWithUnknownGroups() {
		topic, exists := t.deps.Topics.Get(name)
		if pending, marked := offsets.UnknownGroups(name); marked && exists && topic.ReadQueueNums > 0 {
			queries, topics = append(queries, groupQuery{Topic: name, Pending: pending}), append(topics, topic)
		}
	}
	t.queryGroups(ctx, queries, scaleOutRetryTimeout)
	if err := t.adoptGroups(queries, topics); err != nil {
		t.deps.Log.Warn().Err(err).Msg("failed to create the consumer groups of a new topic; this Broker retries")
		return since
	}
	var skipping failedTopics
	found := false
	for _, q := range queries {
		skipping.add(q.Topic, t.beginGroups(q, t.readQueues(q.Topic)))
		found = found || len(q.Groups) > 0
	}
	// A save is no atomic snapshot, so the start offsets must be durable before their marks are removed.
	if found && t.deps.AwaitOffsets() != nil {
		return since
	}
	stillFailing = map[string]time.Time{}
	for _, q := range queries {
		first, known := since[q.Topic]
		if !known {
			first = now
		}
		if q.Failed == nil || now.Sub(first) >= scaleOutRetryTime {
			skipping.add(q.Topic, q.Failed)
			offsets.ClearUnknownGroups(q.Topic)
		} else if t.HasUnknownGroups(q.Topic) { // the topic may have been deleted during the query
			stillFailing[q.Topic] = first
			offsets.MarkUnknownGroups(q.Topic, q.Pending)
		}
	}
	if skipping.cause != nil {
		t.deps.Log.Error().Err(skipping.cause).Strs("topics", skipping.names).Msg(skippingWarning)
	}
	return stillFailing
}

// HasUnknownGroups reports whether the query of a new topic must still be repeated.
func (t *Tracker) HasUnknownGroups(topic string) bool {
	_, marked := t.deps.Offsets.UnknownGroups(topic)
	return marked
}

// failedTopics collects the topics of one warning, with the last error.
type failedTopics struct {
	names []string
	cause error
}

func (f *failedTopics) add(topic string, err error) {
	if err != nil {
		f.names, f.cause = append(f.names, topic), err
	}
}

func (f *failedTopics) describe(problem string) string {
	const maxNames = 10
	if f.cause == nil {
		return ""
	}
	names := strings.Join(f.names[:min(len(f.names), maxNames)], ", ")
	if len(f.names) > maxNames {
		names += fmt.Sprintf(" and %d more topics", len(f.names)-maxNames)
	}
	return fmt.Sprintf("%s: %s (%v).", names, problem, f.cause)
}
