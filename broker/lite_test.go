// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// liteAPI makes the requests of producers, Proxies and tools for the lite topics of the parent topic P.
type liteAPI struct {
	t    testing.TB
	call func(req *protocol.Command) *protocol.Command
}

func (a liteAPI) must(code int32, fields, body string) *protocol.Command {
	a.t.Helper()
	resp := a.call(remotingtest.Request(code, fields, body))
	require.Equal(a.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

func (a liteAPI) query(code int32, fields string, body any) {
	a.t.Helper()
	require.NoError(a.t, fastjson.Unmarshal(a.must(code, fields, "").Body, body))
}

func (a liteAPI) setParent(attributes string) {
	a.must(protocol.UpdateAndCreateTopic, newTopicFields("P", "attributes=+message.type=LITE"+attributes), "")
}

func (a liteAPI) createGroup(name, attributes string) {
	a.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"`+name+`","consumeEnable":true,"attributes":{"+lite.bind.topic":"P"`+attributes+`}}`)
}

func (a liteAPI) send(name string, bodies ...string) {
	a.t.Helper()
	for _, body := range bodies {
		a.must(protocol.SendMessage, sendFields("P", "properties=__LITE_TOPIC\x01"+name+"\x02"), body)
	}
}

// liteConsumer is one client of a group.
type liteConsumer struct {
	liteAPI
	group, id string
}

func (a liteAPI) consumer(group, id string) liteConsumer { return liteConsumer{a, group, id} }

func (c liteConsumer) try(action string, option *protocol.LiteOffsetOption, names ...string) *protocol.Command {
	body, err := fastjson.Marshal(protocol.LiteSubscriptionBody{Subscriptions: []protocol.LiteSubscription{
		{Action: action, ClientID: c.id, Group: c.group, Topic: "P", LiteTopics: names, OffsetOption: option},
	}})
	require.NoError(c.t, err)
	req := protocol.NewRequest[protocol.Empty](protocol.LiteSubscriptionCtl, nil)
	req.Body = body
	return c.call(req)
}

func (c liteConsumer) change(action string, names ...string) {
	c.t.Helper()
	resp := c.try(action, nil, names...)
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
}

// liteMessage is a popped message.
type liteMessage struct {
	name, body    string
	offset, popMs int64
	earlier       int
}

func (c liteConsumer) popRequest(more string) *protocol.Command {
	return remotingtest.Request(protocol.PopLiteMessage,
		"clientId="+c.id+" consumerGroup="+c.group+" topic=P maxMsgNum=32 invisibleTime=10000 pollTime=0 bornTime=0 "+more, "")
}

func (c liteConsumer) pop(more string) []liteMessage {
	c.t.Helper()
	return c.decode(c.call(c.popRequest(more)))
}

func (c liteConsumer) decode(resp *protocol.Command) (all []liteMessage) {
	c.t.Helper()
	if resp.Code == protocol.PollingTimeout {
		return nil
	}
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
	info, _ := resp.Field("orderCountInfo")
	popTime, _ := resp.Field("popTime")
	counts := strings.Split(info, ";")
	for rest := resp.Body; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
		var m message.Message
		require.NoError(c.t, message.DecodeRecord(rest, &m))
		one := liteMessage{body: string(m.Body)}
		one.name, _ = m.Property(message.PropLiteTopic)
		one.offset, _ = store.LightQueueOffset(m.Properties, "%LMQ%$P$"+one.name)
		count := counts[len(all)]
		_, err := fmt.Sscan(popTime+" "+count[strings.LastIndex(count, " ")+1:], &one.popMs, &one.earlier)
		require.NoError(c.t, err)
		all = append(all, one)
	}
	require.Len(c.t, counts, len(all))
	return all
}

// poll starts a long poll.
func (c liteConsumer) poll(more string) <-chan *protocol.Command {
	done := make(chan *protocol.Command, 1)
	go func() { done <- c.call(c.popRequest("pollTime=20000 " + more)) }()
	synctest.Wait()
	return done
}

func (c liteConsumer) about(m liteMessage) string {
	return fmt.Sprintf("consumerGroup=%s topic=P queueId=0 liteTopic=%s offset=%d extraInfo=0␣%d␣10000␣999␣0␣broker-a␣0␣%[3]d", c.group, m.name, m.offset, m.popMs)
}

func (c liteConsumer) ack(all ...liteMessage) {
	c.t.Helper()
	for _, m := range all {
		c.must(protocol.AckMessage, c.about(m), "")
	}
}

func (c liteConsumer) hide(m liteMessage, d time.Duration, suspend bool) {
	c.t.Helper()
	c.must(protocol.ChangeMessageInvisibleTime, fmt.Sprintf("%s invisibleTime=%d suspend=%t", c.about(m), d.Milliseconds(), suspend), "")
}

// liteBodies lists the bodies, with a "'" for each earlier delivery.
func liteBodies(all []liteMessage) string {
	var words []string
	for _, m := range all {
		words = append(words, m.body+strings.Repeat("'", m.earlier))
	}
	return strings.Join(words, " ")
}

func enableLite(c *Config) { c.EnableLmq, c.EnableMultiDispatch = true, true }

// liteBroker is a Broker in virtual time with the parent topic P and the groups S (shared), X (exclusive) and W
// (wildcard).
type liteBroker struct {
	liteAPI
	*liveBroker
	peer     *fakePeer
	registry *prometheus.Registry
}

func withLiteBroker(t *testing.T, change func(*Config), test func(t *testing.T, b *liteBroker)) {
	withVirtualTime(t, func(t *testing.T) {
		network, b := new(remotingtest.Network), &liteBroker{peer: &fakePeer{id: 1}, registry: prometheus.NewRegistry()}
		deps := Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial, Metrics: b.registry}
		b.liveBroker = startBroker(t, network, deps, func(c *Config) {
			if enableLite(c); change != nil {
				change(c)
			}
		})
		b.liteAPI = liteAPI{t, func(req *protocol.Command) *protocol.Command {
			resp, err := b.Handle(t.Context(), b.peer, req)
			require.NoError(t, err)
			return resp
		}}
		b.setUp()
		test(t, b)
	})
}

func (a liteAPI) setUp() {
	a.setParent("")
	a.createGroup("S", "")
	a.createGroup("X", `,"+lite.sub.model":"Exclusive"`)
	a.createGroup("W", `,"+lite.sub.wildcard":"true"`)
}

// metric returns the value of the series that has all the label values, or -1.
func (b *liteBroker) metric(name string, values ...string) float64 {
	families, err := b.registry.Gather()
	require.NoError(b.liteAPI.t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			matches := 0
			for _, label := range m.GetLabel() {
				require.NotContains(b.liteAPI.t, label.GetValue(), "%LMQ%", "no series per lite topic")
				for _, value := range values {
					if label.GetValue() == value {
						matches++
					}
				}
			}
			if family.GetName() == name && matches == len(values) {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return -1
}

func TestAFailingLiteTopicBlocksOnlyItself(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		c := b.consumer("S", "c")
		b.send("a", "a0", "a1", "a2")
		b.send("other", "never")
		c.change(protocol.LitePartialAdd, "a", "b")
		first := c.pop("")
		require.Equal(t, "a0 a1 a2", liteBodies(first))
		c.ack(first[0], first[2])
		b.send("a", "a3")
		b.send("b", "b0")
		got := c.pop("")
		require.Equal(t, "b0", liteBodies(got))
		c.ack(got...)

		start := time.Now()
		again := c.decode(<-c.poll(""))
		require.Equal(t, 10*time.Second, time.Since(start), "the end of the invisible time wakes the pop")
		require.Equal(t, "a1' a2 a3", liteBodies(again))
		c.ack(first[1]) // an outdated receipt
		c.hide(again[0], 3*time.Second, true)
		again = c.decode(<-c.poll(""))
		require.Equal(t, 13*time.Second, time.Since(start))
		require.Equal(t, "a1' a2 a3", liteBodies(again), "a suspension is not an attempt")
	})
}

func TestEveryEventWakesAParkedLitePop(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		for _, group := range []string{"S", "W"} {
			c, start, name := b.consumer(group, "c"), time.Now(), "in"+group
			require.Empty(t, c.pop(""))
			b.send(name, "m0")
			waiting := c.poll("")
			c.change(protocol.LiteCompleteAdd, name)
			got := c.decode(<-waiting)
			require.Contains(t, liteBodies(got), "m0", "a subscription")
			waiting = c.poll("")
			b.send(name, "m1")
			c.ack(got...)
			got = c.decode(<-waiting)
			require.Equal(t, "m1", liteBodies(got), "an ack")
			waiting = c.poll("")
			c.hide(got[0], 0, false)
			got = c.decode(<-waiting)
			require.Equal(t, "m1'", liteBodies(got), "a change of the invisible time")
			c.ack(got...)
			waiting = c.poll("")
			b.send(name, "m2")
			require.Equal(t, "m2", liteBodies(c.decode(<-waiting)), "a message")
			require.Zero(t, time.Since(start))
		}
	})
}

func TestARepeatedLiteAttemptGetsItsMessagesAgain(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		c := b.consumer("S", "c")
		require.Equal(t, protocol.SubscriptionNotExist, c.call(c.popRequest("rocketdReportUnknown=true")).Code)
		c.change(protocol.LitePartialAdd, "a")
		b.send("a", "a0")
		require.Equal(t, "a0", liteBodies(c.pop("attemptId=1")))
		require.Empty(t, c.pop("attemptId=2"))
		require.Equal(t, "a0", liteBodies(c.pop("attemptId=1")))
	})
}

func TestOnlyPartialAddTakesAnExclusiveLiteTopic(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		b.createGroup("X", `,"+lite.sub.reset.offset.exclusive":"true"`)
		old, next := b.consumer("X", "old"), b.consumer("X", "next")
		old.change(protocol.LitePartialAdd, "a")
		b.send("a", "a0", "a1")
		old.ack(old.pop("")[0])
		next.change(protocol.LitePartialAdd, "a")
		old.change(protocol.LiteCompleteAdd, "a")
		require.Empty(t, old.pop(""))
		got := next.pop("")
		require.Equal(t, "a0 a1", liteBodies(got), "the reset does not wait for a1")
		next.ack(got...)
		next.change(protocol.LiteCompleteRemove)
		old.change(protocol.LiteCompleteAdd, "a")
		b.send("a", "a2")
		require.Empty(t, old.pop(""))
		require.Len(t, b.peer.sent, 3)
		for _, req := range b.peer.sent {
			id, _ := req.Field("clientId")
			name, _ := req.Field("liteTopic")
			require.Equal(t, []any{protocol.NotifyUnsubscribeLite, "old", "a"}, []any{req.Code, id, name})
		}
		old.change(protocol.LitePartialAdd, "a")
		require.Equal(t, "a2", liteBodies(old.pop("")))
	})
}

func TestLiteOffsetsMoveDespiteUnacknowledgedMessages(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		c, start := b.consumer("S", "c"), time.Now().UnixMilli()
		for _, body := range []string{"0", "1", "2", "3"} {
			b.send("a", body)
			time.Sleep(time.Second)
		}
		for _, step := range []struct {
			kind  string
			value int64
			want  string
		}{
			{"TAIL_N", 1, "3"}, {"TAIL_N", 2, "1 2 3"}, {"POLICY", 0, ""}, {"OFFSET", 2, "2 3"}, {"POLICY", 1, "0 1 2 3"},
			{"TIMESTAMP", start + 1500, "2 3"}, {"POLICY", 2, ""}, {"OFFSET", 99, ""},
		} {
			require.Zero(t, c.try(protocol.LitePartialAdd, &protocol.LiteOffsetOption{Type: step.kind, Value: step.value}, "a", "none").Code)
			require.Equal(t, step.want, liteBodies(c.pop("")), step)
		}
		require.Equal(t, []string{"%LMQ%$P$a"}, b.offsets.TopicsOf("S"), "only a message makes an offset")

		b.must(protocol.InvokeBrokerToResetOffset, "topic=%LMQ%$P$a group=S queueId=0 offset=3 timestamp=0 isForce=true", "")
		stale := c.pop("")
		require.Equal(t, "3", liteBodies(stale))
		b.must(protocol.InvokeBrokerToResetOffset, fmt.Sprintf("topic=P group=S queueId=-1 timestamp=%d isForce=true", start+500), "")
		c.ack(stale...)
		require.Equal(t, "1 2 3", liteBodies(c.pop("")))

		b.createGroup("S", `,"+lite.sub.reset.offset.unsubscribe":"true"`)
		c.change(protocol.LitePartialRemove, "a")
		c.change(protocol.LitePartialAdd, "a")
		require.Equal(t, "0 1 2 3", liteBodies(c.pop("")))
	})
}

func TestBadLiteSubscriptionsChangeNothing(t *testing.T) {
	withLiteBroker(t, func(c *Config) { c.MaxLiteSubscriptionCount = 3 }, func(t *testing.T, b *liteBroker) {
		c := b.consumer("S", "c")
		c.change(protocol.LitePartialAdd, "a", "b")
		b.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"plain","consumeEnable":true}`)
		rejected := func(resp *protocol.Command, code int32, remark string) {
			t.Helper()
			require.Equal(t, code, resp.Code, resp.Remark)
			require.Contains(t, resp.Remark, remark)
			require.Less(t, len(resp.Remark), 400)
		}
		for _, action := range []string{protocol.LitePartialAdd, protocol.LiteCompleteAdd} {
			rejected(c.try(action, nil, "c", "d", "e", "f"), protocol.LiteSubscriptionQuotaExceeded, "maxLiteSubscriptionCount=3")
			for _, name := range []string{"", "a/b", "a\x00", "a,b", strings.Repeat("n", 10_000)} {
				rejected(c.try(action, nil, "c", name), protocol.InvalidParameter, "lite topic")
			}
			rejected(b.consumer("plain", "c").try(action, nil, "c"), protocol.InvalidParameter, "lite.bind.topic=P")
		}
		rejected(c.try("ADD", nil, "c"), protocol.InvalidParameter, "action")
		rejected(c.try(protocol.LitePartialAdd, &protocol.LiteOffsetOption{Type: "OFFSET", Value: -1}, "c"), protocol.InvalidParameter, "offsetOption")
		rejected(b.consumer("W", "c").try(protocol.LitePartialAdd, nil, "c"), protocol.IllegalOperation, "lite.sub.wildcard")
		var info protocol.LiteClientInfo
		b.query(protocol.GetLiteClientInfo, "parentTopic=P group=S clientId=c", &info)
		require.Equal(t, []string{"%LMQ%$P$a", "%LMQ%$P$b"}, info.Queues)
		c.change(protocol.LiteCompleteAdd, "x", "y", "z")
		c.change(protocol.LitePartialAdd, "x")
	})
}

func TestLiteRequestsNameTheMissingKeys(t *testing.T) {
	withLiteBroker(t, func(c *Config) { c.EnableLmq, c.EnableMultiDispatch = false, false }, func(t *testing.T, b *liteBroker) {
		c := b.consumer("S", "c")
		for _, resp := range []*protocol.Command{
			c.try(protocol.LiteCompleteAdd, nil), c.call(c.popRequest("")), c.call(remotingtest.Request(protocol.AckMessage, c.about(liteMessage{name: "a"}), "")),
		} {
			require.Equal(t, protocol.InvalidParameter, resp.Code)
			require.Contains(t, resp.Remark, "enableLmq=true and enableMultiDispatch=true")
		}
	})
}

func TestLiteTopicsAndSilentClientsExpire(t *testing.T) {
	withLiteBroker(t, func(c *Config) {
		c.MinLiteTTL, c.LiteTTLCheckInterval, c.LiteSubscriptionCheckTimeoutMills, c.LiteSubscriptionCheckInterval = 1000, 1000, 50_000, 1000
	}, func(t *testing.T, b *liteBroker) {
		b.must(protocol.DeleteSubscriptionGroup, "groupName=W cleanOffset=true", "")
		b.setParent(",+lite.topic.expiration=43200") // overflows 32 bits of milliseconds
		c := b.consumer("S", "c")
		c.change(protocol.LitePartialAdd, "a")
		b.consumer("S", "silent").change(protocol.LitePartialAdd, "b")
		b.send("a", "a0", "a1")
		stale := c.pop("invisibleTime=3600000")
		c.ack(stale[0])
		time.Sleep(40 * time.Second)
		require.Empty(t, c.pop(""))
		b.send("b", "b0")
		time.Sleep(25 * time.Second)
		require.InDelta(t, 2, b.metric("rocketd_lite_topics", "P"), 0)

		b.setParent(",+lite.topic.expiration=1")
		time.Sleep(2 * time.Second)
		require.InDelta(t, 1, b.metric("rocketd_lite_expired_topics_total", "P"), 0)
		require.InDelta(t, 1, b.metric("rocketd_lite_expired_unread_messages_total", "P"), 0)
		require.EqualValues(t, 1, discardCounts(b.Broker)["P//lite-expired"])
		var info protocol.BrokerLiteInfo
		b.query(protocol.GetBrokerLiteInfo, "", &info)
		require.Equal(t, []int{1, 1, 1, 0}, []int{info.LightQueues, info.Clients, info.Subscriptions, info.InFlight})
		b.send("a", "new0", "new1", "new2")
		c.ack(stale[1])
		require.Equal(t, "new0 new1 new2", liteBodies(c.pop("")))
	})
}

func TestLiteLagIsReportedByParentAndGroup(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		c, start := b.consumer("S", "c"), time.Now().UnixMilli()
		b.send("old", "0", "1")
		time.Sleep(time.Second)
		b.send("long", "0", "1", "2")
		b.send("unsubscribed", "0")
		c.change(protocol.LitePartialAdd, "old")
		c.ack(c.pop("")[0])
		c.change(protocol.LitePartialAdd, "long")
		time.Sleep(time.Second)

		var info protocol.LiteGroupInfo
		b.query(protocol.GetLiteGroupInfo, "group=S topK=1", &info)
		require.Equal(t, protocol.LiteGroupInfo{
			Group: "S", ParentTopic: "P", Lag: 4, OldestMs: start,
			TopByCount: []protocol.LiteLag{{LiteTopic: "long", Lag: 3, OldestMs: start + 1000}},
			TopByAge:   []protocol.LiteLag{{LiteTopic: "old", Lag: 1, OldestMs: start}},
		}, info)
		var stats protocol.ConsumeStats
		b.query(protocol.GetConsumeStats, "consumerGroup=S", &stats)
		require.Equal(t, map[protocol.MessageQueue]protocol.ConsumeOffset{
			{Topic: "P", BrokerName: "broker-a"}: {BrokerOffset: 6, ConsumerOffset: 2, PullOffset: 3, LastTimestampMs: start},
		}, stats.OffsetTable)
		for name, want := range map[string]float64{
			"rocketmq_consumer_lag_messages": 4, "rocketmq_consumer_inflight_messages": 1, "rocketmq_consumer_ready_messages": 3,
			"rocketmq_consumer_lag_latency_milliseconds": 2000, "rocketmq_consumer_queueing_latency_milliseconds": 1000, "rocketd_lite_subscriptions": 2,
		} {
			require.InDelta(t, want, b.metric(name, "P", "S"), 0, name)
		}
		require.InDelta(t, 6, b.metric("rocketmq_consumer_lag_messages", "P", "W"), 0)
	})
}

// BenchmarkLite sends, pops and acknowledges one message in turn in each of many lite topics.
func BenchmarkLite(bench *testing.B) {
	for _, topics := range []int{100, 100_000} {
		bench.Run(strconv.Itoa(topics), func(bench *testing.B) {
			b := newBroker(bench, vfs.OS, clockwork.NewRealClock(), func(c *Config) {
				withAsyncFlush(c)
				enableLite(c)
				c.StorePathRootDir = bench.TempDir()
				c.StorePathCommitLog, c.CommitLogFileSize = c.StorePathRootDir+"/commitlog", 1<<28
			})
			peer := &fakePeer{id: 1}
			api := liteAPI{bench, func(req *protocol.Command) *protocol.Command {
				resp, err := b.Handle(bench.Context(), peer, req)
				require.NoError(bench, err)
				return resp
			}}
			api.setUp()
			c := api.consumer("S", "c")
			round := func(name string) {
				api.send(name, "m")
				got := c.pop("")
				require.Len(bench, got, 1)
				c.ack(got...)
			}
			for i := range topics {
				c.change(protocol.LitePartialAdd, strconv.Itoa(i))
				round(strconv.Itoa(i))
			}
			b.lite.Lag("S") // the first report scans
			for i := 0; bench.Loop(); i++ {
				round(strconv.Itoa(i % topics))
			}
			b.lite.Lag("S")
			reporting := time.Now()
			b.lite.Lag("S")
			b.offsets.Progress()
			bench.ReportMetric(float64(time.Since(reporting).Microseconds()), "lag-report-us")
			bench.ReportMetric(float64(heapBytes())/1e6, "heap-MB")
			api.must(protocol.DeleteTopicInBroker, "topic=P", "") // or the shutdown writes a directory for each
		})
	}
}

func TestALiteClientIDBelongsToItsFirstUser(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		user, network := "alice", new(remotingtest.Network)
		b := startBroker(t, network, Deps{
			FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: network.Listen, Dial: network.Dial,
			Intercept: func(_ context.Context, c *remoting.Call) error {
				c.SetUser(user)
				return nil
			},
		}, enableLite)
		api := liteAPI{t, func(req *protocol.Command) *protocol.Command {
			resp, err := b.Handle(t.Context(), &fakePeer{id: 1}, req)
			require.NoError(t, err)
			return resp
		}}
		api.setUp()
		c := api.consumer("S", "c")
		c.change(protocol.LitePartialAdd, "a")
		api.send("a", "a0")
		user = "bob"
		for _, action := range []string{protocol.LitePartialAdd, protocol.LitePartialRemove, protocol.LiteCompleteAdd, protocol.LiteCompleteRemove} {
			require.Equal(t, protocol.NoPermission, c.try(action, nil, "a").Code, action)
		}
		require.Equal(t, protocol.NoPermission, c.call(c.popRequest("")).Code)
		user = "alice"
		require.Equal(t, "a0", liteBodies(c.pop("")))
	})
}

func TestLiteNotificationWaitsForTheClientsLiteTopics(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		c := b.consumer("S", "c")
		notify := func() <-chan string {
			done := make(chan string, 1)
			go func() {
				hasMsg, _ := c.must(protocol.Notification, "isLiteConsumer=true clientId=c consumerGroup=S topic=P queueId=-1 pollTime=5000 bornTime=0", "").Field("hasMsg")
				done <- hasMsg
			}()
			synctest.Wait()
			return done
		}
		c.send("other", "x")
		require.Equal(t, "false", <-notify())

		began, early := time.Now(), notify()
		c.change("PARTIAL_ADD", "a")
		late := notify()
		require.Zero(t, len(early)+len(late))
		c.send("a", "1")
		require.Equal(t, "true true", <-early+" "+<-late)
		c.ack(c.pop("")...)

		before, popped, after := notify(), c.poll(""), notify()
		c.send("a", "2")
		require.Equal(t, "2", liteBodies(c.decode(<-popped)), "a notification passes its wake-up on")
		require.Less(t, time.Since(began), time.Second)
		<-before
		<-after
		require.Equal(t, 2.0, b.metric("rocketmq_lmq_number"))
	})
}

func TestAWaitingLitePopDoesNotRecreateItsDeletedGroup(t *testing.T) {
	withLiteBroker(t, nil, func(t *testing.T, b *liteBroker) {
		c := b.consumer("S", "c")
		c.change("PARTIAL_ADD", "a")
		popped := c.poll("")
		c.must(protocol.DeleteSubscriptionGroup, "groupName=S", "")
		require.NotEqual(t, protocol.Success, (<-popped).Code)
		require.NotContains(t, string(c.must(protocol.GetAllSubscriptionGroupConfig, "", "").Body), `"S"`)
	})
}
