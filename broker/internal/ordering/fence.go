// SPDX-License-Identifier: Apache-2.0

// fence.go: how far an ordered group may read, when a fence expires, and RELEASE_BROKER(9472).
// Outcomes of 9472: Success with the topics that named the Broker; SystemError if one still waits for it.

package ordering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// Knows reports whether a topic has, or may soon have, a placement.
func (s *Service) Knows(name string) bool {
	_, known := s.topics.Load(name)
	return known
}

// ReadLimit returns the offset at which an ordered group must stop if it reads a queue from an offset on. If messages wait behind it,
// the group's parked requests are woken when it rises. It does not block.
func (s *Service) ReadLimit(group, name string, queueID int32, from int64) (end int64) {
	t, known := s.topics.Load(name)
	if !known {
		return math.MaxInt64
	}
	_, stored, _ := s.Store().QueueRangeWithUnconfirmed(name, queueID) // first, because a later message may follow a new fence
	for _, f := range t.state.Load().Fences {
		key := waitKey{group, name, f.Version}
		switch end = f.Ends[queueID]; {
		case from > end:
			s.notePassed(key, queueID, end)
		case stored > end && !s.hasFinished(key, queueID):
			return end
		}
	}
	return max(stored, from)
}

// progress is what a Broker has of the versions before a fence.
type progress struct {
	Expired   bool  `json:"expired,omitzero"`   // it has none of their messages any more
	Remaining int64 `json:"remaining,omitzero"` // the messages that a group has not committed
	// Oldest is the first of these that was stored. If it keeps failing, it holds back everything after the fence.
	Oldest *diagnostics.FenceMessage `json:"oldest,omitempty"`
}

// progress compares a group's current offsets with the ends of the versions before version. Queues that are no longer readable do
// not count.
func (s *Service) progress(name string, version int64, group string) (result progress, err error) {
	if err := s.CheckProgress(); err != nil {
		return result, err
	}
	st := s.stateOf(name)
	config, exists := s.Topics.Get(name)
	if result.Expired = true; !exists || version <= st.Expired || len(st.Fences) == 0 {
		return result, nil
	}
	i := slices.IndexFunc(st.Fences, func(f fence) bool { return f.Version >= version })
	if i < 0 { // this Broker has left the placement earlier
		i = len(st.Fences) - 1
	}
	oldestAt := int64(math.MaxInt64)
	for queueID, end := range st.Fences[i].Ends {
		first, _, _ := s.Store().QueueRange(name, queueID)
		_, stored, _ := s.Store().QueueRangeWithUnconfirmed(name, queueID)
		if end = min(end, stored); first >= end {
			continue
		}
		if result.Expired = false; queueID >= config.ReadQueueNums {
			continue
		}
		committed, ok := s.Offsets.Query(group, name, queueID)
		if !ok || committed < 0 {
			committed, _ = s.Offsets.ChosenStart(group, name, queueID)
		}
		next := max(committed, first)
		if next >= end || group == "" {
			continue
		}
		result.Remaining += end - next
		if phyOffset, _, _, ok := s.Store().TagsCodeAt(name, queueID, next); ok && phyOffset < oldestAt {
			oldestAt, result.Oldest = phyOffset, &diagnostics.FenceMessage{QueueID: queueID, Offset: next}
		}
	}
	if result.Oldest != nil {
		if m, err := s.Store().Message(oldestAt); err == nil {
			result.Oldest.ID, _ = message.Property(m.Properties, message.PropUniqKey)
			result.Oldest.MessageGroup, _ = message.Property(m.Properties, message.PropShardingKey)
			result.Oldest.ID, result.Oldest.MessageGroup = clip(result.Oldest.ID), clip(result.Oldest.MessageGroup)
		}
	}
	return result, nil
}

// clip returns a short copy of a property that JSON can encode.
func clip(text string) string { return strings.ToValidUTF8(fmt.Sprintf("%.128s", text), "?") }

// expireFences removes a Broker from each fence before which it has no messages any more.
func (s *Service) expireFences(ctx context.Context, t *topic, v *view) {
	st := t.state.Load()
	if !st.isActive() {
		return
	}
	present := map[string]bool{} // the Brokers with messages before a fence, and so before all later ones
	expired := map[string]int64{}
	for _, f := range st.Fences {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(f.Brokers)), func(name string) bool { return present[name] || v.failures[name] != nil })
		results, errs := callEach(ctx, names, func(ctx context.Context, name string) (progress, error) {
			return v.peers.progress(ctx, name, f.Version, "")
		})
		for i, name := range names {
			if present[name] = errs[i] != nil || !results[i].Expired; !present[name] {
				expired[name] = f.Version
			}
		}
	}
	s.updateFences(t, func(f fence) {
		maps.DeleteFunc(f.Brokers, func(name string, _ bool) bool { return f.Version <= expired[name] })
		for name, released := range f.Brokers {
			if !released || v.statuses[name] != nil {
				return
			}
		}
		clear(f.Brokers) // a Broker that is gone never reports that its messages have expired
	})
}

// Release serves RELEASE_BROKER. If the Broker is down, it also leaves the placements.
func (s *Service) Release(ctx context.Context, c *remoting.Call, h *protocol.ReleaseBrokerHeader) (*protocol.Empty, error) {
	if err := s.CheckMaster(); err != nil {
		return nil, err
	}
	result := protocol.ReleasedTopics{Topics: []string{}}
	var placed []string
	for name, t := range s.topics.All() {
		st := t.state.Load()
		isMember := st.Placement.On(h.Broker) > 0 || slices.Contains(st.Sealing, h.Broker)
		if isMember {
			placed = append(placed, name)
		}
		if isMember || slices.ContainsFunc(st.Fences, func(f fence) bool { _, named := f.Brokers[h.Broker]; return named }) {
			result.Topics = append(result.Topics, name)
		}
	}
	_, errs := callEach(ctx, placed, func(ctx context.Context, name string) (struct{}, error) {
		if err := s.check(ctx, s.topic(name), intent{thorough: true, gone: h.Broker}); err != nil {
			return struct{}{}, fmt.Errorf("topic %s: %w", name, err)
		}
		return struct{}{}, nil
	})
	for _, name := range result.Topics {
		s.updateFences(s.topic(name), func(f fence) {
			for broker := range f.Brokers {
				f.Brokers[broker] = f.Brokers[broker] || broker == h.Broker
			}
		})
	}
	if len(result.Topics) > 0 {
		errs = append(errs, s.Publish())
		s.Log.Warn().Str("broker", h.Broker).Strs("topics", result.Topics).Str("by", c.RemoteAddr()).
			Msg("an admin request has released a broker; ordered groups no longer wait for its messages while it is down")
	}
	if err := errors.Join(errs...); err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "%.2000v", err)
	}
	slices.Sort(result.Topics)
	return nil, c.SetJSONBody(result)
}
