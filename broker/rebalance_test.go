// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rocketd/broker/internal/clients"
	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	brokerLease    = 60 * time.Second
	balanceQueues  = 5
	balanceMembers = 4
)

// A model test of rebalancing. Consumers join, leave, crash, stop sending heartbeats and lag while messages arrive.
// Invariants:
//   - Every message is delivered, and none twice while the membership is stable.
//   - A reassigned queue resumes at its committed offset, so only fetched but uncommitted messages are redelivered.
//   - An orderly group receives each queue in order, through one member at a time.
//   - An offset moves back only through a reset or, in a concurrent group, while a rebalance leaves a queue with two
//     owners.
func TestRebalanceModel(t *testing.T) {
	t.Parallel()
	for _, orderly := range []bool{false, true} {
		t.Run(fmt.Sprintf("orderly=%v", orderly), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				clock := newSteppedClock(time.UnixMilli(1_700_000_000_000))
				b := newBroker(t, vfs.NewMem(), clock, nil)
				runs := 0
				// The struct keeps rapid from calling t.Deadline, which panics in a synctest bubble.
				rapid.Check(struct{ testing.TB }{t}, func(rt *rapid.T) {
					runs++
					g := newRebalanceModel(rt, b, clock, fmt.Sprintf("run%d", runs), orderly)
					defer g.close()
					rt.Repeat(g.actions())
					g.finish()
				})
			})
		})
	}
}

// rebalanceModel is the expected state of a consumer group.
type rebalanceModel struct {
	rt           *rapid.T
	b            *liveBroker
	clock        *steppedClock
	topic, group string
	queues       int32
	orderly      bool
	producer     *remoting.Client

	members    []*modelConsumer
	joined     int
	sent       []int64         // this and the following slices are indexed by queue id
	committed  []int64         // the group's offset
	committers []int           // the session that committed the offset; 0 for a reset
	resets     []bool          // a reset is pending and has not reached the group yet
	sessions   []int           // how often the queue has been assigned
	seen       []map[int64]int // how often each message was delivered
	leases     map[int32]heldLease
	stable     bool             // all members have rebalanced since the last change
	recent     []map[int64]bool // the offsets delivered since the group became stable
}

type heldLease struct {
	owner string
	since time.Time
}

func newRebalanceModel(rt *rapid.T, b *liveBroker, clock *steppedClock, name string, orderly bool) *rebalanceModel {
	g := &rebalanceModel{
		rt: rt, b: b, clock: clock, topic: "T" + name, group: "G" + name, queues: balanceQueues, orderly: orderly,
		sent: make([]int64, balanceQueues), committed: make([]int64, balanceQueues), committers: make([]int, balanceQueues), resets: make([]bool, balanceQueues),
		sessions: make([]int, balanceQueues), leases: map[int32]heldLease{},
	}
	for range balanceQueues {
		g.seen, g.recent = append(g.seen, map[int64]int{}), append(g.recent, map[int64]bool{})
	}
	g.producer = g.newClient(nil)
	require.NoError(rt, b.topics.Put(protocol.NewTopicConfig(g.topic, g.queues, g.queues, protocol.PermRead|protocol.PermWrite)))
	return g
}

func (g *rebalanceModel) close() {
	for _, m := range g.members {
		_ = m.client.Close()
	}
	_ = g.producer.Close()
}

func (g *rebalanceModel) newClient(mux *remoting.Mux) *remoting.Client {
	return remoting.NewClient(remoting.DefaultClientConfig(), mux, zerolog.Nop(), g.b.network.Dial)
}

func (g *rebalanceModel) call(client *remoting.Client, req *protocol.Command) *protocol.Command {
	resp, err := client.Call(context.Background(), "0.0.0.0:10911", req)
	require.NoError(g.rt, err)
	return resp
}

func (g *rebalanceModel) json(body any) []byte {
	text, err := fastjson.Marshal(body)
	require.NoError(g.rt, err)
	return text
}

// eventually is like testkit.Eventually, but reports a timeout to rapid.
func (g *rebalanceModel) eventually(what string, cond func() bool) {
	for deadline := time.Now().Add(20 * time.Second); !cond(); time.Sleep(20 * time.Microsecond) {
		if time.Now().After(deadline) {
			g.rt.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func (g *rebalanceModel) ids() (ids []string) {
	for _, m := range g.members {
		ids = append(ids, m.id)
	}
	slices.Sort(ids)
	return ids
}

func (g *rebalanceModel) messageQueues(queues []int32) (mqs []protocol.MessageQueue) {
	for _, queue := range queues {
		mqs = append(mqs, protocol.MessageQueue{BrokerName: g.b.Config().BrokerName, Topic: g.topic, QueueID: queue})
	}
	return mqs
}

// heldBy returns the id of the member that holds a queue's lock, or "".
func (g *rebalanceModel) heldBy(queue int32) string {
	if l, ok := g.leases[queue]; ok && g.clock.Now().Sub(l.since) <= brokerLease {
		return l.owner
	}
	return ""
}

func bodyOf(queue int32, offset int64) string {
	return fmt.Sprintf("message %d of queue %d", offset, queue)
}

// queryOffset returns the group's committed offset on the Broker.
func (g *rebalanceModel) queryOffset(client *remoting.Client, queue int32) int64 {
	resp := g.call(client, protocol.NewRequest(protocol.QueryConsumerOffset,
		&protocol.QueryConsumerOffsetHeader{ConsumerGroup: g.group, Topic: g.topic, QueueID: queue}))
	if resp.Code == protocol.QueryNotFound {
		return 0 // the group starts at the first message
	}
	require.Equal(g.rt, protocol.Success, resp.Code, resp.Remark)
	var result protocol.QueryConsumerOffsetResult
	require.NoError(g.rt, protocol.CodecOf[protocol.QueryConsumerOffsetResult]("rmq").Decode(resp.Fields, &result))
	return result.Offset
}

// checkCommit checks and records a commit that the Broker has accepted.
func (g *rebalanceModel) checkCommit(queue int32, s *assignedQueue) {
	if s.done < g.committed[queue] {
		require.False(g.rt, g.orderly, "the offset of queue %d went back from %d to %d", queue, g.committed[queue], s.done)
		require.NotEqual(g.rt, g.committers[queue], s.session, "the offset of queue %d went back in one session", queue)
	}
	g.committed[queue], g.committers[queue] = s.done, s.session
}

// deliver checks one delivery.
func (g *rebalanceModel) deliver(m *modelConsumer, queue int32, s *assignedQueue) {
	offset := s.done
	require.Equal(g.rt, bodyOf(queue, offset), s.fetched[0])
	if g.orderly {
		require.Equal(g.rt, m.id, g.heldBy(queue), "only the holder of the lock consumes queue %d", queue)
		require.Equal(g.rt, g.sessions[queue], s.session)
	}
	if g.stable {
		require.False(g.rt, g.recent[queue][offset], "message %d of queue %d was delivered twice in a stable group", offset, queue)
		g.recent[queue][offset] = true
	}
	g.seen[queue][offset]++
}

// change runs a membership change, and waits until the Broker has registered it and notified all members.
func (g *rebalanceModel) change(do func()) {
	before := map[*modelConsumer]int32{}
	for _, m := range g.members {
		before[m] = m.notified.Load()
	}
	do()
	g.stable = false
	g.eventually("the Broker's list of the members", func() bool {
		group, ok := g.b.clients.Consumers.Group(g.group)
		return !ok && len(g.members) == 0 || ok && slices.Equal(g.ids(), group.ClientIDs())
	})
	for _, m := range g.members {
		g.eventually("a rebalance notification at "+m.id, func() bool { return m.notified.Load() > before[m] })
	}
}

func (g *rebalanceModel) join(index int) {
	g.change(func() {
		g.joined++
		m := newModelConsumer(g, fmt.Sprintf("%d-%d", index, g.joined))
		g.members = append(g.members, m)
		m.heartbeat()
	})
}

// leave shuts a member down gracefully.
func (g *rebalanceModel) leave(m *modelConsumer) {
	for queue := range g.queues {
		if m.shares[queue] != nil {
			m.release(queue)
		}
	}
	g.change(func() {
		m.request(protocol.NewRequest(protocol.UnregisterClient, &protocol.UnregisterClientHeader{ClientID: m.id, ConsumerGroup: g.group}))
		g.remove(m)
	})
}

// die closes a member's connection. Its locks remain until their lease expires.
func (g *rebalanceModel) die(m *modelConsumer) { g.change(func() { g.remove(m) }) }

// stopHeartbeats keeps a member's connection open without heartbeats until the Broker expires it.
func (g *rebalanceModel) stopHeartbeats(m *modelConsumer) {
	silence := time.Duration(g.b.Config().ChannelExpiredTimeout)*time.Millisecond + 2*clients.ScanInterval
	g.change(func() {
		g.forget(m)
		for range silence / (brokerLease / 3) {
			g.advance(brokerLease / 3)
		}
		g.advance(brokerLease / 3)
	})
	_ = m.client.Close()
}

func (g *rebalanceModel) remove(m *modelConsumer) {
	_ = m.client.Close()
	g.forget(m)
}

func (g *rebalanceModel) forget(m *modelConsumer) {
	g.members = slices.DeleteFunc(g.members, func(other *modelConsumer) bool { return other == m })
}

func (g *rebalanceModel) send(queue int32, count int) {
	for range count {
		req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{ProducerGroup: "P", Topic: g.topic, QueueID: queue, BornTimestampMs: 1})
		req.Body = []byte(bodyOf(queue, g.sent[queue]))
		resp := g.call(g.producer, req)
		for resp.Code == protocol.SystemBusy { // the fake clock advanced during another put
			resp = g.call(g.producer, req)
		}
		require.Equal(g.rt, protocol.Success, resp.Code, resp.Remark)
		g.sent[queue]++
	}
}

// reset resets the group's offset in a queue. Skipped messages need not be delivered.
func (g *rebalanceModel) reset(queue int32, offset int64) {
	resp := g.call(g.producer, protocol.NewRequest(protocol.InvokeBrokerToResetOffset,
		&protocol.ResetOffsetHeader{Topic: g.topic, Group: g.group, QueueID: &queue, Offset: &offset}))
	require.Equal(g.rt, protocol.Success, resp.Code, resp.Remark)
	for passed := range offset {
		g.seen[queue][passed]++
	}
	g.committed[queue], g.committers[queue] = offset, 0
	g.resets[queue], g.stable = true, false
}

// advance advances the clock. All members send heartbeats, and renew their locks unless skipsRenewal is set.
func (g *rebalanceModel) advance(d time.Duration) {
	g.clock.Advance(d)
	for _, m := range g.members {
		m.heartbeat()
		if g.orderly && !m.skipsRenewal {
			m.renew()
		}
	}
}

// stabilize waits for the locks of dead members to expire, and rebalances until nothing changes and no reset is
// pending.
func (g *rebalanceModel) stabilize() {
	for _, m := range g.members {
		m.skipsRenewal = false
	}
	if g.orderly {
		for range 4 {
			g.advance(brokerLease / 3)
			for _, m := range g.members {
				m.rebalance()
			}
		}
	}
	for changed := true; changed; {
		changed = false
		for _, m := range g.members {
			changed = m.rebalance() || changed
		}
		for _, m := range g.members {
			for queue := range g.queues {
				if m.shares[queue] != nil && g.resets[queue] {
					m.pull(queue, 1)
					changed = true
				}
			}
		}
	}
	if len(g.members) > 0 {
		for queue := range g.queues {
			owners := slices.DeleteFunc(slices.Clone(g.members), func(m *modelConsumer) bool { return m.shares[queue] == nil })
			require.Len(g.rt, owners, 1, "queue %d has one owner", queue)
			clear(g.recent[queue])
		}
		g.stable = true
	}
}

// finish consumes all remaining messages and checks that none was lost.
func (g *rebalanceModel) finish() {
	if len(g.members) == 0 {
		g.join(0)
	}
	g.stabilize()
	for _, m := range g.members {
		for queue, s := range m.shares {
			for s.done < g.sent[queue] {
				m.pull(queue, 32)
				m.consume(queue, 32)
			}
			m.commit(queue)
		}
	}
	for queue := range g.queues {
		require.Equal(g.rt, g.sent[queue], g.queryOffset(g.producer, queue), "queue %d is consumed", queue)
		for offset := range g.sent[queue] {
			require.Positive(g.rt, g.seen[queue][offset], "message %d of queue %d was never delivered", offset, queue)
		}
	}
}
