// SPDX-License-Identifier: Apache-2.0

// change.go: replaces a topic's placement. Any master can propose a version. It is active once all Brokers of the earlier versions
// and of the new one have sealed, and an interrupted change is replaced by a later version.

package ordering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"rocketd/internal/model/placement"
	"rocketd/internal/model/publish"
	"rocketd/protocol"
)

// errConflict ends an attempt that has met the change of another Broker.
var errConflict = errors.New("another broker is changing the placement")

// view is what a master has learned about a topic for one attempt.
type view struct {
	peers     *peers
	routed    map[string]int32 // the write queues of each master in the route
	orderConf map[string]int32 // nil unless the topic has one
	statuses  map[string]*status
	failures  map[string]error
}

func (s *Service) newView(ctx context.Context, name string) (*view, error) {
	route, err := s.route(ctx, name)
	if err != nil {
		return nil, err
	}
	v := &view{peers: s.newPeers(name, route), routed: map[string]int32{}, statuses: map[string]*status{}, failures: map[string]error{}}
	for _, q := range route.QueueDatas {
		if v.peers.addrs[q.BrokerName] == "" {
			continue
		}
		if v.routed[q.BrokerName] = 0; q.Perm&protocol.PermWrite != 0 {
			v.routed[q.BrokerName] = max(q.WriteQueueNums, 0)
		}
	}
	fixed, err := publish.OrderedQueues(route.OrderTopicConf)
	if fixed != nil {
		v.orderConf = map[string]int32{}
	}
	for _, q := range fixed {
		v.orderConf[q.BrokerName] = q.WriteQueueNums
	}
	return v, err
}

// wanted returns the placement that the configuration asks for. A Broker that is down keeps the queues that it has in current.
func (v *view) wanted(current *placement.Placement, gone string) placement.Placement {
	counts := maps.Clone(v.orderConf)
	if counts == nil {
		counts = map[string]int32{}
		for _, q := range current.Queues {
			counts[q.Broker] = q.Count
		}
		maps.Copy(counts, v.routed)
		for name, st := range v.statuses { // the route may be older, but only it shows wipeWritePerm
			if queues, routed := v.routed[name]; !routed || queues > 0 {
				counts[name] = st.WriteQueues
			}
		}
	}
	next := placement.Placement{Local: current.Local, OrderConf: v.orderConf != nil}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		err, st := v.failures[name], v.statuses[name]
		staysOut := err != nil && !errors.Is(err, errUnsupported) && (name == gone || current.On(name) == 0)
		if counts[name] > 0 && !staysOut && (st == nil || st.HasTopic) {
			next.Queues = append(next.Queues, placement.Queues{Broker: name, Count: counts[name]})
		}
	}
	return next
}

// gather queries the Brokers of the route, and then all that their states name.
func (s *Service) gather(ctx context.Context, v *view) {
	names := slices.Concat([]string{s.BrokerName}, slices.Collect(maps.Keys(v.routed)), slices.Collect(maps.Keys(v.orderConf)))
	for {
		names = slices.DeleteFunc(names, func(name string) bool { return v.statuses[name] != nil || v.failures[name] != nil })
		if slices.Sort(names); len(names) == 0 {
			return
		}
		names = slices.Compact(names)
		statuses, errs := callEach(ctx, names, v.peers.status)
		for i, name := range names {
			if errs[i] != nil {
				v.failures[name] = errs[i]
			} else {
				v.statuses[name] = statuses[i]
			}
		}
		names = v.required()
	}
}

// required returns the Brokers that may accept sends, or may be about to. None of them can be left out of a change.
func (v *view) required() (names []string) {
	for _, st := range v.statuses {
		names = append(names, st.Sealing...)
		for _, q := range st.Placement.Queues {
			if st.Placement.Version == v.newest().Placement.Version || st.holds() {
				names = append(names, q.Broker)
			}
		}
	}
	return names
}

// newest returns the status with the highest version, an active one if there is one.
func (v *view) newest() *status {
	newest := &status{}
	for _, st := range v.statuses {
		if st.Placement.Version > newest.Placement.Version || (st.Placement.Version == newest.Placement.Version && len(st.Sealing) == 0) {
			newest = st
		}
	}
	return newest
}

// agrees reports whether the newest version is active, all its Brokers have it, and no Broker accepts sends for another one.
func (v *view) agrees() bool {
	newest := v.newest()
	for name, st := range v.statuses {
		if st.Placement.Version != newest.Placement.Version && (st.holds() || len(st.Sealing) > 0 || newest.Placement.On(name) > 0) {
			return false
		}
	}
	return len(newest.Sealing) == 0
}

// reconcile makes one attempt to bring a topic's placement in line with its configuration.
func (s *Service) reconcile(ctx context.Context, t *topic, in intent) error {
	v, err := s.newView(ctx, t.name)
	if err != nil {
		return err
	}
	if own := &t.state.Load().Placement; !in.thorough && own.SameQueues(new(v.wanted(own, ""))) {
		return nil
	}
	s.gather(ctx, v)
	if err := v.failures[s.BrokerName]; err != nil {
		return err
	}
	newest := v.newest()
	current := newest.Placement
	if current.Version == 0 {
		if current.Local = in.local; !in.create {
			return nil
		}
	} else if len(newest.Sealing) == 0 {
		s.activate(t, current.Version)
		defer s.learn(t, &current) // not earlier, because a seal expects the version that this Broker has reported
	}
	next := v.wanted(&current, in.gone)
	s.noteDenial(t, v, next.Queues)
	switch {
	case len(next.Queues) == 0: // nothing is writable, so there is nowhere to move to
		next = current
	case slices.ContainsFunc(next.Queues, func(q placement.Queues) bool { return errors.Is(v.failures[q.Broker], errUnsupported) }):
		next.Queues = nil
	}
	if v.agrees() && (next.SameQueues(&current) || len(next.Queues)+len(current.Queues) == 0) {
		if err := v.checkResponded(in.gone); current.Version == 0 {
			return err
		}
		s.expireFences(ctx, t, v)
		return nil
	}
	if err := v.checkResponded(in.gone); err != nil {
		return err
	}
	return s.propose(ctx, t, v, next)
}

// noteDenial records the first Broker with write queues that cannot take part because of its ACL.
func (s *Service) noteDenial(t *topic, v *view, wanted []placement.Queues) {
	denier := ""
	for _, q := range wanted {
		if err := v.failures[q.Broker]; errors.Is(err, errUnsupported) && isDenied(err) {
			denier = cmp.Or(denier, q.Broker)
		}
	}
	t.mu.Lock()
	isNews := denier != "" && t.deniedBy == ""
	t.deniedBy = denier
	t.mu.Unlock()
	if isNews {
		s.Log.Warn().Str("topic", t.name).Str("broker", denier).
			Msg("another broker rejects this one's requests, so message groups can lose their order; give all brokers the same innerClientAuthenticationCredentials")
	}
}

// checkResponded fails if a Broker that a change needs is down. The first placement needs all, because any may have a placement.
func (v *view) checkResponded(gone string) error {
	required, first := v.required(), v.newest().Placement.Version == 0
	for _, name := range slices.Sorted(maps.Keys(v.failures)) {
		if err := v.failures[name]; name != gone && !errors.Is(err, errUnsupported) && (first || slices.Contains(required, name)) {
			return fmt.Errorf("broker %s does not respond (%w); if it is gone for good, run mqadmin releaseBroker -b %s", name, err, name)
		}
	}
	return nil
}

// learn takes over a version that is active on another Broker, if this one has no part in it.
func (s *Service) learn(t *topic, active *placement.Placement) {
	s.update(t, func(st *state) bool {
		if st.Placement.Version >= active.Version || !st.isActive() || st.Placement.On(s.BrokerName) > 0 || active.On(s.BrokerName) > 0 {
			return false
		}
		st.Placement = *active
		return true
	})
}

// propose seals all Brokers for a new version, and activates it. They are sealed in the order of their names, so that the first one
// decides between two proposers.
func (s *Service) propose(ctx context.Context, t *topic, v *view, next placement.Placement) error {
	const spread = 1000 // so that Brokers that do not know each other choose different versions
	next.Version = max(v.newest().Placement.Version+1, s.Clock.Now().UnixMilli()*spread) + int64(s.Random(spread))
	request := seal{Placement: next, Earlier: v.earlier()}
	for _, name := range slices.Sorted(maps.Keys(v.statuses)) {
		if st := v.statuses[name]; st.Busy {
			return errConflict
		} else if st.HasTopic {
			request.Sealing = append(request.Sealing, name)
		}
	}
	for _, name := range request.Sealing {
		if err := v.peers.seal(ctx, name, v.statuses[name].Placement.Version, &request); err != nil {
			return fmt.Errorf("broker %s: %w", name, err)
		}
	}
	if len(next.Queues) > 0 {
		s.Log.Info().Str("topic", t.name).Int64("version", next.Version).Interface("queues", next.Queues).Msg("the topic's message groups have a new placement")
	} else {
		s.Log.Warn().Str("topic", t.name).Errs("causes", slices.Collect(maps.Values(v.failures))).
			Msg("the topic has no placement, so a change of its queues or an outage can reorder its message groups")
	}
	callEach(ctx, request.Sealing, func(ctx context.Context, name string) (struct{}, error) { // a Broker that misses this asks the others
		return struct{}{}, v.peers.activate(ctx, name, next.Version)
	})
	return nil
}

// earlier returns the Brokers of the next fence.
func (v *view) earlier() map[string]bool {
	brokers := map[string]bool{}
	for _, st := range v.statuses {
		for name, released := range st.Earlier {
			brokers[name] = brokers[name] || released
		}
	}
	for _, name := range v.required() {
		if v.failures[name] != nil {
			brokers[name] = true // the operator has released it, or it cannot take part
		}
	}
	for name, st := range v.statuses {
		if st.HasTopic && (st.holds() || len(st.Placement.Queues) == 0) {
			brokers[name] = false
		}
	}
	return brokers
}
