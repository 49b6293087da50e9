// SPDX-License-Identifier: Apache-2.0

// checks.go: the health checks of the status command: whether the route is running, whether its consumer groups could
// fail over now, and which configured topics and groups match nothing.

package replicator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jonboulle/clockwork"

	"rocketd/protocol"
)

// heartbeat registers the process as a consumer with the target's Brokers. They unregister it when its connection
// closes, so the status command can detect a running route without comparing clocks.
func (r *Route) heartbeat(ctx context.Context) {
	ctx, cancel := clockwork.WithTimeout(ctx, r.clock, nameServerTimeout)
	defer cancel()
	hb := protocol.Heartbeat{
		ClientID: cmp.Or(r.clientID, r.Name()), ProducerDataSet: []protocol.ProducerData{},
		ConsumerDataSet: []protocol.ConsumerData{{
			GroupName: r.to.group, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering,
			ConsumeFromWhere: protocol.ConsumeFromLastOffset, SubscriptionDataSet: []protocol.SubscriptionData{},
		}},
	}
	// Errors are ignored: the target queues already report unreachable Brokers.
	_ = each(r.to.brokerNames(), func(broker string) error {
		q, err := r.to.open(ctx, "", Queue{Broker: broker})
		if err == nil {
			_, err = q.callWithBody(ctx, protocol.HeartBeat, hb)
		}
		return err
	})
}

func (r *Route) checkRunning(ctx context.Context) error {
	var failure error
	for _, broker := range r.to.brokerNames() {
		q, err := r.to.open(ctx, "", Queue{Broker: broker})
		if err == nil {
			var running bool
			if running, err = q.hasConsumers(ctx, r.to.group); running {
				return nil
			}
		}
		failure = cmp.Or(failure, err)
	}
	return cmp.Or(failure, fmt.Errorf("the route is not running: no process of it is connected to a Broker of %s", r.cfg.To))
}

// checkGroups adds to s the problems that consumer groups would have if the source failed now.
func (r *Route) checkGroups(ctx context.Context, target *kvState, s *Status) error {
	o := r.newObserver(false, list(r.cfg.Groups)...)
	var all []*groupMove
	for _, group := range o.groups {
		if !slices.ContainsFunc(s.Queues, func(q QueueStatus) bool {
			return slices.ContainsFunc(q.Groups, func(g GroupStatus) bool { return g.Group == group })
		}) {
			s.Warnings = append(s.Warnings, fmt.Sprintf("groups: %s has no offset for a topic of this route in either cluster", group))
			continue
		}
		moves, err := r.movesOf(ctx, target, o, group)
		if err != nil {
			return err
		}
		all = append(all, moves...)
	}
	failures := make([]error, len(all))
	_ = each(all, func(m *groupMove) error { // each error is stored in failures instead
		failures[slices.Index(all, m)] = m.check(ctx)
		return nil
	})
	for i, m := range all {
		if s.Warnings = append(s.Warnings, m.warnings...); failures[i] != nil {
			s.Errors = append(s.Errors, failures[i].Error())
		}
	}
	return nil
}

func (m *groupMove) check(ctx context.Context) error {
	r := m.route
	source, err := r.from.open(ctx, m.topic, m.mapping.Pairs[0].From)
	if err != nil {
		return err
	}
	inSource, err := source.hasConsumers(ctx, m.group)
	if err != nil {
		return err
	}
	inTarget, held := false, false
	for _, sy := range m.syncers {
		s, err := sy.target.groupStateOf(ctx, m.group)
		if err != nil {
			return err
		}
		if s.activity == regional {
			m.warnings = append(m.warnings, sy.regionalText())
			return nil
		}
		busy, err := sy.target.hasConsumers(ctx, m.group)
		if err != nil {
			return err
		}
		sy.oldOffset, sy.newOffset, inTarget, held = s.offset, s.offset, inTarget || busy, held || s.ownsOffset()
	}
	switch {
	case inTarget && inSource:
		m.warnings = append(m.warnings, fmt.Sprintf("%s consumes in both regions, so its offsets are not moved; it does not belong in groups", m.group))
		return nil
	case inTarget || held && !inSource: // the group has already moved to the target
		return nil
	case held:
		m.warnings = append(m.warnings, fmt.Sprintf("%s has consumed in %s, so its offsets there are not moved; if it has left %[2]s for good, run rocketd route follow", m.group, r.cfg.To))
	}
	return m.checkFailover(ctx)
}

func (m *groupMove) checkFailover(ctx context.Context) error {
	p, err := m.read(ctx, m.mapping.Pairs)
	if err == nil {
		err = p.err()
	}
	if err != nil || !p.readsTopic() {
		return err
	}
	m.warnings = append(m.warnings, p.warnings...)
	if missing, err := m.audit(ctx, p, true); missing != nil || err != nil {
		return cmp.Or(err, missing)
	}
	compared := map[string]bool{}
	for _, sy := range m.syncers {
		if sy.newOffset < sy.oldOffset {
			m.warnings = append(m.warnings, fmt.Sprintf("%s has the offset %d in %s of %s, and has not finished the message at %d: a failover would skip it, switch would not",
				m.group, sy.oldOffset, sy.target.in(m.route.cfg.To), sy.target.topic, sy.newOffset))
		}
		// Skip a group without an offset: it may not exist, and querying it would create it with default settings.
		if sy.oldOffset == noOffset || compared[sy.target.Broker] {
			continue
		}
		warnings, err := sy.compareGroup(ctx)
		if err != nil {
			return err
		}
		compared[sy.target.Broker], m.warnings = true, append(m.warnings, warnings...)
	}
	return nil
}

// checkPatterns warns about entries of topics and exclude that match nothing. A missing literal topic is reported as an
// error elsewhere.
func (r *Route) checkPatterns(ctx context.Context) (warnings []string, err error) {
	if len(r.selector.Exclude) == 0 && !strings.Contains(r.cfg.Topics, "*") {
		return nil, nil
	}
	all, err := r.from.topicList(ctx)
	if err != nil {
		return nil, err
	}
	for key, patterns := range map[string][]string{"topics": r.selector.Topics, "exclude": r.selector.Exclude} {
		for _, pattern := range patterns {
			if (key == "exclude" || strings.HasSuffix(pattern, "*")) && !slices.ContainsFunc(all, func(topic string) bool { return matches(pattern, topic) }) {
				warnings = append(warnings, fmt.Sprintf("%s: %s matches no topic in %s", key, pattern, r.cfg.From))
			}
		}
	}
	return warnings, nil
}

// checkSharding warns if a topic has the same number of queues in both regions, but copies go to a different queue than
// a producer in the target would choose for the same sharding key.
func (r *Route) checkSharding(ctx context.Context, topic string, p queueMapping) (warning string, err error) {
	source, err := r.from.layoutOf(ctx, topic)
	if err != nil {
		return "", err
	}
	target, err := r.to.layoutOf(ctx, r.cfg.Prefix+topic)
	if err != nil {
		return "", err
	}
	from, to := slices.DeleteFunc(source.queues(), source.closed), slices.DeleteFunc(target.queues(), target.closed)
	for _, qp := range p.Pairs {
		if i := slices.Index(from, qp.From); i >= 0 && len(from) == len(to) && qp.To.Broker != "" && qp.To != to[i] {
			return fmt.Sprintf("%s: a sharding key of queue %s in %s belongs to %s in %s, but its copies go to %s; to map the queues again, stop the route and delete the key %s",
				topic, qp.From, r.cfg.From, to[i], r.cfg.To, qp.To, r.mappingKey(topic)), nil
		}
	}
	return "", nil
}
