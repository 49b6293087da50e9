// SPDX-License-Identifier: Apache-2.0

// progress.go: determines which messages a consumer group has finished in the source. Committed offsets are not enough:
// they also pass messages that were popped but not acknowledged (pops.go), and messages that await a retry
// (retries.go).
//
// A message moves from its queue to a POP checkpoint or delay level, then to a retry topic, and possibly around again.
// Each step is stored before the previous one is committed. Reading the offsets first and the retry topics last
// therefore finds every unfinished message at least once.

package replicator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"rocketd/internal/model/failure"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// progress is an immutable snapshot of a group's consumption of a topic: offsets, unacknowledged messages and retries.
type progress struct {
	began    time.Time
	offsets  map[Queue]int64   // committed offsets, or noOffset
	popped   map[Queue][]int64 // offsets that were popped but not acknowledged
	retries  map[retryID]retry // messages that await or are in a retry
	failed   map[string]error  // read errors by Broker name
	warnings []string          // warnings about what could not be checked
}

// readsTopic reports whether the group has an offset in any queue.
func (p *progress) readsTopic() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.offsets)), func(offset int64) bool { return offset != noOffset })
}

func (p *progress) err() error { return errors.Join(slices.Collect(maps.Values(p.failed))...) }

// firstUnfinished returns the lower of a queue's committed offset and its oldest unacknowledged offset.
func (p *progress) firstUnfinished(at Queue, committed int64) int64 {
	if popped := p.popped[at]; len(popped) > 0 {
		return min(committed, slices.Min(popped))
	}
	return committed
}

func (p *progress) pendingCount() int {
	count := len(p.retries)
	for _, offsets := range p.popped {
		count += len(offsets)
	}
	return count
}

func (p *progress) awaitsRetry(m entry) bool {
	_, byKey := p.retries[idByKey(m.fingerprint)]
	_, byBody := p.retries[idByBody(m.fingerprint)]
	return byKey || byBody
}

// ctxMutex is a mutex whose lock operation can be cancelled by a context.
type ctxMutex chan struct{}

func (t ctxMutex) lock(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t ctxMutex) unlock() { <-t }

// observer reads the offsets, unacknowledged messages and retries of a set of consumer groups in the source cluster.
type observer struct {
	route  *Route
	groups []string
	saves  bool // may write state offsets to the source; false for CLI commands

	mu       sync.Mutex
	brokers  map[string]*brokerLogs
	trackers map[[2]string]*tracker // by group and topic
}

func (r *Route) newObserver(saves bool, groups ...string) *observer {
	return &observer{route: r, groups: groups, saves: saves, brokers: map[string]*brokerLogs{}, trackers: map[[2]string]*tracker{}}
}

// brokerLogs caches one Broker's POP checkpoints and delay level queues, which all groups share.
type brokerLogs struct {
	readMu ctxMutex
	began  time.Time // start time of the last complete read
	peer   remoting.Peer

	settings map[string]string // the Broker's configuration; empty without permission to read it
	pops     popLog
	delays   map[int32]*retryTail // cached pending retries of each delay level, by queue ID
	warnings []string
}

func (o *observer) logsOf(broker string) *brokerLogs {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.brokers[broker] == nil {
		o.brokers[broker] = &brokerLogs{readMu: make(ctxMutex, 1)}
	}
	return o.brokers[broker]
}

// tracker reads one group's offsets and unfinished messages in one source topic. All target queues share it.
type tracker struct {
	*observer
	group, topic string

	readMu ctxMutex
	last   *progress
	tails  map[retryQueue]*retryTail
}

func (o *observer) trackerOf(group, topic string) *tracker {
	o.mu.Lock()
	defer o.mu.Unlock()
	key := [2]string{group, topic}
	if o.trackers[key] == nil {
		o.trackers[key] = &tracker{observer: o, group: group, topic: topic, readMu: make(ctxMutex, 1)}
	}
	return o.trackers[key]
}

// read returns the group's offsets and unfinished messages in the source, no older than the start of this call.
func (t *tracker) read(ctx context.Context, pairs []pair) (*progress, error) {
	r := t.route
	calledAt := r.clock.Now()
	if err := t.readMu.lock(ctx); err != nil {
		return nil, err
	}
	defer t.readMu.unlock()
	if t.last != nil && t.last.began.After(calledAt) {
		return t.last, nil
	}
	r.sleep(ctx, grace) // lets concurrent callers queue up and share the result
	p, err := t.readOffsets(ctx, pairs)
	if err != nil {
		return nil, err
	}
	if last := t.last; last != nil && maps.Equal(last.offsets, p.offsets) && last.pendingCount()+len(last.failed) == 0 {
		p.warnings = last.warnings
	} else if p.readsTopic() {
		t.readPending(ctx, p)
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	t.last = p
	return p, nil
}

// readOffsets reads only the group's committed offsets, not its unacknowledged messages and retries.
func (t *tracker) readOffsets(ctx context.Context, pairs []pair) (*progress, error) {
	p := &progress{
		began: t.route.clock.Now(), offsets: map[Queue]int64{}, popped: map[Queue][]int64{}, retries: map[retryID]retry{},
		failed: map[string]error{},
	}
	source, err := t.route.from.layoutOf(ctx, t.topic)
	if err != nil {
		return nil, err
	}
	queues := source.queues()
	for _, qp := range pairs {
		queues = append(queues, qp.From)
	}
	slices.SortFunc(queues, Queue.compare)
	var mu sync.Mutex
	return p, each(slices.Compact(queues), func(at Queue) error {
		offset, err := t.committed(ctx, at)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			p.failed[at.Broker] = err
		} else {
			p.offsets[at] = offset
		}
		return nil
	})
}

func (t *tracker) committed(ctx context.Context, at Queue) (int64, error) {
	q, err := t.route.from.open(ctx, t.topic, at)
	if err != nil {
		return 0, err
	}
	offset, err := q.offsetOf(ctx, t.group)
	if err != nil || offset <= 0 {
		return offset, err
	}
	end, err := q.end(ctx)
	if err == nil && offset > end { // the offset refers to messages that were lost or deleted
		err = q.errorf("%s has the offset %d in queue %d, which ends at %d", t.group, offset, q.ID, end)
	}
	return offset, err
}

// readPending adds the unfinished messages below the committed offsets. It queries all Brokers of the topic, because a
// client sends a failed message back to another Broker if its own does not respond.
func (t *tracker) readPending(ctx context.Context, p *progress) {
	retries := map[string]retryOffsets{}
	for at := range p.offsets {
		retries[at.Broker] = nil
	}
	var mu sync.Mutex
	eachBroker := func(do func(broker string) error) {
		var steps sync.WaitGroup
		for _, broker := range slices.DeleteFunc(slices.Collect(maps.Keys(retries)), func(b string) bool { return p.failed[b] != nil }) {
			steps.Go(func() {
				if err := do(broker); err != nil {
					mu.Lock()
					defer mu.Unlock()
					p.failed[broker] = err
				}
			})
		}
		steps.Wait()
	}
	eachBroker(func(broker string) error {
		offsets, err := t.retryOffsetsAt(ctx, broker)
		mu.Lock()
		defer mu.Unlock()
		retries[broker] = offsets
		return err
	})
	committedAt := t.route.clock.Now()
	t.route.sleep(ctx, grace) // in Java a stored record becomes readable after a short delay
	old, tails := t.tails, map[retryQueue]*retryTail{}
	eachBroker(func(broker string) error {
		found, err := t.pendingAt(ctx, broker, committedAt)
		if err == nil {
			err = t.addRetryTopics(ctx, broker, retries[broker], old, found)
		}
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		maps.Copy(tails, found.tails)
		found.addTo(p, t.topic, broker)
		return nil
	})
	t.tails = tails
}

// pending holds a group's unfinished messages on one Broker.
type pending struct {
	popped   map[topicQueue][]int64 // popped but unacknowledged offsets, including those of retry topics
	retries  []retry
	tails    map[retryQueue]*retryTail
	warnings []string
}

type topicQueue struct {
	topic string
	id    int32
}

func (found *pending) addTo(p *progress, topic, broker string) {
	for q, offsets := range found.popped {
		if q.topic == topic {
			p.popped[Queue{broker, q.id}] = offsets
		}
	}
	for _, m := range found.retries {
		p.retries[m.id] = m
	}
	p.warnings = append(p.warnings, found.warnings...)
}

// pendingAt returns the group's unacknowledged POP messages and delayed retries on a Broker, read after the given time.
func (t *tracker) pendingAt(ctx context.Context, broker string, after time.Time) (*pending, error) {
	logs := t.logsOf(broker)
	if err := logs.readMu.lock(ctx); err != nil {
		return nil, err
	}
	defer logs.readMu.unlock()
	if logs.began.Sub(after) < grace/2 {
		if err := logs.refresh(ctx, t.observer, broker); err != nil {
			return nil, err
		}
	}
	found := &pending{popped: logs.pops.unacknowledged(t.group), tails: map[retryQueue]*retryTail{}, warnings: slices.Clone(logs.warnings)}
	for _, tail := range logs.delays {
		for _, m := range tail.retries {
			if m.group == t.group && m.topic == t.topic {
				found.retries = append(found.retries, m)
			}
		}
	}
	return found, nil
}

func (l *brokerLogs) refresh(ctx context.Context, o *observer, broker string) error {
	began := o.route.clock.Now()
	q, err := o.route.from.open(ctx, "", Queue{Broker: broker})
	if err != nil {
		return err
	}
	if q.peer != l.peer { // new connection: the Broker may have restarted and lost the tail of its commit log
		if l.settings, err = q.settings(ctx); err != nil && !denied(err) { // the reads below warn about missing permissions
			return err
		}
		l.peer, l.pops, l.delays = q.peer, popLog{}, map[int32]*retryTail{}
	}
	l.warnings = nil
	switch { // in these cases POP checkpoints are not stored in the commit log
	case l.settings["popConsumerKVServiceEnable"] == "true":
		l.warnings = []string{unchecked("unacknowledged POP messages", q.errorf("it has popConsumerKVServiceEnable=true"))}
	case l.settings["enableSlaveActingMaster"] == "true" && !q.master:
		l.warnings = []string{unchecked("unacknowledged POP messages", q.errorf("a slave is the acting master"))}
	}
	if err := l.pops.refresh(ctx, o, q); denied(err) {
		l.warnings = append(l.warnings, unchecked("unacknowledged POP messages", err))
	} else if err != nil {
		return err
	}
	if err := l.readDelays(ctx, o, q); denied(err) {
		l.warnings = append(l.warnings, unchecked("delayed retries", err))
	} else if err != nil {
		return err
	}
	if l.pops.limitWarning != "" {
		l.warnings = append(l.warnings, l.pops.limitWarning)
	}
	l.began = began
	return nil
}

// settings returns the Broker's configuration.
func (q *queueConn) settings(ctx context.Context) (map[string]string, error) {
	response, err := q.call(ctx, protocol.NewRequest(protocol.GetBrokerConfig, &protocol.Empty{}))
	if err != nil {
		return nil, err
	}
	settings := map[string]string{}
	for line := range strings.Lines(string(response.Body)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		settings[key] = value
	}
	return settings, nil
}

// denied reports whether err is an ACL rejection.
func denied(err error) bool {
	return rpc.Rejected(err, protocol.NoPermission) || failure.Of(err) == failure.Denied
}

func unchecked(what string, err error) string {
	return fmt.Sprintf("%s cannot be checked, and a group that moves leaves them behind: %v", what, err)
}
