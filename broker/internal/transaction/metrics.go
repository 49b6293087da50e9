// SPDX-License-Identifier: Apache-2.0

// metrics.go: transaction statistics by real topic. Java's TransactionMetrics also persists the number of undecided
// messages in config/transactionMetrics; rocketd counts those from before a restart when a check round reaches them.

package transaction

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"rocketd/protocol/message"
)

// AgeBounds are the upper bounds of the buckets of the transaction duration histogram.
var AgeBounds = [...]time.Duration{5 * time.Second, time.Minute, 10 * time.Minute, time.Hour, 12 * time.Hour, 24 * time.Hour}

// TopicStats holds the transaction statistics of one topic since the start.
type TopicStats struct {
	Topic                 string
	Waiting               int64 // undecided half messages
	Committed, RolledBack int64
	// histogram of the time from send to commit, with the buckets of AgeBounds
	Ages   [len(AgeBounds) + 1]int64
	AgeSum time.Duration
}

type topicStats struct {
	mu      sync.Mutex
	byTopic map[string]*TopicStats
}

func (f *topicStats) update(topic string, apply func(*TopicStats)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	stats := f.byTopic[topic]
	if stats == nil {
		stats = &TopicStats{Topic: topic}
		f.byTopic[topic] = stats
	}
	apply(stats)
}

// Stored counts a half message that was appended to the commit log.
func (s *Service) Stored(half *message.Message) { s.addWaiting(half, 1) }

func (s *Service) addWaiting(half *message.Message, delta int64) {
	s.stats.update(realTopic(half), func(f *TopicStats) { f.Waiting = max(f.Waiting+delta, 0) })
}

func (s *Service) countDecision(half *message.Message, committed bool) {
	age := max(s.clock.Now().Sub(time.UnixMilli(half.BornTimestampMs)), 0)
	s.stats.update(realTopic(half), func(f *TopicStats) {
		if !committed {
			f.RolledBack++
			return
		}
		f.Committed++
		f.AgeSum += age
		bucket, _ := slices.BinarySearch(AgeBounds[:], age)
		f.Ages[bucket]++
	})
}

// Topics returns the statistics of all topics, sorted by name.
func (s *Service) Topics() []TopicStats {
	s.stats.mu.Lock()
	defer s.stats.mu.Unlock()
	all := make([]TopicStats, 0, len(s.stats.byTopic))
	for _, f := range s.stats.byTopic {
		all = append(all, *f)
	}
	slices.SortFunc(all, func(a, b TopicStats) int { return cmp.Compare(a.Topic, b.Topic) })
	return all
}
