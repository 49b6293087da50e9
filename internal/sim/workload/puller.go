// SPDX-License-Identifier: Apache-2.0

// Pull consumers. Java: DefaultMQPushConsumerImpl, and DefaultLitePullConsumerImpl for those with their own offsets.

package workload

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"rocketd/internal/rpc"
	"rocketd/internal/sim/history"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/store"
)

const (
	pullSuspend    = 10 * time.Second
	commitInterval = 5 * time.Second
	unknownOffset  = -1
)

// puller is the configuration of a pull consumer.
type puller struct {
	group     string
	own       bool // the application stores the offsets
	broadcast bool
	acksOnly  bool // deliveries are not recorded, because their checks assume one cluster
	tag, sql  string
	// sendBack reports whether the application has failed and the Broker has taken the message back. It may be nil.
	sendBack func(*client, history.Op, *message.Message) bool
}

// cursor is a consumer's position in one queue.
type cursor struct {
	*puller
	queue       history.Queue
	offset      int64
	committedAt time.Time
}

func (p *puller) cursor(q history.Queue) *cursor {
	if p.own {
		return &cursor{puller: p, queue: q}
	}
	return &cursor{puller: p, queue: q, offset: unknownOffset, committedAt: time.Now()}
}

// watch creates the workload's topic, and a group with one push consumer.
func (l *load) watch(perBroker int32, attributes string) {
	l.useTopic(perBroker, attributes)
	l.subscribe(history.Subscription{Prompt: true})
	l.consume("consumer", &puller{group: l.topic}, l.queues)
}

// consume starts a consumer of the queues.
func (l *load) consume(role string, p *puller, queues []history.Queue) {
	saved := make([]atomic.Int64, len(queues))
	l.spawn(role, func(c *client) {
		if !p.own || p.broadcast {
			p.register(c, queues)
		}
		for i, q := range queues {
			go func() {
				cur := p.cursor(q)
				if p.own {
					cur.offset = saved[i].Load()
				}
				for cur.pull(c, pullSuspend); c.alive(); cur.pull(c, pullSuspend) {
					saved[i].Store(cur.offset)
				}
			}()
		}
	})
}

func (p *puller) subscription(topic string) protocol.SubscriptionData {
	s := protocol.SubscriptionData{Topic: topic, ExpressionType: "TAG", SubString: cmp.Or(p.sql, p.tag, "*"), SubVersion: 1}
	if p.sql != "" {
		s.ExpressionType = "SQL92"
	} else if p.tag != "" {
		s.TagsSet, s.CodeSet = []string{p.tag}, []int32{int32(message.TagsCode(p.tag))}
	}
	return s
}

func (p *puller) register(c *client, queues []history.Queue) {
	data := protocol.ConsumerData{GroupName: p.group, ConsumeType: protocol.ConsumePassively, MessageModel: protocol.Clustering,
		ConsumeFromWhere: protocol.ConsumeFromFirstOffset}
	if p.broadcast {
		data.MessageModel = protocol.Broadcasting
	}
	for i, q := range queues {
		if i == 0 || q.Topic != queues[i-1].Topic {
			data.SubscriptionDataSet = append(data.SubscriptionDataSet, p.subscription(q.Topic))
		}
	}
	c.keepRegistered(protocol.Heartbeat{ConsumerDataSet: []protocol.ConsumerData{data}})
}

func (p *puller) request(q history.Queue, offset int64, suspend time.Duration) *protocol.Command {
	s := p.subscription(q.Topic)
	h := &protocol.PullHeader{ConsumerGroup: p.group, Topic: q.Topic, QueueID: q.ID, QueueOffset: offset, MaxMsgNums: 32,
		SuspendTimeoutMs: suspend.Milliseconds(), ExpressionType: s.ExpressionType, SubVersion: s.SubVersion}
	if !p.broadcast && p.tag == "" { // postSubscriptionWhenPull; the others depend on their heartbeats
		h.SysFlag, h.Subscription = protocol.PullFlagSubscription, s.SubString
	}
	if suspend > 0 {
		h.SysFlag |= protocol.PullFlagSuspend
	}
	return addressed(q, protocol.NewRequest(protocol.PullMessage, h))
}

func (cur *cursor) op(c *client, kind history.Kind) history.Op {
	op := history.Op{Kind: kind, Subject: cur.group, Group: cur.group, Queue: cur.queue, Offset: cur.offset}
	if cur.broadcast {
		op.Group = c.name // each member must process every message
	}
	return op
}

// pull makes one request and processes its messages.
func (cur *cursor) pull(c *client, suspend time.Duration) response {
	if cur.offset == unknownOffset {
		return cur.loadOffset(c)
	}
	addr, req := c.readable(cur.queue.Broker), cur.request(cur.queue, cur.offset, suspend)
	commits := !cur.own && cur.offset > 0 && addr == c.master(cur.queue.Broker)
	if commits {
		req.SetField("sysFlag", fmt.Sprint(int32(rpc.IntField(req, "sysFlag"))|protocol.PullFlagCommitOffset))
		req.SetField("commitOffset", fmt.Sprint(cur.offset))
	}
	r := c.poll(addr, req, suspend)
	switch r.Code {
	case protocol.Success, protocol.PullNotFound, protocol.PullRetryImmediately:
		for _, m := range r.messages() {
			cur.process(c, m, r)
		}
		previous := cur.offset
		if cur.offset = r.number("nextBeginOffset"); cur.offset < previous {
			c.observe(cur.op(c, history.Seek), r)
		}
	case protocol.PullOffsetMoved:
		cur.offset = r.number("nextBeginOffset")
		c.observe(cur.op(c, history.Seek), r)
		cur.release(c)
	default:
		c.sleep(errorBackoff)
	}
	if !r.ok() {
		c.sleep(50 * time.Millisecond) // a Broker that does not park the pull would otherwise use up the CPU time
	}
	if time.Since(cur.committedAt) >= commitInterval {
		cur.commit(c)
	}
	return r
}

func (cur *cursor) process(c *client, m *message.Message, r response) {
	if !c.alive() || cur.tag != "" && m.Tags() != cur.tag { // clients filter by tag again
		return
	}
	op := cur.op(c, history.Deliver)
	op.Subject, op.Offset = subjectOf(m.Body), offsetIn(cur.queue, m)
	if !cur.acksOnly {
		c.observe(op, r)
	}
	if (cur.sendBack == nil || !cur.sendBack(c, op, m)) && c.alive() {
		op.Kind = history.Ack
		c.record(op)
	}
}

// offsetIn returns the offset of m in q, which may be a light queue.
func offsetIn(q history.Queue, m *message.Message) int64 {
	if offset, ok := store.LightQueueOffset(m.Properties, q.Topic); ok {
		return offset
	}
	return m.QueueOffset
}

// loadOffset continues at the group's offset, or else at the first one.
func (cur *cursor) loadOffset(c *client) response {
	r := c.call(c.readable(cur.queue.Broker), addressed(cur.queue, protocol.NewRequest(protocol.QueryConsumerOffset,
		&protocol.QueryConsumerOffsetHeader{ConsumerGroup: cur.group, Topic: cur.queue.Topic, QueueID: cur.queue.ID})))
	if r.ok() || r.Code == protocol.QueryNotFound {
		cur.offset = r.number("offset")
		c.observe(cur.op(c, history.Seek), r)
	} else {
		c.sleep(errorBackoff)
	}
	return r
}

func (cur *cursor) commit(c *client) {
	if !cur.own && cur.offset != unknownOffset {
		cur.committedAt = time.Now()
		c.do(cur.op(c, history.CommitOffset), c.readable(cur.queue.Broker), addressed(cur.queue, protocol.NewRequest(protocol.UpdateConsumerOffset,
			&protocol.UpdateConsumerOffsetHeader{ConsumerGroup: cur.group, Topic: cur.queue.Topic, QueueID: cur.queue.ID, CommitOffset: cur.offset})))
	}
}

// release commits the offset and forgets it, as a push consumer does when it drops a queue.
func (cur *cursor) release(c *client) {
	if !cur.own {
		cur.commit(c)
		cur.offset = unknownOffset
	}
}

// catchUp sends a message, and pulls until the master that took it has no more. It reports false if the topic is gone.
func (cur *cursor) catchUp(c *client) bool {
	for ; ; c.sleep(errorBackoff) {
		m := c.newMessageFor(cur.queue)
		sent := c.send(m)
		if sent.Code == protocol.TopicNotExist {
			return false
		}
		for tries := 0; sent.ok() && tries < 10; tries++ {
			if r := cur.pull(c, 0); r.Code == protocol.PullNotFound && r.addr == sent.addr && cur.offset > m.Offset {
				return true
			}
		}
	}
}
