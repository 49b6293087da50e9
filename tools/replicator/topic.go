// SPDX-License-Identifier: Apache-2.0

// topic.go: maintains a topic's queue mapping and start offsets, and creates the topic in the target.

package replicator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rocketd/compat/fastjson"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

type topic struct {
	route        *Route
	name, target string
	log          zerolog.Logger
	errState     errorState

	copied, copiedBytes atomic.Int64
	unpublishedRefused  atomic.Int64
	unpublishedLost     atomic.Int64
	targetLayout        atomic.Pointer[layout]
	targetQueues        atomic.Pointer[[]*targetQueue]

	// Used only by the reconcile loop.
	mapping   queueMapping
	started   bool             // the start offsets are fixed, so queues added later are copied from offset 0
	running   map[Queue][]pair // the queue mapping that is currently being replicated
	stop      func()           // stops the running target queues
	published string           // the error text that this process last wrote to the target's KV state
}

func (t *topic) allTargetQueues() []*targetQueue {
	if queues := t.targetQueues.Load(); queues != nil {
		return *queues
	}
	return nil
}

// reconcile updates the topic's queue mapping, and restarts its target queues if the mapping has changed.
func (t *topic) reconcile(ctx context.Context, b *kvState) error {
	r := t.route
	if message.ValidTopic(t.target) != nil {
		return fmt.Errorf("with prefix=%s the name has more than %d characters", r.cfg.Prefix, message.MaxTopicBytes)
	}
	if written := b.mapping(r.cfg.From, t.name); written.Version >= t.mapping.Version && written.Target == t.target {
		t.mapping = written
	}
	source, err := r.from.layoutOf(ctx, t.name)
	if err != nil {
		return err
	}
	pairs, hidden := t.remaining(ctx, source)
	pairs, err = t.withSources(ctx, source, pairs)
	if err == nil {
		err = t.save(ctx, b, pairs) // save the start offsets now, even if the target topic cannot be created yet
	}
	if err != nil {
		return err
	}
	t.started = true
	if pairs, err = t.withTargets(ctx, source); err == nil && !slices.Equal(pairs, t.mapping.Pairs) {
		err = t.save(ctx, b, pairs)
	}
	if target := t.targetLayout.Load(); target != nil {
		t.runTargetQueues(ctx, t.mapping.byTarget(*target))
	}
	if len(t.mapping.Pairs) == 0 && slices.Contains(r.selector.Topics, t.name) {
		return fmt.Errorf("%s has no topic %s", r.cfg.From, t.name)
	}
	return cmp.Or(err, hidden)
}

func (t *topic) save(ctx context.Context, b *kvState, pairs []pair) error {
	next := queueMapping{t.mapping.Version, t.target, pairs}
	if !slices.Equal(pairs, t.mapping.Pairs) {
		next.Version++
	}
	if next.Version == 0 {
		return nil
	}
	err := b.putJSON(ctx, t.route.mappingKey(t.name), next)
	if err == nil {
		t.mapping = next
	}
	return err
}

// withSources adds a pair for each source queue that has none.
func (t *topic) withSources(ctx context.Context, source layout, pairs []pair) ([]pair, error) {
	r := t.route
	for _, q := range source.queues() {
		if i, known := slices.BinarySearchFunc(pairs, q, func(p pair, q Queue) int { return p.From.compare(q) }); !known {
			pairs = slices.Insert(pairs, i, pair{From: q})
		}
	}
	if t.mapping.Version > 0 || r.known.selects(t.name) || r.cfg.Start == startEarliest {
		return pairs, nil // a queue created after the route started is copied from offset 0
	}
	err := each(pointers(pairs), func(p *pair) error {
		q, err := r.from.open(ctx, t.name, p.From)
		if err == nil {
			p.Begin.Offset, err = q.readState(ctx, stateGroup(stateBegin, r.Name()))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	ranBefore := slices.ContainsFunc(pairs, func(p pair) bool { return p.Begin.Offset != noOffset })
	return pairs, each(pointers(pairs), func(p *pair) (err error) {
		p.Begin, err = t.startPosition(ctx, p.From, p.Begin.Offset, ranBefore)
		return err
	})
}

func pointers[T any](items []T) []*T {
	all := make([]*T, len(items))
	for i := range items {
		all[i] = &items[i]
	}
	return all
}

// startPosition returns where replication of a queue begins, according to the start key. offset is the start offset
// that an earlier run saved, or noOffset; ranBefore says whether any queue of the topic has one.
func (t *topic) startPosition(ctx context.Context, at Queue, offset int64, ranBefore bool) (position, error) {
	q, err := t.route.from.open(ctx, t.name, at)
	if err != nil {
		return position{}, err
	}
	saved, err := q.offsetOf(ctx, q.cluster.group)
	if err != nil {
		return position{}, err
	}
	published, err := q.offsetOf(ctx, t.route.progressGroup())
	if err != nil {
		return position{}, err
	}
	switch when, notTime := time.Parse(time.RFC3339, t.route.cfg.Start); {
	case notTime == nil:
		offset, err = q.offsetAt(ctx, when.UnixMilli())
	case offset != noOffset: // the route ran before, and the target's NameServers lost the mapping
	case saved > 0 || saved == 0 && (published > 0 || q.reportsMissingOffsets(ctx)):
		offset = saved // an earlier rocketd release ran this route, and saved only its checkpoint
	case ranBefore: // the source queue was added after the replication of this topic began
		offset = 0
	default:
		offset, err = q.end(ctx)
	}
	if err != nil {
		return position{}, err
	}
	return q.positionAt(ctx, max(offset, 0))
}

// withTargets maps each unmapped source queue i to target queue i, so that a sharding key selects the same queue in
// both clusters.
func (t *topic) withTargets(ctx context.Context, source layout) ([]pair, error) {
	to := t.route.to
	target, err := to.layoutOf(ctx, t.target)
	if err != nil {
		return nil, err
	}
	pairs := slices.Clone(t.mapping.Pairs)
	var unmapped []int
	for i, p := range pairs {
		if p.Former.Broker != "" && to.queueRemoved(ctx, t.target, target, p.Former) {
			pairs[i].Former = Queue{}
		}
		if p.To.Broker == "" || to.queueRemoved(ctx, t.target, target, p.To) {
			unmapped = append(unmapped, i)
		} else if target.closed(p.To) && t.canRemap(p) {
			unmapped, pairs[i].Former = append(unmapped, i), p.To
		}
	}
	if len(target) == 0 && len(unmapped) > 0 && len(unmapped) == len(pairs) {
		if target, err = t.create(ctx, source); err != nil {
			return nil, fmt.Errorf("%s has no topic %s, and it cannot be created: %w", to.name, t.target, err)
		}
		t.running = nil // force a restart: idle target queues have not noticed the deletion
	}
	t.targetLayout.Store(&target)
	queues := slices.DeleteFunc(target.queues(), target.closed)
	for _, i := range unmapped {
		if len(queues) == 0 {
			return nil, fmt.Errorf("%s has no queue of %s that can be written and read", to.name, t.target)
		}
		pairs[i].To = queues[i%len(queues)]
	}
	return pairs, nil
}

// create creates the topic in the target, with as many queues as in the source.
func (t *topic) create(ctx context.Context, source layout) (layout, error) {
	const perm = protocol.PermRead | protocol.PermWrite
	to, created := t.route.to, layout{}
	masters := slices.DeleteFunc(to.brokerNames(), func(name string) bool {
		_, master := to.addrOf(name)
		return !master
	})
	if len(masters) == 0 {
		return nil, fmt.Errorf("no master is registered in %s", to.name)
	}
	attributes, srcBrokers, total := t.attributes(ctx), slices.Sorted(maps.Keys(source)), len(t.mapping.Pairs)
	for i, broker := range masters[:min(len(masters), total)] {
		count := int32((total + len(masters) - 1 - i) / len(masters))
		if len(srcBrokers) == len(masters) {
			count = source[srcBrokers[i]].ReadQueueNums
		}
		q, err := to.open(ctx, t.target, Queue{Broker: broker})
		if err != nil {
			return nil, err
		}
		switch err = q.checkTopic(ctx); {
		case err == nil: // do not overwrite the existing topic's settings
			err = q.errorf("the topic exists, but is not registered with the NameServers yet")
		case rpc.Rejected(err, protocol.TopicNotExist):
			_, err = q.call(ctx, protocol.NewRequest(protocol.UpdateAndCreateTopic, &protocol.CreateTopicHeader{
				Topic: t.target, DefaultTopic: message.DefaultTopic, ReadQueueNums: count, WriteQueueNums: count, Perm: perm,
				TopicFilterType: protocol.SingleTag, Attributes: attributes,
			}))
		}
		if err != nil {
			return nil, err
		}
		created[broker] = protocol.QueueData{Perm: perm, ReadQueueNums: count, WriteQueueNums: count}
	}
	level := zerolog.InfoLevel
	if len(t.mapping.byTarget(nil)) > 0 {
		level = zerolog.WarnLevel // the topic existed before and was deleted
	}
	t.log.WithLevel(level).Int("queues", total).Msg("cross-cluster replication created the topic, which was missing in the target cluster")
	return created, nil
}

// attributes returns the topic's message.type attribute, which RocketMQ 5 clients need in order to send the same kinds
// of messages in the target. It returns "" for 4.x Brokers.
func (t *topic) attributes(ctx context.Context) string {
	const name = "message.type"
	q, err := t.route.from.open(ctx, t.name, t.mapping.Pairs[0].From)
	if err != nil {
		return ""
	}
	var cfg protocol.TopicConfig
	resp, err := q.call(ctx, protocol.NewRequest(protocol.GetTopicConfig, &protocol.GetTopicConfigHeader{Topic: t.name}))
	if err != nil || fastjson.Unmarshal(resp.Body, &cfg) != nil || cfg.Attributes[name] == "" {
		return ""
	}
	return "+" + name + "=" + cfg.Attributes[name]
}

// runTargetQueues restarts the target queues if the wanted mapping differs from the running one.
func (t *topic) runTargetQueues(ctx context.Context, wanted map[Queue][]pair) {
	if maps.EqualFunc(wanted, t.running, slices.Equal) {
		return
	}
	t.stop()
	ctx, cancel := context.WithCancel(ctx)
	var working sync.WaitGroup
	var queues []*targetQueue
	for to, pairs := range wanted {
		tq := newTargetQueue(t, to, pairs)
		queues = append(queues, tq)
		working.Go(func() { tq.run(ctx) })
		for _, qc := range tq.copiers {
			working.Go(func() { qc.measureLagLoop(ctx) })
		}
	}
	slices.SortFunc(queues, func(a, b *targetQueue) int { return a.to.compare(b.to) })
	t.targetQueues.Store(&queues)
	t.running = wanted
	t.stop = func() {
		cancel()
		working.Wait()
	}
}
