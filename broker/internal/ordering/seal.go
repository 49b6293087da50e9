// SPDX-License-Identifier: Apache-2.0

// seal.go: one Broker's steps in a change of the placement.

package ordering

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"rocketd/internal/model/placement"
	"rocketd/internal/model/rpc"
)

const (
	// sealTime is how long other Brokers leave a change to its proposer.
	sealTime = time.Second
	// maxFences limits the changes of a topic that a Broker remembers. A group that lags behind more of them passes the oldest freely.
	maxFences = 64
)

// status is what a proposer needs to know about a Broker.
type status struct {
	Broker      string              `json:"brokerName"`
	HasTopic    bool                `json:"hasTopic"`
	WriteQueues int32               `json:"writeQueues"`
	Placement   placement.Placement `json:"placement"`
	Sealing     []string            `json:"sealing,omitempty"`
	Busy        bool                `json:"busy,omitzero"`     // it has sealed within sealTime
	Earlier     map[string]bool     `json:"earlier,omitempty"` // the Brokers of its last fence
}

// holds reports whether the Broker has queues in its own version.
func (st *status) holds() bool { return st.Placement.On(st.Broker) > 0 }

// seal asks a Broker to end its version.
type seal struct {
	Placement placement.Placement `json:"placement"`
	Sealing   []string            `json:"sealing"`
	Earlier   map[string]bool     `json:"earlier,omitempty"` // the Brokers of the fence; without any there is none
}

func (s *Service) status(name string) (*status, error) {
	if err := s.CheckMaster(); err != nil {
		return nil, err
	}
	result := &status{Broker: s.BrokerName, WriteQueues: s.writeQueues(name)}
	_, result.HasTopic = s.Topics.Get(name)
	t, known := s.topics.Load(name)
	if !known || !result.HasTopic {
		return result, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	st := t.state.Load()
	result.Placement, result.Sealing = st.Placement, st.Sealing
	result.Busy = t.closed || (!st.isActive() && s.Clock.Since(t.sealedAt) < sealTime)
	if n := len(st.Fences); n > 0 {
		result.Earlier = st.Fences[n-1].Brokers
	}
	return result, nil
}

// seal stops the sends of the version expected, and records where the queues end. It returns when that survives a failover.
func (s *Service) seal(ctx context.Context, name string, expected int64, request *seal) error {
	if err := s.CheckMaster(); err != nil {
		return err
	}
	if _, exists := s.Topics.Get(name); !exists {
		return rpc.TopicNotExist(name)
	}
	t := s.topic(name)
	select {
	case t.sealLock <- struct{}{}:
		defer func() { <-t.sealLock }()
	default:
		return errConflict
	}
	if version := t.state.Load().Placement.Version; version != expected || version >= request.Placement.Version {
		return errConflict
	}
	defer t.reopen()
	if err := t.close(ctx); err != nil {
		return err
	}
	next, messages := fence{Version: request.Placement.Version, Ends: map[int32]int64{}, Brokers: request.Earlier}, s.Store()
	if len(next.Brokers) > 0 {
		for _, queueID := range messages.Queues(name) {
			if _, end, _ := messages.QueueRangeWithUnconfirmed(name, queueID); end > 0 {
				next.Ends[queueID] = end
			}
		}
		if err := messages.AwaitFlush(ctx, messages.Marks().Appended); err != nil { // or later messages could reuse offsets below the ends
			return fmt.Errorf("flush the messages before the change: %w", err)
		}
	}
	if _, own := next.Brokers[s.BrokerName]; own && len(next.Brokers) == 1 && len(next.Ends) == 0 {
		next.Brokers = nil // there are no earlier messages
	}
	sealed := s.update(t, func(st *state) bool {
		if st.Placement.Version != expected {
			return false
		}
		st.Placement, st.Sealing, st.Fences, t.sealedAt = request.Placement, request.Sealing, withFence(st.Fences, next), s.Clock.Now()
		return true
	})
	if s.kick.Notify(); !sealed {
		return errConflict
	}
	return s.Publish()
}

// withFence appends a fence. It replaces one at the same offsets, whose Brokers it includes.
func withFence(fences []fence, next fence) []fence {
	if len(next.Brokers) == 0 {
		return fences
	}
	if n := len(fences); n > 0 && maps.Equal(fences[n-1].Ends, next.Ends) {
		fences = fences[:n-1]
	}
	return slices.Concat(fences[max(len(fences)+1-maxFences, 0):], []fence{next})
}

// close rejects further sends, and waits for those that are being stored.
func (t *topic) close(ctx context.Context) error {
	for {
		changed := t.changed.Changed()
		t.mu.Lock()
		t.closed = true
		storing := t.storing
		t.mu.Unlock()
		if storing == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (t *topic) reopen() {
	t.mu.Lock()
	t.closed = false
	t.mu.Unlock()
	t.changed.Notify()
}

// activate records that all Brokers have sealed for a version. A Broker that loses this record learns it again from the others.
func (s *Service) activate(t *topic, version int64) bool {
	return s.update(t, func(st *state) bool {
		if st.isActive() || st.Placement.Version != version {
			return false
		}
		st.Sealing, t.failure = nil, nil
		return true
	})
}
