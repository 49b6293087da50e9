// SPDX-License-Identifier: Apache-2.0

// waits.go: the ordered groups that have reached a fence. Their progress on the other Brokers is polled, and never stored.

package ordering

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rocketd/broker/internal/longpoll"
	"rocketd/internal/base/notify"
	"rocketd/internal/base/run"
	"rocketd/internal/model/deletion"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
)

const (
	// A wait is polled after a tenth of its age, within these limits. So a short wait ends promptly, and a long one costs little.
	minPollInterval = 20 * time.Millisecond
	maxPollInterval = time.Second
	// waitTTL is how long a wait outlives the group's last read at the fence. It exceeds the usual long poll.
	waitTTL = time.Minute
	// maxWaits limits the table. A further group waits until an entry has expired.
	maxWaits = 100_000
)

type waitKey struct {
	group, topic string
	version      int64
}

// wait is one group at one fence.
type wait struct {
	since, readAt, pollAt time.Time
	polling               bool
	finished              bool           // the group has committed everything before the fence
	passed                map[int32]bool // the queues in which it has committed past the fence
	held                  map[int32]bool // the queues in which it has been stopped
	blockers              []diagnostics.FenceBlocker
}

type waits struct {
	count atomic.Int64 // the length of byKey
	kick  notify.Signal

	mu    sync.Mutex
	byKey map[waitKey]*wait
}

func (ws *waits) forget(deleted deletion.Target) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	maps.DeleteFunc(ws.byKey, func(key waitKey, _ *wait) bool { return deleted.Covers(key.group, key.topic) })
	ws.count.Store(int64(len(ws.byKey)))
}

// hasFinished reports whether a group may pass a fence. If not, it starts polling.
func (s *Service) hasFinished(key waitKey, queueID int32) bool {
	ws, now := &s.waits, s.Clock.Now()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w := ws.byKey[key]
	if w == nil && len(ws.byKey) >= maxWaits {
		return false
	}
	if w == nil || w.passed[queueID] { // an offset reset has moved the group back, perhaps on the other Brokers too
		fresh := &wait{since: now, passed: map[int32]bool{}, held: map[int32]bool{}}
		if w != nil {
			fresh.held = w.held
		}
		w, key.group, key.topic = fresh, strings.Clone(key.group), strings.Clone(key.topic)
		ws.byKey[key] = w
		ws.count.Store(int64(len(ws.byKey)))
		ws.kick.Notify()
	}
	if w.readAt = now; !w.finished {
		w.held[queueID] = true
	}
	return w.finished
}

// notePassed lets hasFinished notice a replay.
func (s *Service) notePassed(key waitKey, queueID int32, end int64) {
	ws := &s.waits
	if ws.count.Load() == 0 {
		return
	}
	committed, _ := s.Offsets.Query(key.group, key.topic, queueID)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.byKey[key]; w != nil && w.finished && committed > end {
		w.passed[queueID] = true
	}
}

// RunWaits polls the waits until ctx ends.
func (s *Service) RunWaits(ctx context.Context) error {
	g := run.NewGroup(ctx)
	g.Go(0, "fence polls", func(ctx context.Context) error {
		for ctx.Err() == nil {
			s.pause(ctx, s.waits.kick, s.startPolls(g), s.waits.count.Load() == 0)
		}
		return nil
	})
	return g.Wait()
}

// startPolls returns the time until it is due again.
func (s *Service) startPolls(g *run.Group) time.Duration {
	ws, now, next := &s.waits, s.Clock.Now(), maxPollInterval
	due, expired := map[waitKey]*wait{}, map[waitKey]*wait{}
	ws.mu.Lock()
	for key, w := range ws.byKey {
		switch {
		case w.polling:
		case now.Sub(w.readAt) > waitTTL:
			expired[key] = w
			delete(ws.byKey, key)
		case now.Before(w.pollAt):
			next = min(next, w.pollAt.Sub(now))
		default:
			due[key], w.polling = w, true
		}
	}
	ws.count.Store(int64(len(ws.byKey)))
	ws.mu.Unlock()
	for key, w := range expired { // a request that is still parked starts a new wait
		s.wake(key, w.held)
	}
	for key, w := range due {
		g.Go(0, "fence poll", func(ctx context.Context) error {
			s.endPoll(key, w, s.blockers(ctx, key))
			return nil
		})
	}
	return max(next, minPollInterval)
}

// blockers returns the Brokers on which a group has messages left before a fence, or may have.
func (s *Service) blockers(ctx context.Context, key waitKey) (all []diagnostics.FenceBlocker) {
	fences := s.stateOf(key.topic).Fences
	i := slices.IndexFunc(fences, func(f fence) bool { return f.Version == key.version })
	if i < 0 {
		return nil
	}
	names, route := slices.Sorted(maps.Keys(fences[i].Brokers)), &protocol.TopicRoute{}
	if slices.ContainsFunc(names, func(name string) bool { return name != s.BrokerName }) {
		route = s.lastRoute(ctx, key.topic)
	}
	p := s.newPeers(key.topic, route)
	results, errs := callEach(ctx, names, func(ctx context.Context, name string) (progress, error) {
		return p.progress(ctx, name, key.version, key.group)
	})
	for n, name := range names {
		switch err := errs[n]; {
		case err == nil && results[n].Remaining > 0:
			all = append(all, diagnostics.FenceBlocker{Broker: name, Remaining: results[n].Remaining, Oldest: results[n].Oldest})
		case err != nil && !errors.Is(err, errUnsupported) && !fences[i].Brokers[name]:
			all = append(all, diagnostics.FenceBlocker{Broker: name, Error: err.Error()})
		}
	}
	return all
}

func (s *Service) endPoll(key waitKey, w *wait, blockers []diagnostics.FenceBlocker) {
	ws, now := &s.waits, s.Clock.Now()
	var held map[int32]bool
	ws.mu.Lock()
	w.polling, w.blockers, w.pollAt = false, blockers, now.Add(min(max(now.Sub(w.since)/10, minPollInterval), maxPollInterval))
	switch {
	case len(blockers) == 0:
		held, w.held, w.finished, w.pollAt = w.held, map[int32]bool{}, true, now.Add(maxPollInterval)
	case w.finished && slices.ContainsFunc(blockers, func(b diagnostics.FenceBlocker) bool { return b.Remaining > 0 }): // a replay
		w.finished, w.since = false, now
	}
	held = maps.Clone(held) // the successor of w may share it
	ws.mu.Unlock()
	s.wake(key, held)
	ws.kick.Notify()
}

// wake resumes the pops of a group that are parked at some queues.
func (s *Service) wake(key waitKey, queues map[int32]bool) {
	for _, queueID := range slices.Sorted(maps.Keys(queues)) {
		for _, id := range [...]int32{longpoll.AnyQueue, queueID} {
			s.Parked.WakeNext(longpoll.Key{Topic: key.topic, QueueID: id}, key.group)
		}
	}
}

// Waits returns the groups that wait at a fence.
func (s *Service) Waits() (all []diagnostics.FenceWait) {
	ws := &s.waits
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for key, w := range ws.byKey {
		if !w.finished && len(w.blockers) > 0 {
			all = append(all, diagnostics.FenceWait{
				Group: key.group, Topic: key.topic, Queues: slices.Sorted(maps.Keys(w.held)), Blockers: w.blockers, ForMs: s.Clock.Since(w.since).Milliseconds(),
			})
		}
	}
	slices.SortFunc(all, func(a, b diagnostics.FenceWait) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(b.ForMs, a.ForMs))
	})
	return all
}
