// SPDX-License-Identifier: Apache-2.0

// metrics.go: the number of dead letters in each state. Java has no equivalent.

package redrive

import (
	"strings"

	"rocketd/internal/base/metrics"
	"rocketd/internal/model/deadletter"
	"rocketd/protocol/message"
)

var (
	// Metrics declares what Collect exports.
	Metrics     metrics.Table
	deadLetters = Metrics.Row("rocketd_dead_letters",
		"Messages in a group's dead-letter queue, by state: new, redriven or discarded. Only the master exports it.", "consumer_group", "letter_state")
)

// Collect exports the counts of all groups that have a dead-letter topic, unless their states await repair.
func (s *Service) Collect(scrape *metrics.Scrape) {
	topics, _ := s.deps.Topics.All()
	for name := range topics {
		group, isDLQ := strings.CutPrefix(name, message.DLQPrefix)
		if !isDLQ {
			continue
		}
		counts, err := s.counts(group)
		if err != nil {
			return
		}
		scrape.Send(deadLetters, counts.New, group, string(deadletter.New))
		scrape.Send(deadLetters, counts.Redriven, group, string(deadletter.Redriven))
		scrape.Send(deadLetters, counts.Discarded, group, string(deadletter.Discarded))
	}
}

func (s *Service) counts(group string) (deadletter.Counts, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, err := s.view(group)
	if err != nil {
		return deadletter.Counts{}, err
	}
	return v.describe().Counts, nil
}
