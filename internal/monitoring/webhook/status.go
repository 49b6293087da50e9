// SPDX-License-Identifier: Apache-2.0

// status.go: whether alerts are being delivered, and which ones were dropped.

package webhook

import (
	"maps"
	"slices"
	"time"
)

// resendAfter is how long dropped alerts wait before TakeDropped returns them, unless another request succeeds.
const resendAfter = 10 * time.Minute

// Status is the result of the most recent requests.
type Status struct {
	Format       string
	DeliveredAt  time.Time // when a request last succeeded
	FailingSince time.Time // when the first of the consecutive failures occurred; zero if the last request succeeded
	Error        string    // the last failure, without secrets
	GaveUp       bool      // alerts were dropped since FailingSince
}

// Status returns the delivery status.
func (s *Sender) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// TakeDropped returns the IDs of the dropped alerts once it is time to offer them again, and forgets them. The caller
// limits the number of IDs in use, and thereby of those that wait here.
func (s *Sender) TakeDropped() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clock.Now().Before(s.resendAt) {
		return nil
	}
	defer clear(s.droppedIDs)
	return slices.Sorted(maps.Keys(s.droppedIDs))
}

func (s *Sender) recordSuccess(batch []Alert) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status, s.resendAt = Status{Format: s.status.Format, DeliveredAt: s.clock.Now()}, time.Time{}
	for _, a := range batch {
		delete(s.droppedIDs, a.ID)
	}
}

func (s *Sender) recordFailure(err error) {
	s.failures.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.status.Error = s.redact(err); s.status.FailingSince.IsZero() {
		s.status.FailingSince = s.clock.Now()
	}
}

func (s *Sender) recordDropped(batch []Alert) {
	s.dropped.Add(int64(len(batch)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.status.GaveUp = true; len(s.droppedIDs) == 0 {
		s.resendAt = s.clock.Now().Add(resendAfter)
	}
	for _, a := range batch {
		s.droppedIDs[a.ID] = true
	}
}
