// SPDX-License-Identifier: Apache-2.0

// standby.go: decides whether a consumer group is only on standby in the target. Only then may the route change its
// offsets: a group that is active in both regions may have different subscriptions in each, or need all messages in
// both. Having no consumers proves nothing, because consumers restart. A group that has consumed a queue therefore
// stays active there until `route switch` moves it away or the operator runs `route follow`.

package replicator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"rocketd/internal/model/rpc"
	"rocketd/protocol"
)

// adoptAfter is how long an offset that no route has recorded must stay unchanged, without consumers, before the route
// takes it over. Earlier releases did not record the offsets they set.
const adoptAfter = 2 * time.Minute

// activity says whether a consumer group consumes in the target cluster or is only on standby there.
type activity int64

const (
	onStandby activity = noOffset
	active    activity = 1
	regional  activity = 2 // the group filters by ROUTE_FROM, so its offsets cannot be translated between regions
)

// groupState is the offset and route state of a consumer group in one target queue.
type groupState struct {
	offset      int64
	setByRoute  int64 // the offset that replication or a route command last set for the group
	interrupted bool  // replication set the offset, but was interrupted before recording that it did
	activity    activity
}

func (q *queueConn) groupStateOf(ctx context.Context, group string) (s groupState, err error) {
	if s.setByRoute, err = q.readState(ctx, stateGroup(stateSet, group)); err != nil {
		return s, err
	}
	if s.offset, err = q.offsetOf(ctx, group); err != nil {
		return s, err
	}
	if s.offset != noOffset && s.offset != s.setByRoute {
		next, err := q.readState(ctx, stateGroup(stateNext, group))
		if err != nil {
			return s, err
		}
		s.interrupted = s.offset == next
	}
	flag, err := q.readState(ctx, stateGroup(stateActive, group))
	if s.activity = activity(flag); flag == 0 { // on an empty queue, the active flag is stored as 0
		s.activity = active
	}
	return s, err
}

// ownsOffset reports whether the group itself controls its offset in the target queue, so that replication must not
// change it: the group has had consumers there, or something other than replication moved the offset.
func (s groupState) ownsOffset() bool {
	return s.activity != onStandby || s.offset != noOffset && s.setByRoute != noOffset && s.offset != s.setByRoute && !s.interrupted
}

// setFlag stores a group's flag as a consumer offset, capped at the queue's end because Brokers lower larger offsets.
func (q *queueConn) setFlag(ctx context.Context, kind, group string, value activity) error {
	end, err := q.end(ctx)
	if err != nil {
		return err
	}
	if end < int64(value) && q.reportsMissingOffsets(ctx) {
		value = activity(end)
	}
	return q.setOffset(ctx, stateGroup(kind, group), int64(value))
}

func (q *queueConn) clearFlag(ctx context.Context, kind, group string) error {
	if flag, err := q.readState(ctx, stateGroup(kind, group)); err != nil || flag == noOffset {
		return err
	}
	return q.setOffset(ctx, stateGroup(kind, group), noOffset)
}

// moveGroup sets a group's offset in the queue. It records the value before and after, so that even an interrupted
// change is recognized as made by replication and not by the group's consumers.
func (q *queueConn) moveGroup(ctx context.Context, group string, offset int64) error {
	for _, name := range []string{stateGroup(stateNext, group), group, stateGroup(stateSet, group)} {
		if err := q.setOffset(ctx, name, offset); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) eachQueue(ctx context.Context, topic string, do func(q *queueConn) error) error {
	queues, err := c.layoutOf(ctx, topic)
	if err != nil {
		return err
	}
	return each(queues.queues(), func(at Queue) error {
		q, err := c.open(ctx, topic, at)
		if err != nil {
			return err
		}
		return do(q)
	})
}

// release marks the group as standby in the cluster that it has left, so that routes sync its offsets there again.
func (m *groupMove) release(ctx context.Context, left *cluster) error {
	r := m.route
	topics := map[*cluster]string{r.from: m.topic, r.to: m.mapping.Target}
	for c, topic := range topics {
		if err := c.eachQueue(ctx, topic, func(q *queueConn) error { return q.clearFlag(ctx, stateBoth, m.group) }); err != nil {
			return err
		}
	}
	return left.eachQueue(ctx, topics[left], func(q *queueConn) error {
		s, err := q.groupStateOf(ctx, m.group)
		if err == nil && s.setByRoute != s.offset {
			err = q.setOffset(ctx, stateGroup(stateSet, m.group), s.offset)
		}
		if err != nil {
			return err
		}
		return q.clearFlag(ctx, stateActive, m.group)
	})
}

// Follow declares that a group no longer consumes in the target, so that a running route resumes syncing its offsets.
// It returns the affected target topics.
func (r *Route) Follow(ctx context.Context, group string) (topics []string, err error) {
	if err := checkGroup(group); err != nil {
		return nil, err
	}
	target, err := r.loadClusters(ctx)
	if err != nil {
		return nil, err
	}
	moves, err := r.movesOf(ctx, target, r.newObserver(false, group), group)
	if err != nil {
		return nil, err
	}
	for _, m := range moves {
		for _, sy := range m.syncers {
			if busy, err := sy.target.hasConsumers(ctx, group); err != nil {
				return nil, err
			} else if busy {
				return nil, fmt.Errorf("%s still has consumers in %s", group, r.cfg.To)
			}
		}
		topics = append(topics, m.mapping.Target)
	}
	if len(topics) == 0 {
		return nil, fmt.Errorf("the route has copied no topic to %s yet", r.cfg.To)
	}
	if known, err := hasOffset(ctx, moves); err != nil {
		return nil, err
	} else if !known {
		return nil, fmt.Errorf("%s has no offset for a topic of this route in either cluster", group)
	}
	return topics, each(moves, func(m *groupMove) error { return m.release(ctx, r.to) })
}

// hasOffset reports whether the group has an offset in either cluster. A misspelled name has none.
func hasOffset(ctx context.Context, moves []*groupMove) (bool, error) {
	for _, m := range moves {
		for _, sy := range m.syncers {
			if offset, err := sy.target.offsetOf(ctx, m.group); err != nil || offset != noOffset {
				return err == nil, err
			}
		}
		if p, err := m.readOffsets(ctx, m.mapping.Pairs); err != nil || p.readsTopic() {
			return err == nil, err
		} else if err := p.err(); err != nil {
			return false, err
		}
	}
	return false, nil
}

// checkStandby returns the group's offset in the target queue, and whether the route may change it.
func (sy *offsetSyncer) checkStandby(ctx context.Context) (offset int64, free bool, err error) {
	busy, err := sy.target.hasConsumers(ctx, sy.group)
	if err != nil {
		return 0, false, err
	}
	s, err := sy.target.groupStateOf(ctx, sy.group)
	if err != nil || s.activity == regional {
		return 0, false, err
	}
	if s.interrupted {
		if err := sy.target.setOffset(ctx, stateGroup(stateSet, sy.group), s.offset); err != nil {
			return 0, false, err
		}
	}
	if busy && s.activity == onStandby {
		if err := sy.target.setFlag(ctx, stateActive, sy.group, active); err != nil {
			return 0, false, err
		}
		s.activity = active
	}
	if sy.isRegional(ctx) {
		return 0, false, sy.target.setFlag(ctx, stateActive, sy.group, regional)
	}
	if busy {
		_ = sy.recordBoth(ctx) // ignore the error: an unreachable source is already reported elsewhere
	} else if !s.ownsOffset() {
		if both, err := sy.wasInBoth(ctx); err != nil {
			return 0, false, err
		} else if both {
			return 0, false, sy.target.setFlag(ctx, stateActive, sy.group, active)
		}
	}
	now := sy.route.clock.Now()
	if s.ownsOffset() || s.offset != sy.lastSeen {
		sy.lastSeen, sy.lastSeenSince = s.offset, now
	}
	adopted := s.setByRoute != noOffset || s.interrupted || s.offset <= 0 || now.Sub(sy.lastSeenSince) >= adoptAfter
	return s.offset, !s.ownsOffset() && adopted, nil
}

// recordBoth records in the source that the group has consumers in both regions, if it does. The flag is kept there to
// survive a rebuild or restore of the target.
func (sy *offsetSyncer) recordBoth(ctx context.Context) error {
	source, err := sy.openSource(ctx)
	if err != nil {
		return err
	}
	if busy, err := source.hasConsumers(ctx, sy.group); !busy || err != nil {
		return err
	}
	if recorded, err := sy.wasInBoth(ctx); recorded || err != nil {
		return err
	}
	return source.setFlag(ctx, stateBoth, sy.group, active)
}

func (sy *offsetSyncer) wasInBoth(ctx context.Context) (bool, error) {
	source, err := sy.openSource(ctx)
	if err != nil {
		return false, err
	}
	flag, err := source.readState(ctx, stateGroup(stateBoth, sy.group))
	return flag != noOffset, err
}

// isRegional reports whether the group's subscription in the source is known and filters by ROUTE_FROM.
func (sy *offsetSyncer) isRegional(ctx context.Context) bool {
	source, err := sy.openSource(ctx)
	if err != nil {
		return false // the source is unreachable, so no offset can be synced anyway
	}
	var known protocol.GroupSubscription
	err = source.callJSON(ctx, protocol.NewRequest(protocol.QuerySubscriptionByConsumer, &protocol.GroupSubscriptionHeader{Group: sy.group, Topic: sy.topic}), &known)
	if rpc.Rejected(err, protocol.RequestCodeNotSupported) { // a 4.x Broker
		var online protocol.ConsumerConnection
		err = source.callJSON(ctx, protocol.NewRequest(protocol.GetConsumerConnectionList, &protocol.ConsumerConnectionHeader{ConsumerGroup: sy.group}), &online)
		known.SubscriptionData = new(online.SubscriptionTable[sy.topic])
	}
	sub := known.SubscriptionData
	return err == nil && sub != nil && sub.ExpressionType == protocol.ExpressionSQL92 && strings.Contains(sub.SubString, propRouteFrom)
}
