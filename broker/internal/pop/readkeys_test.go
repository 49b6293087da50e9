// SPDX-License-Identifier: Apache-2.0

package pop

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/attribute"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
)

// keysFixture has an ordered group and a topic K with two queues, of which the tests use the first.
type keysFixture struct {
	*fixture
	must  require.TestingT
	clock *clockwork.FakeClock
}

var keysQueue = Queue{Topic: "K", Group: "G"}

const keysInvisible = 10 * time.Second

func newKeysFixture(t *testing.T) *keysFixture {
	clock := clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000))
	f := &keysFixture{newFixtureWith(t, clock), t, clock}
	f.Filter = func(h *protocol.PopHeader) (Filter, error) {
		if h.Expression == "" {
			return Filter{}, nil
		}
		return Filter{Record: func(rec []byte) bool { return strings.Contains(h.Expression, messageGroupOf(rec)) }}, nil
	}
	cfg := f.Config()
	cfg.RetrieveMessageFromPopRetryTopicV1 = true
	f.Config = func() Config { return cfg }
	require.NoError(t, f.Topics.Put(protocol.NewTopicConfig("K", 2, 2, 6)))
	return f
}

// send stores messages. The key of "a1" is "a", and "-1" has none.
func (f *keysFixture) send(topic string, bodies ...string) {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	for _, body := range bodies {
		m := &message.Message{Topic: topic, Body: []byte(body), BornHost: host, StoreHost: host}
		if body[0] != '-' {
			m.SetProperty(message.PropShardingKey, strings.TrimRight(body, "0123456789"))
		}
		_, err := f.store.Put(m)
		require.NoError(f.must, err)
	}
}

type got struct {
	body    string
	topic   string
	receipt protocol.PopReceipt
	again   bool
}

func bodiesOf(all []got) (bodies string) {
	for _, m := range all {
		bodies += " " + m.body
	}
	return strings.TrimSpace(bodies)
}

func (f *keysFixture) request(req *protocol.Command) *protocol.Command {
	resp, err := f.mux.Handle(f.t.Context(), nil, req)
	require.NoError(f.must, err)
	return resp
}

func (f *keysFixture) take(h protocol.PopHeader) (all []got) {
	f.clock.Advance(time.Millisecond)
	h.ConsumerGroup, h.Topic, h.InvisibleMs, h.InitMode, h.Order = "G", "K", keysInvisible.Milliseconds(), protocol.PopInitMin, new(true)
	resp := f.request(protocol.NewRequest(protocol.PopMessage, &h))
	require.Contains(f.must, []int32{protocol.Success, protocol.PollingTimeout}, resp.Code, resp.Remark)
	var r protocol.PopResult
	require.NoError(f.must, protocol.CodecOf[protocol.PopResult]("rmq").Decode(resp.Fields, &r))
	for rest := resp.Body; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
		var m message.Message
		require.NoError(f.must, message.DecodeRecord(rest, &m))
		g := got{body: string(m.Body), topic: "K", again: strings.Contains(*r.OrderCountInfo, fmt.Sprintf("qo0%%%d ", m.QueueOffset))}
		g.receipt = protocol.PopReceipt{
			PopTimeMs: r.PopTimeMs, InvisibleMs: r.InvisibleMs, ReviveQueue: r.ReviveQueue, Retry: protocol.PopFromTopic, BrokerName: "broker-a", Offset: m.QueueOffset,
		}
		if text, ok := m.Property(message.PropPopCK); ok {
			var err error
			g.receipt, err = protocol.ParsePopReceipt(text)
			require.NoError(f.must, err)
			g.topic = message.PopRetryTopic("K", "G")
		}
		all = append(all, g)
	}
	return all
}

// expect pops as a simple consumer does, and requires these bodies.
func (f *keysFixture) expect(most int32, bodies string) []got {
	f.t.Helper()
	all := f.take(protocol.PopHeader{MaxMsgNums: most})
	require.Equal(f.must, bodies, bodiesOf(all))
	return all
}

func (f *keysFixture) ackAll(all ...got) {
	for _, m := range all {
		h := &protocol.AckHeader{ConsumerGroup: "G", Topic: m.topic, Offset: m.receipt.Offset, ExtraInfo: m.receipt.String()}
		resp := f.request(protocol.NewRequest(protocol.AckMessage, h))
		require.Equal(f.must, protocol.Success, resp.Code, resp.Remark)
	}
}

func (f *keysFixture) hideFor(m got, d time.Duration) {
	h := &protocol.ChangeInvisibleHeader{
		ConsumerGroup: "G", Topic: m.topic, Offset: m.receipt.Offset, ExtraInfo: m.receipt.String(), InvisibleMs: d.Milliseconds(),
	}
	resp := f.request(protocol.NewRequest(protocol.ChangeMessageInvisibleTime, h))
	require.Equal(f.must, protocol.Success, resp.Code, resp.Remark)
}

func (f *keysFixture) offset() int64 {
	offset, _ := f.Offsets.Query("G", "K", 0)
	return offset
}

func (f *keysFixture) orderBy(value string) {
	group := protocol.NewGroupConfig("G")
	group.Attributes = map[string]string{attribute.OrderBy: value}
	require.NoError(f.must, f.Groups.Put(group))
}

func (f *keysFixture) restart() {
	require.NoError(f.must, f.orders.Save())
	require.NoError(f.must, f.orders.Load())
	f.RepairOrders()
}

func (f *keysFixture) failOver() {
	snapshot, err := f.orders.FinalSnapshot()
	require.NoError(f.must, err)
	if snapshot == nil {
		snapshot = []byte("{}")
	}
	require.NoError(f.must, f.orders.Apply(snapshot, 0))
}

// stick leaves a1 unacknowledged, and b1 and b2 acknowledged behind it.
func (f *keysFixture) stick() (a1 got) {
	f.send("K", "a1", "b1", "a2", "b2")
	a1 = f.expect(1, "a1")[0]
	f.ackAll(f.expect(32, "b1 b2")...)
	return a1
}

func TestALockedKeyDelaysOnlyItself(t *testing.T) {
	f := newKeysFixture(t)
	a1 := f.stick()
	f.expect(32, "")
	require.Zero(t, f.offset())
	f.ackAll(a1)
	require.EqualValues(t, 2, f.offset())
	f.ackAll(f.expect(32, "a2")...)
	require.EqualValues(t, 4, f.offset())
	require.Empty(t, f.orders.known())
}

func TestAFailedKeyIsRedeliveredAlone(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "a1", "b1", "a2", "c1")
	first := f.expect(32, "a1 b1 a2 c1")
	f.ackAll(first[2], first[3])
	f.clock.Advance(keysInvisible)
	require.True(t, f.expect(32, "a1 a2")[0].again, "a2 repeats, so that it is processed last")
	f.ackAll(first[0]) // an outdated receipt
	require.Zero(t, f.offset())
	f.expect(32, "b1")
}

func TestAPushConsumerGetsOneKeyPerResponse(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "a1", "b1", "a2", "b2")
	push := func(attempt string) string {
		return bodiesOf(f.take(protocol.PopHeader{MaxMsgNums: 32, OneQueue: true, AttemptID: attempt}))
	}
	require.Equal(t, []string{"a1 a2", "b1 b2", "a1 a2", ""}, []string{push("x"), push("y"), push("x"), push("z")})
}

func TestTheOrderOfTheQueueIsKept(t *testing.T) {
	for name, setUp := range map[string]func(f *keysFixture){
		"on request":        func(f *keysFixture) { f.orderBy(attribute.OrderByQueue) },
		"in the only queue": func(f *keysFixture) { require.NoError(t, f.Topics.Put(protocol.NewTopicConfig("K", 1, 1, 6))) },
	} {
		f := newKeysFixture(t)
		setUp(f)
		f.send("K", "a1", "b1")
		a1 := f.expect(1, "a1")
		require.Equal(t, protocol.OrderedReviveQueue, a1[0].receipt.ReviveQueue, name)
		f.expect(32, "")
		f.ackAll(a1...)
		f.expect(32, "b1")
	}
}

func TestASingleWriteQueueRepeatsOtherKeysAfterAFailure(t *testing.T) {
	f := newKeysFixture(t)
	require.NoError(t, f.Topics.Put(protocol.NewTopicConfig("K", 2, 1, 6)))
	f.send("K", "a1", "b1")
	f.ackAll(f.expect(32, "a1 b1")[1])
	f.clock.Advance(keysInvisible)
	f.ackAll(f.expect(32, "a1 b1")...)

	f.SpansBrokers = func(string) bool { return true }
	f.send("K", "a2", "b2")
	f.ackAll(f.expect(32, "a2 b2")[1])
	f.clock.Advance(keysInvisible)
	f.expect(32, "a2")
}

func TestAMessageWithoutAKeyKeepsItsPlace(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "a1", "-1", "-2", "b1")
	for _, bodies := range []string{"a1", "-1 -2", "b1"} {
		all := f.expect(32, bodies)
		f.expect(32, "")
		f.ackAll(all...)
	}
	require.EqualValues(t, 4, f.offset())
}

func TestAFullWindowNamesItsKey(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "a1", "hot1")
	f.expect(1, "a1")
	hot := f.expect(1, "hot1")
	f.send("K", slices.Repeat([]string{"hot2"}, WindowSize-3)...)
	f.send("K", "b1")
	f.ackAll(f.expect(32, "b1")...)
	f.send("K", "hot3", "b2")
	f.expect(32, "")
	want := diagnostics.KeyWindow{MessageGroup: "a", Blocking: "hot", BlockingCount: WindowSize - 1, WindowCount: WindowSize, WindowFull: true}
	require.Equal(t, want, f.KeyWindow(keysQueue))
	f.ackAll(hot...)
	f.expect(1, "hot2")
	f.expect(1, "b2")
}

func TestAResetReplaysWhatOtherKeysHaveFinished(t *testing.T) {
	f := newKeysFixture(t)
	a1 := f.stick()
	f.Offsets.AssignReset("G", "K", 0, 0)
	snapshot, err := f.orders.Snapshot()
	require.NoError(t, err)
	require.Nil(t, snapshot, "a successor must replay too")
	f.ackAll(a1)
	f.expect(32, "a1 b1 a2 b2")
}

func TestAnOffsetBeforeTheWindowRepeatsMessages(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "c1")
	f.ackAll(f.expect(1, "c1")...)
	f.stick()
	f.Offsets.Commit("G", "K", 0, 0)
	f.expect(32, "")
	f.clock.Advance(keysInvisible)
	f.expect(32, "c1 a1 b1 a2 b2")
}

func TestAWindowOfOtherMessagesIsDropped(t *testing.T) {
	master := newKeysFixture(t)
	master.stick()
	snapshot, err := master.orders.Snapshot()
	require.NoError(t, err)
	f := newKeysFixture(t)
	f.clock.Advance(time.Second)
	require.NoError(t, f.orders.Apply(snapshot, 0))
	f.send("K", "a1", "c1", "c2", "c3")
	f.expect(32, "a1 c1 c2 c3")
}

func TestANewFilterAppliesToWhatWasReadAhead(t *testing.T) {
	f := newKeysFixture(t)
	f.send("K", "a1", "b1", "c1", "a2")
	require.Equal(t, "a1", bodiesOf(f.take(protocol.PopHeader{MaxMsgNums: 1, Expression: "a c"})))
	require.Equal(t, "b1", bodiesOf(f.take(protocol.PopHeader{MaxMsgNums: 32, Expression: "a b"})))
}

func TestAWindowEndsAtTheFence(t *testing.T) {
	f := newKeysFixture(t)
	f.ReadLimit = func(_, _ string, _ int32, _ int64) int64 {
		if f.offset() < 4 {
			return 4
		}
		return 5
	}
	a1 := f.stick()
	f.send("K", "c1")
	f.expect(32, "")
	f.ackAll(a1)
	f.ackAll(f.expect(32, "a2")...)
	f.expect(32, "c1")
}

// Java and 0.3.0 read the entry as a pop of the first unacknowledged message that no receipt matches.
func TestOtherServersContinueAWindowAtItsStart(t *testing.T) {
	f := newKeysFixture(t)
	a1 := f.stick()
	require.NotEqual(t, protocol.OrderedReviveQueue, a1.receipt.ReviveQueue)
	snapshot, err := f.orders.Snapshot()
	require.NoError(t, err)
	var entries map[string]map[int32]batchText
	require.NoError(t, fastjson.Unmarshal(snapshot, &entries))
	entry := entries["K@G"][0]
	require.Equal(t, []int64{0}, entry.Offsets)
	require.Zero(t, entry.PopMs+entry.Acked)
	require.Equal(t, a1.receipt.PopTimeMs+a1.receipt.InvisibleMs, entry.VisibleMs[0])
}

func TestAnOrderedGroupReadsItsRetryTopicInOrder(t *testing.T) {
	f := newKeysFixture(t)
	retry := message.PopRetryTopic("K", "G")
	require.NoError(t, f.Topics.Put(protocol.NewTopicConfig(retry, 1, 1, 6)))
	f.send(retry, "a1", "a2", "b1", "-1")
	a1 := f.expect(1, "a1")
	f.ackAll(f.expect(32, "b1")...)
	f.hideFor(a1[0], 0)
	f.ackAll(f.expect(32, "a1 a2")...)
	f.ackAll(f.expect(32, "-1")...)
	offset, _ := f.Offsets.Query("G", retry, 0)
	require.EqualValues(t, 4, offset)
}

// Consumers pop, acknowledge in any order and change invisible times, while the Broker restarts and fails over, and the group changes
// what it locks. Invariants: no message is delivered while an earlier one of its key is unacknowledged and not before it in the response,
// or while its key has an invisible one; the offset passes no unacknowledged message; and all messages arrive.
func TestKeysStayInOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := &keysModel{keysFixture: newKeysFixture(t)}
		m.must = rt
		held := func(rt *rapid.T) int {
			if len(m.receipts) == 0 {
				rt.Skip()
			}
			return rapid.IntRange(max(len(m.receipts)-8, 0), len(m.receipts)-1).Draw(rt, "receipt")
		}
		rt.Repeat(map[string]func(*rapid.T){
			"send": func(rt *rapid.T) {
				for _, name := range rapid.SliceOfN(rapid.SampledFrom(strings.Split("aaabbbccc-", "")), 1, 6).Draw(rt, "keys") {
					m.send("K", fmt.Sprint(name, len(m.sent)))
					m.sent = append(m.sent, sentMessage{key: name})
				}
			},
			"pop": func(rt *rapid.T) {
				m.pop(protocol.PopHeader{
					MaxMsgNums: rapid.Int32Range(1, 4).Draw(rt, "most"), OneQueue: rapid.Bool().Draw(rt, "push"),
					AttemptID: rapid.SampledFrom([]string{"", "", "x", "y"}).Draw(rt, "attempt"),
				})
			},
			"ack": func(rt *rapid.T) { m.ack(m.receipts[held(rt)]) },
			"hide": func(rt *rapid.T) {
				m.hide(m.receipts[held(rt)], time.Duration(rapid.IntRange(0, 20).Draw(rt, "s"))*time.Second)
			},
			"pass":     func(rt *rapid.T) { m.clock.Advance(time.Duration(rapid.IntRange(1, 12).Draw(rt, "s")) * time.Second) },
			"restart":  func(*rapid.T) { m.restart() },
			"failover": func(*rapid.T) { m.failOver() },
			"order":    func(rt *rapid.T) { m.orderBy(rapid.SampledFrom([]string{"key", "key", "queue"}).Draw(rt, "by")) },
			"": func(rt *rapid.T) {
				for i, s := range m.sent[:max(m.offset(), 0)] {
					require.True(rt, s.acked, "the offset has passed %d", i)
				}
			},
		})
		m.clock.Advance(time.Minute)
		for range len(m.sent) {
			for _, g := range m.pop(protocol.PopHeader{MaxMsgNums: 32}) {
				m.ack(g)
			}
		}
		require.EqualValues(rt, len(m.sent), max(m.offset(), 0))
	})
}

type keysModel struct {
	*keysFixture
	sent     []sentMessage
	receipts []got
}

type sentMessage struct {
	key, attempt     string
	popMs, visibleMs int64
	acked            bool
}

func (m *keysModel) pop(h protocol.PopHeader) []got {
	all := m.take(h)
	for i := range m.sent { // the client has not got the response to this attempt
		if s := &m.sent[i]; h.AttemptID != "" && s.attempt == h.AttemptID {
			s.visibleMs = 0
		}
	}
	for n, g := range all {
		for i, other := range m.sent {
			if key := m.sent[g.receipt.Offset].key; other.acked || (other.key != key && other.key != "-" && key != "-") {
				continue
			}
			require.LessOrEqual(m.must, other.visibleMs, m.nowMs(), "%s is delivered while %d is invisible", g.body, i)
			before := slices.ContainsFunc(all[:n], func(g got) bool { return g.receipt.Offset == int64(i) })
			require.True(m.must, before || int64(i) >= g.receipt.Offset, "%s overtakes %d", g.body, i)
		}
	}
	for _, g := range all {
		s := &m.sent[g.receipt.Offset]
		s.attempt, s.popMs, s.visibleMs = h.AttemptID, g.receipt.PopTimeMs, g.receipt.PopTimeMs+g.receipt.InvisibleMs
	}
	m.receipts = append(m.receipts, all...)
	return all
}

// isCurrent reports whether no later pop has replaced the one of a receipt.
func (m *keysModel) isCurrent(g got) bool {
	m.orders.mu.Lock()
	defer m.orders.mu.Unlock()
	_, _, err := m.orders.find(keysQueue, g.receipt.Offset, g.receipt.PopTimeMs)
	return err == nil
}

func (m *keysModel) ack(g got) {
	if m.isCurrent(g) {
		m.sent[g.receipt.Offset].acked = true
	}
	m.ackAll(g)
}

func (m *keysModel) hide(g got, d time.Duration) {
	if m.isCurrent(g) {
		m.sent[g.receipt.Offset].visibleMs = m.nowMs() + d.Milliseconds()
	}
	m.hideFor(g, d)
}

// The cost of a pop and its ack must not depend on how many messages wait in the window.
func BenchmarkAPopBesideALockedKey(b *testing.B) {
	for _, waiting := range []int{1, WindowSize - 1} {
		b.Run(fmt.Sprint(waiting, " waiting"), func(b *testing.B) {
			o := loadOrders(b, vfs.NewMem(), clockwork.NewFakeClock())
			w := o.open(keysQueue, 0, view{byKey: true})
			deliver := func(hash uint64) OrderedPop {
				o.extend(w, w.next, []keyed{{w.next, hash}}, w.next+1, false)
				p := OrderedPop{TimeMs: o.nowMs(), InvisibleMs: 1000}
				if chosen, _ := o.choose(w, demand{count: 1}); chosen != nil {
					o.recordKeys(w, p, chosen, 1)
				}
				return p
			}
			for i := range waiting {
				deliver(uint64(i/2 + 1))
			}
			for b.Loop() {
				p := deliver(0)
				_, err := o.Ack(keysQueue, w.next-1, p.TimeMs)
				require.NoError(b, err)
			}
		})
	}
}

func (master) CheckStillMaster() error { return nil }
