// SPDX-License-Identifier: Apache-2.0

// seek.go: moves a group's offset in lite topics, for the offset option of a subscription or for an admin reset. It takes
// effect at once: unacknowledged messages do not delay it, and their receipts become void. Java:
// LiteSubscriptionRegistryImpl.resetOffset.
// Deviation: LEDGER lite-offsets.

package lite

import (
	"math"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

// seek is a target offset, which is clamped to the lite topic's range.
type seek struct {
	offset int64
	back   bool // offset counts back from the group's offset or, without one, from the end
}

var (
	seekFirst = seek{}
	seekEnd   = seek{offset: math.MaxInt64}
)

// duplicateWindowMs exceeds the time that a client waits for the responses to a subscription, 3 s by default.
const duplicateWindowMs = 10_000

// appliedOption is the offset option that a subscription request has applied to a lite topic.
type appliedOption struct {
	option protocol.LiteOffsetOption
	peerID uint64
	atMs   int64
}

// recordOption records an offset option, and reports whether to apply it. The Java client sends each call to all
// Proxies, and each forwards it to all Brokers, so the same option from another peer is a duplicate.
func (l *link) recordOption(option protocol.LiteOffsetOption, peerID uint64, nowMs int64) bool {
	if last := l.lastSeek; last != nil && last.option == option && last.peerID != peerID && nowMs-last.atMs < duplicateWindowMs {
		return false
	}
	option.Type = strings.Clone(option.Type) // it outlives the request
	l.lastSeek = &appliedOption{option, peerID, nowMs}
	return true
}

// seeksFor returns the target of an offset option in each queue, or nil if the offsets stay.
func (s *Service) seeksFor(option protocol.LiteOffsetOption, queues []string) ([]seek, error) {
	var to seek
	switch policy := option.Type == protocol.LiteOffsetPolicy; {
	case policy && option.Value == protocol.LitePolicyLast:
		return nil, nil
	case policy && option.Value == protocol.LitePolicyMin:
		to = seekFirst
	case policy && option.Value == protocol.LitePolicyMax:
		to = seekEnd
	case option.Value >= 0 && (option.Type == protocol.LiteOffsetExact || option.Type == protocol.LiteOffsetTailN):
		to = seek{offset: option.Value, back: option.Type == protocol.LiteOffsetTailN}
	case option.Value < 0 || option.Type != protocol.LiteOffsetTimestamp:
		return nil, protocol.Errorf(protocol.InvalidParameter, "invalid offsetOption: type %.64q, value %d", option.Type, option.Value)
	}
	seeks := make([]seek, len(queues))
	for i, queue := range queues {
		if seeks[i] = to; option.Type == protocol.LiteOffsetTimestamp {
			var err error
			if seeks[i], err = s.seekTime(queue, option.Value); err != nil {
				return nil, err
			}
		}
	}
	return seeks, nil
}

// seekTime returns the first message stored at timeMs or later. A negative time means the end.
func (s *Service) seekTime(queue string, timeMs int64) (seek, error) {
	if timeMs < 0 {
		return seekEnd, nil
	}
	offset, err := s.store.OffsetByTime(queue, 0, timeMs, false)
	if err != nil {
		return seek{}, s.ReadError(err)
	}
	return seek{offset: offset}, nil
}

// move sets a group's offset. A lite topic without messages gets none, since nothing would ever delete it. The caller
// holds s.mu.
func (s *Service) move(groupName, queue string, to seek) {
	first, end, ok := s.store.QueueRange(queue, 0)
	if !ok {
		return
	}
	offset := to.offset
	if to.back {
		from, ok := s.Offsets.Query(groupName, queue, 0)
		if !ok {
			from = end
		}
		offset = from - offset
	}
	s.Offsets.Commit(groupName, queue, 0, min(max(offset, first), end))
	if g := s.groups[groupName]; g != nil && strings.HasPrefix(queue, queueName(g.parent, "")) {
		if t := g.topics[queue]; t != nil {
			s.endDelivery(t)
		}
		s.refreshQueue(g, queue)
	}
}

// ResetOffsets applies an admin reset to a lite group, and reports whether it was one. topic is the light queue of one
// lite topic, for which offsets has the target in queue 0; or the parent topic, whose lite topics all move to timeMs.
func (s *Service) ResetOffsets(h *protocol.ResetOffsetHeader, offsets map[int32]int64) (bool, error) {
	m, ok := s.groupMode(h.Group)
	parent, _, single := Split(h.Topic)
	if !ok || h.Topic != m.parent && parent != m.parent {
		return false, nil
	}
	group := strings.Clone(h.Group)
	reset := func(queue string, to seek) {
		s.mu.Lock()
		before, _ := s.position(group, queue)
		if !h.MovesOnlyBack() || to.offset < before {
			s.move(group, queue, to)
		}
		after, _ := s.position(group, queue)
		if s.unlock(); after > before {
			s.Accounting.Discard(diagnostics.Discard{Topic: m.parent, Group: group, Cause: diagnostics.CauseReset, Count: after - before,
				Remark: "an admin request moved the group's offsets in lite topics"}, diagnostics.Place{})
		}
	}
	if single {
		offset, ok := offsets[0]
		if !ok {
			return true, protocol.Errorf(protocol.InvalidParameter, "a lite topic has only queue 0")
		}
		reset(strings.Clone(h.Topic), seek{offset: offset})
		return true, nil
	}
	if h.QueueID != nil && *h.QueueID >= 0 {
		return true, protocol.Errorf(protocol.InvalidParameter, "the lite consumer group %s has no offset in a queue of %s: reset the whole topic by time, or the topic %s",
			group, m.parent, queueName(m.parent, "NAME"))
	}
	for _, b := range s.backlogs(group, m, s.queuesOfParent(m.parent), true) {
		to, err := s.seekTime(b.queue, h.TimestampMs)
		if err != nil {
			return true, err
		}
		reset(b.queue, to)
	}
	return true, nil
}
