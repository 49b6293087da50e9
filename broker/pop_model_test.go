// SPDX-License-Identifier: Apache-2.0

// pop_model_test.go: model-based tests of POP consumption. The model tracks the expected state of each message for each
// consumer group, next to a Broker with a fake clock.

package broker

import (
	"context"
	"flag"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

var popSeeds = flag.Int64("popseeds", 8, "how many seeds the model of pops is run with")

const (
	// reviveEveryMs is a unique interval by which popClock recognizes the revive service's timer.
	reviveEveryMs = 997
	// popLate is the longest allowed delay of a redelivery.
	popLate = 5 * time.Second
)

// popClock records when the next revive round starts.
type popClock struct {
	*steppedClock
	next atomic.Int64 // Unix milliseconds; in the past while a round is running
}

func (c *popClock) NewTimer(d time.Duration) clockwork.Timer {
	timer := c.steppedClock.NewTimer(d)
	if d == reviveEveryMs*time.Millisecond {
		c.next.Store(c.Now().Add(d).UnixMilli())
	}
	return timer
}

// popModel is a Broker with the deliveries that its groups must get.
type popModel struct {
	t         *testing.T
	rng       *rand.Rand
	clock     *popClock
	disk      *vfs.Mem
	b         *liveBroker
	change    func(*Config)
	sent      int
	journal   logBuffer
	groups    []*popGroup
	ordered   []*orderedGroup // pop_model_ordered_test.go
	lateUntil time.Time       // until then redeliveries may be late, after a clock jump or a restart
}

type popGroup struct {
	name, tag string // an empty tag matches all messages
	messages  map[string]*popMessage
}

// popMessage is the expected state of a message for one group.
type popMessage struct {
	body, topic string
	from        time.Time // when it becomes visible
	tries       int32     // the expected reconsumeTimes of the next delivery
	lastTries   int32     // the reconsumeTimes of the last delivery
	done        bool      // acknowledged in time
	late        bool      // acknowledged, but possibly too late
	held        *protocol.PopReceipt
	history     []string
}

func (p *popMessage) record(now time.Time, format string, more ...any) {
	p.history = append(p.history, fmt.Sprint(now.UnixMilli(), " ", fmt.Sprintf(format, more...)))
}

func newPopModel(t *testing.T, seed int64, change func(*Config)) *popModel {
	m := &popModel{
		t: t, rng: rand.New(rand.NewSource(seed)), disk: vfs.NewMem(), change: change,
		clock:   &popClock{steppedClock: newSteppedClock(time.UnixMilli(1_700_000_000_000))},
		groups:  []*popGroup{{name: "G"}, {name: "H", tag: "a"}},
		ordered: []*orderedGroup{newOrderedGroup("O", ""), newOrderedGroup("P", "a")},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the Broker's log:\n%s", &m.journal)
		}
	})
	for _, g := range m.groups {
		g.messages = map[string]*popMessage{}
	}
	m.start()
	for _, topic := range []string{"T", "U"} {
		m.mustCall(protocol.UpdateAndCreateTopic, newTopicFields(topic, ""), "")
	}
	return m
}

func (m *popModel) start() {
	m.clock.next.Store(0)
	network := new(remotingtest.Network)
	m.b = startBroker(m.t, network, Deps{FS: m.disk, Clock: m.clock, Listen: network.Listen, Dial: network.Dial, Log: zerolog.New(&m.journal)}, func(c *Config) {
		c.ReviveInterval = reviveEveryMs
		c.SyncFlushTimeout = 3_600_000 // the clock may jump during an fsync
		if m.change != nil {
			m.change(c)
		}
	})
	m.awaitIdle()
	m.lateUntil = m.clock.Now().Add(popLate)
}

func (m *popModel) call(code int32, fields, body string) *protocol.Command {
	m.t.Helper()
	return m.handle(remotingtest.Request(code, fields, body))
}

func (m *popModel) handle(req *protocol.Command) *protocol.Command {
	m.t.Helper()
	resp, err := m.b.Handle(context.Background(), &fakePeer{id: 1}, req)
	require.NoError(m.t, err)
	return resp
}

func (m *popModel) mustCall(code int32, fields, body string) *protocol.Command {
	m.t.Helper()
	resp := m.call(code, fields, body)
	require.Equal(m.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// pass advances the clock and waits until the Broker has caught up.
func (m *popModel) pass(d time.Duration) {
	m.t.Helper()
	m.clock.Advance(d)
	if d > time.Second {
		m.lateUntil = m.clock.Now().Add(popLate)
	}
	m.awaitIdle()
}

// awaitIdle waits until the timer and the revive service have processed everything that is due.
func (m *popModel) awaitIdle() {
	m.t.Helper()
	now := m.clock.Now().UnixMilli()
	testkit.Eventually(m.t, func() bool {
		m.b.timer.Arrive()
		s := m.b.timer.State()
		return s.Unentered == 0 && (s.DueMs == 0 || s.DueMs > now-now%1000)
	}, "the timer has delivered what is due")
	testkit.Eventually(m.t, func() bool { return m.clock.next.Load() > now }, "a revive round finishes")
}

func (m *popModel) send(topic string) {
	body, tag := fmt.Sprint("m", m.sent), []string{"a", "b"}[m.rng.Intn(2)]
	m.sent++
	queueID := int32(m.rng.Intn(4))
	m.mustCall(protocol.SendMessage, sendFields(topic, fmt.Sprintf("queueId=%d properties=%s", queueID, props("TAGS="+tag))), body)
	for _, g := range m.ordered {
		g.sent(topic, queueID, tag, body)
	}
	for _, g := range m.groups {
		if g.tag == "" || g.tag == tag {
			g.messages[body] = &popMessage{body: body, topic: topic, from: m.clock.Now()}
		}
	}
}

// pop pops messages and checks them against the model.
func (m *popModel) pop(g *popGroup, topic string, queueID, most int, invisible time.Duration) (got int) {
	m.t.Helper()
	fields := fmt.Sprintf("consumerGroup=%s queueId=%d maxMsgNums=%d invisibleTime=%d", g.name, queueID, most, invisible.Milliseconds())
	if g.tag != "" {
		fields += " expType=TAG exp=" + g.tag
	}
	resp, now := m.call(protocol.PopMessage, popFields(topic, fields), ""), m.clock.Now()
	if resp.Code != protocol.PollingTimeout {
		require.Equal(m.t, protocol.Success, resp.Code, resp.Remark)
		_, receipts := popped(m.t, resp)
		for records := resp.Body; len(records) > 0; records = records[message.RecordSize(records):] {
			var record message.Message
			require.NoError(m.t, message.DecodeRecord(records, &record))
			m.got(g, topic, &record, &receipts[got], now.Add(invisible))
			got++
		}
	}
	if queueID < 0 && got < most && now.After(m.lateUntil) {
		for _, one := range g.messages {
			if one.topic == topic && !one.done && !one.late {
				require.LessOrEqual(m.t, now.Sub(one.from), popLate, "%s misses %s\n%s", g.name, one.body, strings.Join(one.history, "\n"))
			}
		}
	}
	return got
}

func (m *popModel) got(g *popGroup, topic string, record *message.Message, receipt *protocol.PopReceipt, until time.Time) {
	m.t.Helper()
	now, what := m.clock.Now(), fmt.Sprintf("%s gets %s with %s", g.name, record.Body, receipt)
	one := g.messages[string(record.Body)]
	if one != nil {
		one.record(now, "%s", what)
		what = strings.Join(one.history, "\n")
	}
	require.NotNil(m.t, one, "%s, which is not for it", what)
	require.Equal(m.t, topic, one.topic, what)
	require.False(m.t, one.done, "%s, which it has acknowledged", what)
	require.False(m.t, now.Before(one.from), "%s before %s", what, one.from)
	require.Equal(m.t, one.tries, record.ReconsumeTimes, what)
	one.from, one.lastTries, one.tries, one.late, one.held = until, record.ReconsumeTimes, record.ReconsumeTimes+1, false, receipt
}

// ackTopic returns the topic that a client names in its ack.
func ackTopic(topic, group string, r *protocol.PopReceipt) string {
	if r.Retry == protocol.PopFromRetry {
		return message.PopRetryTopic(topic, group)
	}
	return topic
}

func (m *popModel) handled(g *popGroup, one *popMessage, code int32, more string) *protocol.Command {
	m.t.Helper()
	r := one.held
	req := remotingtest.Request(code, fmt.Sprintf("consumerGroup=%s topic=%s queueId=%d offset=%d %s", g.name, ackTopic(one.topic, g.name, r), r.QueueID, r.Offset, more), "")
	req.SetField("extraInfo", r.String())
	resp := m.handle(req)
	require.Equal(m.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// acked records an ack in the model. A late ack may or may not take effect.
func (m *popModel) acked(one *popMessage) {
	one.record(m.clock.Now(), "acknowledged with %s", one.held)
	if one.held = nil; m.clock.Now().Before(one.from) {
		one.done = true
	} else {
		one.late = true
	}
}

func (m *popModel) ack(g *popGroup, one *popMessage) {
	m.t.Helper()
	m.handled(g, one, protocol.AckMessage, "")
	m.acked(one)
}

func (m *popModel) ackBatch(g *popGroup, all []*popMessage) {
	m.t.Helper()
	body := protocol.BatchAckBody{BrokerName: "broker-a"}
	for _, one := range all {
		r := one.held
		bits := make([]byte, (r.Offset-r.StartOffset)/8+1)
		bits[len(bits)-1] = 1 << ((r.Offset - r.StartOffset) % 8)
		body.Acks = append(body.Acks, protocol.BatchAck{
			ConsumerGroup: g.name, Topic: one.topic, Retry: r.Retry, StartOffset: r.StartOffset, QueueID: r.QueueID,
			ReviveQueue: r.ReviveQueue, PopTimeMs: r.PopTimeMs, InvisibleMs: r.InvisibleMs, Bits: bits,
		})
	}
	text, err := fastjson.Marshal(body)
	require.NoError(m.t, err)
	m.mustCall(protocol.BatchAckMessage, "", string(text))
	for _, one := range all {
		m.acked(one)
	}
}

// hide changes the invisible time of a message.
func (m *popModel) hide(g *popGroup, one *popMessage, invisible time.Duration, suspend bool) {
	m.t.Helper()
	resp, r := m.handled(g, one, protocol.ChangeMessageInvisibleTime, fmt.Sprintf("invisibleTime=%d suspend=%t", invisible.Milliseconds(), suspend)), *one.held
	r.StartOffset = r.Offset
	for name, number := range map[string]any{"popTime": &r.PopTimeMs, "invisibleTime": &r.InvisibleMs, "reviveQid": &r.ReviveQueue} {
		text, _ := resp.Field(name)
		_, err := fmt.Sscan(text, number)
		require.NoError(m.t, err)
	}
	one.record(m.clock.Now(), "hidden for %s, suspend=%t: %s", invisible, suspend, &r)
	one.held, one.from = &r, m.clock.Now().Add(invisible)
	if one.tries = one.lastTries + 1; suspend {
		one.tries = one.lastTries
	}
}

// holding returns, in order, the selected messages for which the group has a receipt.
func (g *popGroup) holding(pick func(*popMessage) bool) (all []*popMessage) {
	for _, one := range g.messages {
		if one.held != nil && pick(one) {
			all = append(all, one)
		}
	}
	slices.SortFunc(all, func(a, b *popMessage) int { return len(a.body)*1000 - len(b.body)*1000 + compareText(a.body, b.body) })
	return all
}

func compareText(a, b string) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

// recreateTopic deletes a topic and creates it again.
func (m *popModel) recreateTopic(topic string) {
	m.t.Helper()
	m.mustCall(protocol.DeleteTopicInBroker, "topic="+topic, "")
	m.mustCall(protocol.UpdateAndCreateTopic, newTopicFields(topic, ""), "")
	for _, g := range m.ordered {
		g.topicDeleted(topic)
	}
	for _, g := range m.groups {
		for body, one := range g.messages {
			if one.topic == topic {
				delete(g.messages, body)
			}
		}
	}
}

// recreateGroup deletes a group and creates it again. It then gets all messages as first deliveries.
func (m *popModel) recreateGroup(g *popGroup) {
	m.t.Helper()
	m.remake(g.name)
	for _, one := range g.messages {
		one.record(m.clock.Now(), "the group is deleted")
		one.from, one.tries, one.lastTries, one.done, one.late, one.held = m.clock.Now(), 0, 0, false, false, nil
	}
}

func (m *popModel) remake(group string) {
	m.t.Helper()
	m.mustCall(protocol.DeleteSubscriptionGroup, "cleanOffset=true groupName="+group, "")
	m.mustCall(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"`+group+`"}`)
}

// restart stops the Broker and starts a new one on its disk.
func (m *popModel) restart() {
	m.t.Helper()
	require.NoError(m.t, m.b.stop())
	m.start()
}

// kill restarts the Broker on a copy of its disk from before the shutdown.
func (m *popModel) kill() {
	m.t.Helper()
	m.disk = m.disk.Clone()
	m.restart()
}

// step performs one random client or admin operation.
func (m *popModel) step() {
	m.t.Helper()
	g, topic := m.groups[m.rng.Intn(len(m.groups))], []string{"T", "U"}[m.rng.Intn(2)]
	invisible := time.Duration(1+m.rng.Intn(15_000)) * time.Millisecond
	intime := g.holding(func(one *popMessage) bool { return m.clock.Now().Before(one.from) })
	inOrder := m.ordered[m.rng.Intn(len(m.ordered))]
	m.stepInOrder(inOrder, topic)
	switch n := m.rng.Intn(100); {
	case n < 30:
		for range 1 + m.rng.Intn(4) {
			m.send(topic)
		}
	case n < 50:
		m.pop(g, topic, -1+m.rng.Intn(5), 1+m.rng.Intn(32), invisible)
	case n < 60:
		m.pop(g, topic, -1, 32, invisible)
	case n < 80 && len(intime) > 0:
		m.ack(g, intime[m.rng.Intn(len(intime))])
	case n < 83 && len(intime) > 0:
		m.ackBatch(g, intime[m.rng.Intn(len(intime)):])
	case n < 87 && len(intime) > 0:
		m.hide(g, intime[m.rng.Intn(len(intime))], invisible, m.rng.Intn(2) == 0)
	case n < 89:
		if late := g.holding(func(one *popMessage) bool { return !m.clock.Now().Before(one.from) }); len(late) > 0 {
			m.ack(g, late[m.rng.Intn(len(late))])
		}
	case n < 90:
		m.recreateTopic(topic)
	case n < 91 && m.rng.Intn(3) == 0:
		m.recreateGroup(g)
		m.recreateOrderedGroup(inOrder)
	case n < 92:
		m.pass(time.Duration(2+m.rng.Intn(40)) * time.Second)
	default:
		m.pass(time.Duration(1+m.rng.Intn(1000)) * time.Millisecond)
	}
}

// drain pops and acknowledges all remaining messages, and checks that no more are delivered.
func (m *popModel) drain() {
	m.t.Helper()
	for _, g := range m.ordered {
		m.drainInOrder(g)
	}
	for quiet := 0; quiet < 25; quiet++ {
		for _, g := range m.groups {
			for _, topic := range []string{"T", "U"} {
				if m.pop(g, topic, -1, 32, 10*time.Second) > 0 {
					quiet = 0
				}
				for _, one := range g.holding(func(one *popMessage) bool { return m.clock.Now().Before(one.from) }) {
					m.ack(g, one)
				}
			}
		}
		m.pass(time.Second)
	}
	for _, g := range m.groups {
		for _, one := range g.messages {
			require.True(m.t, one.done || one.late, "%s has never got %s", g.name, one.body)
		}
	}
}

// A message acknowledged in time is never redelivered; any other is, after its invisible time, with the right
// reconsumeTimes.
func TestPopDeliveryModel(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= *popSeeds; seed += int64(testkit.Sparse(3)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, seed, nil)
				for range 200 {
					m.step()
				}
				m.drain()
			})
		})
	}
}

// A clean stop is invisible to POP consumers. The simulator (internal/testing/sim) covers crashes.
func TestPopsSurviveRestarts(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= max(1, *popSeeds/4); seed += int64(testkit.Sparse(3)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				m := newPopModel(t, seed, func(c *Config) { c.FlushDiskType = store.SyncFlush })
				for range 5 {
					for range 40 {
						m.step()
					}
					m.restart()
				}
				m.drain()
			})
		})
	}
}

// A client may change the invisible time in the same millisecond as the pop.
func TestChangeInvisibleTimeRightAfterPop(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		g := m.groups[0]
		m.send("T")
		m.pop(g, "T", -1, 32, time.Second)
		for range 3 {
			m.hide(g, g.messages["m0"], 2*time.Second, false)
		}
		m.ack(g, g.messages["m0"])
		m.drain()
	})
}

// After the commit log is lost but the offsets are not, the revive service starts again at the first record.
func TestRevivalInANewStore(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		m := newPopModel(t, 1, nil)
		for id := range m.b.cfg.Load().ReviveQueueNum {
			m.b.offsets.Commit(message.ReviveGroup, m.b.pops.ReviveTopic, id, 7)
		}
		m.restart()
		require.NoError(t, m.b.stop())
		for _, dir := range []string{"commitlog", "consumequeue", "index", "checkpoint", "abort"} {
			require.NoError(t, vfs.RemoveAll(m.disk, "/store/"+dir))
		}
		m.start()
		for range 20 {
			m.send("T")
			m.pop(m.groups[0], "T", -1, 32, 2*time.Second)
		}
		m.pass(30 * time.Second)
		m.drain()
	})
}
