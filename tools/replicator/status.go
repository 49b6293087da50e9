// SPDX-License-Identifier: Apache-2.0

// status.go: the replication status. It is read from the clusters, so any process can query it, even if no route is
// running.

package replicator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"rocketd/internal/model/routestate"
)

// Lag is the replication lag of one queue.
type Lag struct {
	Copied   int64 `json:"copiedOffset"`
	Messages int64 `json:"lagMessages"`
	Seconds  int64 `json:"lagSeconds"` // difference in store time between the oldest and the newest uncopied message
}

// Status is the replication status of a route. Numbers are -1 where a cluster does not respond.
type Status struct {
	From   string        `json:"from"`
	To     string        `json:"to"`
	Queues []QueueStatus `json:"queues"`
	Errors []string      `json:"errors"`

	// Warnings report probable misconfigurations, and checks that could not be made.
	Warnings []string `json:"warnings"`
}

// QueueStatus is the status of one source queue.
type QueueStatus struct {
	Topic string `json:"topic"`
	From  Queue  `json:"from"`
	To    Queue  `json:"to"`
	Lag
	Groups []GroupStatus `json:"groups"`

	begin int64
	err   error
}

// GroupStatus holds a consumer group's offsets in a source queue and its target queue; -1 means no offset.
type GroupStatus struct {
	Group      string `json:"group"`
	FromOffset int64  `json:"fromOffset"`
	ToOffset   int64  `json:"toOffset"`
}

// Status queries the status of the route. It fails if the target's NameServers are unreachable or conflict with the
// configuration; other failures are listed in Status.Errors.
func (r *Route) Status(ctx context.Context) (*Status, error) {
	target, loadErr := r.loadClusters(ctx)
	if target == nil || errors.Is(loadErr, ErrContradiction) {
		return nil, loadErr
	}
	s := &Status{From: r.cfg.From, To: r.cfg.To, Queues: []QueueStatus{}, Errors: []string{}, Warnings: []string{}}
	if written, known := target.selector(r.cfg.From); !known {
		s.Errors = append(s.Errors, "the route has not run yet")
	} else if written.configText() != r.selector.configText() {
		s.Errors = append(s.Errors, "the route has last run with "+written.configText())
	} else if err := r.checkRunning(ctx); err != nil {
		s.Errors = append(s.Errors, err.Error())
	}
	for _, name := range r.topicNames(target, target.suffixes(routestate.TroubleKey+r.cfg.From+":")) {
		if text := target.get(routestate.TroubleKey + r.cfg.From + ":" + name); text != "" {
			s.Errors = append(s.Errors, name+": "+text)
		}
		if count := target.get(r.lostKey(name)); count != "" {
			s.Errors = append(s.Errors, fmt.Sprintf("%s: %s deleted %s messages before they were copied; to clear this error, run mqadmin deleteKvConfig -s %s -k %s in %s",
				name, r.cfg.From, count, routestate.Namespace, shellWord(r.lostKey(name)), r.cfg.To))
		}
		for _, p := range target.mapping(r.cfg.From, name).Pairs {
			s.Queues = append(s.Queues, QueueStatus{Topic: name, From: p.From, To: p.To, Groups: []GroupStatus{}, begin: p.Begin.Offset})
		}
	}
	failed := each(pointers(s.Queues), func(q *QueueStatus) error {
		q.Lag, q.err = r.measure(ctx, q.Topic, q.From, q.begin, nil)
		for _, group := range list(r.cfg.Groups) {
			g := GroupStatus{group, q.offsetIn(ctx, r.from, q.Topic, q.From, group), q.offsetIn(ctx, r.to, r.cfg.Prefix+q.Topic, q.To, group)}
			if g.FromOffset != noOffset || g.ToOffset != noOffset {
				q.Groups = append(q.Groups, g)
			}
		}
		return q.err
	})
	if failed = cmp.Or(loadErr, failed); failed == nil {
		failed = r.check(ctx, target, s)
	}
	if failed != nil {
		s.Errors = slices.Insert(s.Errors, 0, failed.Error())
	}
	s.Warnings = append([]string{}, distinct(s.Warnings)...)
	return s, nil
}

// check adds the results of the health checks in checks.go to s.
func (r *Route) check(ctx context.Context, target *kvState, s *Status) (err error) {
	if s.Warnings, err = r.checkPatterns(ctx); err != nil {
		return err
	}
	r.checkNamespaces(ctx, s)
	var mu sync.Mutex
	err = each(r.topicNames(target, nil), func(name string) error {
		warning, err := r.checkSharding(ctx, name, target.mapping(r.cfg.From, name))
		mu.Lock()
		defer mu.Unlock()
		if warning != "" {
			s.Warnings = append(s.Warnings, warning)
		}
		return err
	})
	return cmp.Or(err, r.checkGroups(ctx, target, s))
}

func (s *QueueStatus) offsetIn(ctx context.Context, c *cluster, topic string, at Queue, group string) (offset int64) {
	if at.Broker == "" {
		return noOffset
	}
	q, err := c.open(ctx, topic, at)
	if err == nil {
		offset, err = q.offsetOf(ctx, group)
	}
	if err != nil {
		s.err = err
		return noOffset
	}
	return offset
}

// measure queries the source for a queue's lag. If done is nil, it also queries the copied offset.
func (r *Route) measure(ctx context.Context, topic string, at Queue, begin int64, done *position) (Lag, error) {
	unknown := Lag{-1, -1, -1}
	q, err := r.from.open(ctx, topic, at)
	if err != nil {
		return unknown, err
	}
	bounds, err := q.bounds(ctx)
	if err == nil && done == nil {
		done = new(position)
		if done.Offset, err = q.offsetOf(ctx, r.progressGroup()); done.Offset == noOffset {
			done.Offset = begin
		}
	}
	if err != nil {
		return unknown, err
	}
	next := max(done.Offset, bounds.first)
	lag := Lag{Copied: done.Offset, Messages: max(bounds.end-next, 0)}
	if lag.Messages > 1 {
		first, errFirst := q.at(ctx, next)
		last, errLast := q.at(ctx, bounds.end-1)
		if err = cmp.Or(errFirst, errLast); first != nil && last != nil {
			lag.Seconds = max(last.storedMs-first.storedMs, 0) / 1000
		}
	}
	return lag, err
}

// measureLagLoop updates the lag metrics, whichever process copies the queue. While the source is unreachable, the last
// values are kept.
func (qc *queueCopier) measureLagLoop(ctx context.Context) {
	for more := true; more; more = qc.route.sleep(ctx, reconcileInterval) {
		if lag, _ := qc.route.measure(ctx, qc.dest.topic.name, qc.From, qc.Begin.Offset, qc.copiedUpTo.Load()); lag.Messages >= 0 {
			qc.lag.Store(&lag)
		}
	}
}

var plainWord = regexp.MustCompile(`^[\w%:.-]+$`)

// shellWord quotes an argument of a suggested command if a shell would interpret it. A valid topic name may contain |.
func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
