// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/dedup"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// dedupFixture is a Broker whose topic T has a deduplication window of 15 s, and a producer connection.
type dedupFixture struct {
	*liveBroker
	t        *testing.T
	clock    *steppedClock
	disk     *vfs.Mem
	journal  logBuffer
	registry *prometheus.Registry
	change   func(*Config)
	w        *testConn
}

const windowed = "attributes=+duplicate.window.seconds=15"

func newDedupFixture(t *testing.T, change func(*Config)) *dedupFixture {
	f := &dedupFixture{t: t, clock: newSteppedClock(time.UnixMilli(1_700_000_000_000)), change: change}
	f.start(vfs.NewMem())
	f.must(protocol.UpdateAndCreateTopic, newTopicFields("T", windowed), "")
	return f
}

// start stops the running Broker, if any, and starts a new one on the disk.
func (f *dedupFixture) start(disk *vfs.Mem) {
	if f.w != nil {
		f.w.Close()
		require.NoError(f.t, f.stop())
	}
	network := new(remotingtest.Network)
	f.disk, f.registry = disk, prometheus.NewRegistry()
	f.liveBroker = startBroker(f.t, network, Deps{FS: disk, Clock: f.clock, Log: zerolog.New(&f.journal), Metrics: f.registry, Listen: network.Listen, Dial: network.Dial}, f.change)
	f.w = f.connect()
}

func (f *dedupFixture) connect() *testConn { return dial(f.t, f.liveBroker, "10911") }

// reconnect closes the connection and opens a new one.
func (f *dedupFixture) reconnect() {
	f.w.Close()
	f.w = f.connect()
}

func (f *dedupFixture) must(code int32, fields, body string) *protocol.Command {
	f.t.Helper()
	resp := f.w.call(code, fields, body)
	require.Equal(f.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// keyed returns the header of a send with UNIQ_KEY=K; properties and more override or extend it.
func keyed(properties, more string) string {
	return sendFields("T", "properties="+props("UNIQ_KEY=K "+properties)+" "+more)
}

func sendResult(t require.TestingT, resp *protocol.Command) (result protocol.SendResult) {
	require.Equal(t, protocol.Success, resp.Code, resp.Remark)
	require.NoError(t, protocol.CodecOf[protocol.SendResult]("rmq").Decode(resp.Fields, &result))
	return result
}

func (f *dedupFixture) send(properties, more string) protocol.SendResult {
	return sendResult(f.t, f.w.call(protocol.SendMessage, keyed(properties, more), "body"))
}

// batch sends one message per properties string in a batch and returns their ids.
func (f *dedupFixture) batch(more string, properties ...string) []string {
	var body []byte
	for _, p := range properties {
		body = message.AppendBatchItem(body, 0, []byte("body"), props(p))
	}
	return strings.Split(sendResult(f.t, f.w.call(protocol.SendMessage, sendFields("T", "batch=true "+more), string(body))).MsgID, ",")
}

const (
	halfProps  = "TRAN_MSG=true PGROUP=P"
	halfFields = "sysFlag=4 bornTimestamp=1700000000000"
)

func TestRetryGetsTheResponseOfTheFirstAttempt(t *testing.T) {
	t.Parallel()
	kinds := map[string]struct{ properties, more string }{
		"ordinary": {"KEYS=order TAGS=paid", ""}, "ordered": {"__SHARDINGKEY=7", ""}, "delayed": {"DELAY=5", ""},
		"timed": {"TIMER_DELAY_SEC=60", ""}, "half": {halfProps, halfFields},
	}
	for name, loseResponses := range map[string]func(*dedupFixture){
		"cut":        (*dedupFixture).reconnect,
		"stop":       func(f *dedupFixture) { f.start(f.disk) },
		"kill":       func(f *dedupFixture) { f.start(f.disk.Clone()) },
		"power loss": func(f *dedupFixture) { f.start(f.disk.CrashClone(rand.New(rand.NewSource(1)))) },
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				f := newDedupFixture(t, func(c *Config) { c.FlushDiskType, c.EnabledAppendPropCRC = store.SyncFlush, true })
				first := map[string]protocol.SendResult{}
				for kind, k := range kinds {
					first[kind] = f.send(k.properties+" traceparent=1 UNIQ_KEY="+kind, k.more+" queueId=1")
				}
				require.NotEmpty(t, first["timed"].RecallHandle)
				end := f.store.Marks().Appended
				loseResponses(f)
				f.clock.Advance(3 * time.Second)
				for kind, k := range kinds {
					require.Equal(t, first[kind], f.send("traceparent=2 UNIQ_KEY="+kind+" "+k.properties, k.more+" queueId=2"), kind)
				}
				require.Equal(t, end, f.store.Marks().Appended)
			})
		})
	}
}

func TestARetryAfterTheDeliveryTime(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newDedupFixture(t, nil)
		const at = "TIMER_DELIVER_MS=1700000002000"
		first := f.send(at, "")
		f.reconnect()
		f.clock.Advance(3 * time.Second)
		require.Equal(t, first, f.send(at, ""))
	})
}

// Each case differs in one respect from a retry that would be deduplicated.
func TestPossiblyIntentionalSendsAreStored(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		properties, more string // of both sends
		between          func(f *dedupFixture)
		second           [3]string // the second send's properties, header fields and body suffix
	}{
		"another body":     {second: [3]string{2: "2"}},
		"another tag":      {second: [3]string{"TAGS=b"}},
		"another property": {properties: "step=1", second: [3]string{"step=2"}},
		"another flag":     {second: [3]string{1: "flag=1"}},
		"another delay":    {properties: "DELAY=5", second: [3]string{"DELAY=6"}},
		"the same hash":    {properties: "UNIQ_KEY=Aa", second: [3]string{"UNIQ_KEY=BB"}},
		"another topic":    {properties: "DELAY=5", second: [3]string{1: "topic=U"}},
		"a tool's resend":  {second: [3]string{1: "producerGroup=ReSendMsgById"}},
		"no key":           {more: "properties="},
		"a retry topic":    {more: "topic=%RETRY%G"},
		"dead letters":     {more: "topic=%DLQ%G"},
		"too late":         {between: func(f *dedupFixture) { f.clock.Advance(15*time.Second + time.Millisecond) }},
		"clock set back":   {between: func(f *dedupFixture) { f.clock.Advance(-time.Hour) }},
		"a loop":           {between: func(f *dedupFixture) { f.send("", "") }},
		"a loop, and a kill": {between: func(f *dedupFixture) {
			f.send("", "")
			f.start(f.disk.Clone())
		}},
		"a slow loop": {between: func(f *dedupFixture) {
			for range 3 {
				f.send("", "")
				f.clock.Advance(10 * time.Second)
			}
		}},
		"other objects came twice": {between: func(f *dedupFixture) { f.batch("", "UNIQ_KEY=L", "UNIQ_KEY=L") }},
		"another object keeps coming": {between: func(f *dedupFixture) {
			for range 4 {
				f.clock.Advance(10 * time.Second)
				f.send("UNIQ_KEY=L", "")
			}
			f.send("", "")
		}},
		"two producers":            {between: func(f *dedupFixture) { f.w = f.connect() }},
		"a producer that has left": {between: func(f *dedupFixture) { f.must(protocol.UnregisterClient, "clientID=c producerGroup=P", "") }},
		"more retries than clients make": {between: func(f *dedupFixture) {
			for range 3 {
				f.reconnect()
				f.send("", "")
			}
			require.Len(f.t, f.records("T"), 1)
		}},
		"window switched off": {between: func(f *dedupFixture) {
			f.must(protocol.UpdateAndCreateTopic, newTopicFields("T", "attributes=+duplicate.window.seconds=0"), "")
		}},
		"queue taken away": {more: "queueId=1", second: [3]string{1: "queueId=0"}, between: func(f *dedupFixture) {
			f.must(protocol.UpdateAndCreateTopic, newTopicFields("T", "readQueueNums=1 writeQueueNums=1"), "")
		}},
		"topic deleted": {between: func(f *dedupFixture) { f.must(protocol.DeleteTopicInBroker, "topic=T", "") }},
		"rolled back": {properties: halfProps, more: halfFields, between: func(f *dedupFixture) {
			f.must(protocol.EndTransaction, "producerGroup=P tranStateTableOffset=0 commitLogOffset=0 commitOrRollback=12 fromTransactionCheck=true msgId=K", "")
		}},
		"long on its way":     {properties: halfProps, more: "sysFlag=4 bornTimestamp=1699999995000", second: [3]string{1: halfFields}},
		"about to be checked": {properties: halfProps, more: halfFields, between: func(f *dedupFixture) { f.clock.Advance(5 * time.Second) }},
	} {
		t.Run(name, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				f := newDedupFixture(t, func(c *Config) { c.DuplicateWindowSeconds, c.TimerWheelEnable = 15, false })
				f.send(row.properties, row.more)
				if row.between != nil {
					row.between(f)
				}
				f.reconnect()
				end := f.store.Marks().Appended
				resp := f.must(protocol.SendMessage, keyed(row.properties+" "+row.second[0], row.more+" "+row.second[1]), "body"+row.second[2])
				_, phyOffset, err := message.ParseOffsetMsgID(sendResult(t, resp).MsgID)
				require.NoError(t, err)
				require.GreaterOrEqual(t, phyOffset, end)
			})
		})
	}
}

func TestReusedMessageObjectIsStoredAfterOneRetry(t *testing.T) {
	f := newDedupFixture(t, nil)
	f.send("", "")
	f.reconnect()
	for i := range int64(5) {
		require.Equal(t, i, f.send("", "").QueueOffset)
	}
	require.Equal(t, 1, strings.Count(f.journal.String(), "reuse one message object"))
	scraped := scrapeOf(t, f.registry)
	require.Len(t, scraped["rocketd_dedup_duplicates_total"], 1)
	require.Len(t, scraped["rocketd_dedup_possible_duplicates_stored_total"], 6)
	status := string(f.must(protocol.GetBrokerRuntimeInfo, "", "").Body)
	for _, line := range []string{`"dedupDuplicates":"1"`, `"dedupPossibleDuplicatesStored":"4"`, `"dedupWindowSeconds":"15"`} {
		require.Contains(t, status, line)
	}
}

func TestDuplicatesAreRemovedFromABatch(t *testing.T) {
	f := newDedupFixture(t, nil)
	first := f.batch("", "UNIQ_KEY=a", "UNIQ_KEY=b")
	f.reconnect()
	require.Equal(t, first, f.batch("", "UNIQ_KEY=a", "UNIQ_KEY=b"))
	f.reconnect()
	mixed := f.batch("", "UNIQ_KEY=c", "UNIQ_KEY=b", "TAGS=keyless", "UNIQ_KEY=b")
	stored := f.records("T")
	require.Len(t, stored, 5)
	require.Equal(t, []string{stored[2].MsgID, first[1], stored[3].MsgID, stored[4].MsgID}, mixed)
}

func TestCrossClusterCopiesAreDeduplicatedByOrigin(t *testing.T) {
	f := newDedupFixture(t, nil)
	const router = "producerGroup=ROUTE_hz_sh"
	copyOf := func(offset int) string { return fmt.Sprintf("UNIQ_KEY=K ROUTE_FROM=hz/broker-a/0/%d/K", offset) }
	resp, err := f.Handle(t.Context(), &fakePeer{id: 1 << 40}, remotingtest.Request(protocol.SendMessage, keyed(copyOf(1), router), "body"))
	require.NoError(t, err)
	ids := f.batch(router, copyOf(1), copyOf(2), copyOf(3))
	require.Equal(t, sendResult(t, resp).MsgID, ids[0], "from another machine, whose connection is open")
	require.Equal(t, ids[1:], f.batch(router, copyOf(2), copyOf(3)), "over the same connection")
	require.Len(t, f.records("T"), 3)
	f.send(copyOf(3), "")
	require.Len(t, f.records("T"), 4, "a consumer that passes a copy on is no router")
}

// viaProxy are the header fields of a send from rocketd's Proxy to the topic T.
const viaProxy = "producerGroup=T defaultTopic="

func TestConcurrentAttemptsStoreOneMessage(t *testing.T) {
	f := newDedupFixture(t, nil)
	const messages = 300
	var proxies sync.WaitGroup
	for range 4 {
		w := f.connect()
		proxies.Go(func() {
			for i := range messages {
				w.call(protocol.SendMessage, keyed(fmt.Sprintf("__BORNHOST=app UNIQ_KEY=%d", i), viaProxy+" "+protocol.ExtClientInstance+"=app@1@0@x"), "body")
			}
		})
	}
	proxies.Wait()
	require.Len(t, f.records("T"), messages)
}

// Neither a retry nor another Broker's query gets a response before the first attempt is durable.
func TestDuplicateWaitsUntilTheOriginalIsDurable(t *testing.T) {
	f := newDedupFixture(t, func(c *Config) { c.FlushDiskType = store.SyncFlush })
	f.send("UNIQ_KEY=before", "")
	var syncing atomic.Bool
	done := make(chan struct{})
	f.disk.SetFault(func(op vfs.Op) error {
		if op.Kind == "sync" && strings.Contains(op.Name, "commitlog") {
			syncing.Store(true)
			<-done
		}
		return nil
	})
	f.w.send(protocol.SendMessage, keyed("", ""), "body")
	testkit.Eventually(t, syncing.Load, "the first attempt waits for the disk")
	f.reconnect()
	f.w.send(protocol.SendMessage, keyed("WAIT=false", ""), "body")
	other := f.connect()
	other.send(protocol.QueryMessage, "topic=T key=K maxNum=1 beginTimestamp=0 endTimestamp=1800000000000 "+dedup.ExtDurable+"=true", "")
	testkit.Eventually(t, func() bool { return f.replication.Pending.Len() == 3 }, "all wait")
	close(done)
	require.EqualValues(t, 1, sendResult(t, f.w.readResponse()).QueueOffset)
	require.Equal(t, []string{"body"}, bodiesOf(t, other.readResponse().Body))
}

func TestRejectedAttemptIsNotAnOriginal(t *testing.T) {
	f := newDedupFixture(t, nil)
	huge := strings.Repeat("k", 64<<10)
	require.Equal(t, protocol.MessageIllegal, f.w.call(protocol.SendMessage, keyed("UNIQ_KEY="+huge, ""), "body").Code)
	require.Equal(t, protocol.MessageIllegal, f.w.call(protocol.SendMessage, keyed("KEYS="+huge, ""), "body").Code)
	require.Zero(t, f.dedup.Window.Sweep())
	for range 2 {
		f.reconnect()
		require.EqualValues(t, 0, f.send("", "").QueueOffset)
		require.EqualValues(t, 1, f.send("UNIQ_KEY="+huge[:30_000], "").QueueOffset)
	}
}

func TestInvalidWindowsAreRejected(t *testing.T) {
	f := newDedupFixture(t, nil)
	for _, value := range []string{"-1", "3601", "99999999999999999999", "15s"} {
		require.Equal(t, protocol.SystemError, f.w.call(protocol.UpdateAndCreateTopic, newTopicFields("T", "attributes=+duplicate.window.seconds="+value), "").Code, value)
		for _, key := range []string{"duplicateWindowSeconds", "duplicateMaxKeys"} {
			require.Contains(t, f.w.call(protocol.UpdateBrokerConfig, "", key+"="+value).Remark, key)
		}
	}
	require.EqualValues(t, 15, f.dedup.LongestWindow())
}

func TestAFullWindowGetsShorter(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newDedupFixture(t, func(c *Config) { c.DuplicateMaxKeys = dedup.LeastKeys })
		keys := make([]string, 2000)
		for round := range 10 {
			for i := range keys {
				keys[i] = fmt.Sprintf("UNIQ_KEY=%d-%d", round, i)
			}
			f.batch("", keys...)
			f.clock.Advance(time.Second)
		}
		testkit.Eventually(t, func() bool { f.dedup.Sweep(); return f.journal.contains("raise duplicateMaxKeys") }, "the warning")
		require.Less(t, f.dedup.Window.Reach(15), int32(5))
		f.reconnect()
		require.EqualValues(t, 19_999, f.send("UNIQ_KEY=9-1999", "").QueueOffset)
		require.EqualValues(t, 20_000, f.send("UNIQ_KEY=0-0", "").QueueOffset)
		f.clock.Advance(16 * time.Second)
		require.Zero(t, f.dedup.Window.Sweep())
	})
}

func TestClockJumpIsLogged(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		var journal logBuffer
		b := newHotBroker(t, func(c *Config) { c.DuplicateWindowSeconds = 15 })
		machine := clockwork.NewFakeClock()
		b.dedup.Log, b.dedup.Clock = zerolog.New(&journal), &skippingClock{Clock: machine}
		b.dedup.Open(b.store, b.replication.StartOffset())
		_, err := b.Handle(t.Context(), benchPeer{}, sendCommand([]byte("body")))
		require.NoError(t, err)
		b.dedup.Sweep()
		require.Empty(t, journal.String())
		machine.Advance(jump)
		b.dedup.Sweep()
		require.True(t, journal.contains("the system clock has jumped"))
	}
}

func TestAWindowWithoutAnIndexBeginsEmpty(t *testing.T) {
	f := newDedupFixture(t, func(c *Config) { c.MessageIndexEnable = false })
	first := f.send("", "")
	f.reconnect()
	require.Equal(t, first, f.send("", ""))
	f.start(f.disk)
	require.NotEqual(t, first, f.send("", ""))
	require.True(t, f.journal.contains("messageIndexEnable=false"))
}

// The client timed out because of a stalled disk. A retry that waits or is rejected must not break deduplication of the
// next.
func TestRetriesWhileTheFirstAttemptIsStalled(t *testing.T) {
	t.Parallel()
	f := newDedupFixture(t, nil)
	f.clock.noWait = true // the stalled write holds the commit log's mutex, which other goroutines wait for
	f.send("UNIQ_KEY=before", "")
	var writing atomic.Bool
	done := make(chan struct{})
	release := sync.OnceFunc(func() { close(done) })
	defer release()
	f.disk.SetFault(func(op vfs.Op) error {
		if (op.Kind == "write" || op.Kind == "store") && strings.Contains(op.Name, "commitlog") {
			writing.Store(true)
			<-done
		}
		return nil
	})
	first := f.connFrom(1)
	go func() {
		_, _ = f.Handle(first.ctx, first, remotingtest.Request(protocol.SendMessage, keyed("", ""), "body"))
	}()
	testkit.Eventually(t, writing.Load, "the first attempt hangs")
	first.disconnect()
	f.clock.Advance(3 * time.Second)
	second, began := f.connFrom(2), time.Now()
	require.NotEqual(t, protocol.Success, f.over(second, "").Code)
	require.Greater(t, time.Since(began), time.Second, "until then the store would queue it behind the first attempt")
	release()
	require.EqualValues(t, 1, sendResult(t, f.over(second, "")).QueueOffset)
}

// connFrom returns a connection from the given source port.
func (f *dedupFixture) connFrom(port int) *producerConn {
	l := &producerConn{fakePeer: &fakePeer{id: remoting.NewPeerID()}, addr: fmt.Sprint("10.0.0.1:", port)}
	l.ctx, l.disconnect = context.WithCancel(f.t.Context())
	return l
}

func (f *dedupFixture) over(l *producerConn, properties string) *protocol.Command {
	resp, err := f.Handle(l.ctx, l, remotingtest.Request(protocol.SendMessage, keyed(properties, ""), "body"))
	require.NoError(f.t, err)
	return resp
}

// A client's kernel may use the same source port for connections to both ports of a Broker.
func TestAConnectionOutlivesAnotherFromItsPort(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newDedupFixture(t, nil)
		stays, goes := f.connFrom(1), f.connFrom(1)
		f.over(stays, "UNIQ_KEY=a")
		f.over(goes, "UNIQ_KEY=b")
		goes.disconnect()
		f.clock.Advance(20 * time.Second)
		f.dedup.Sweep()
		f.over(stays, "")
		f.over(stays, "")
		require.Len(t, f.records("T"), 4)
	})
}

// Applications postpone a timeout by recalling the message and sending it again.
func TestARecalledMessageCanBeSentAgain(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newDedupFixture(t, func(c *Config) { c.RecallMessageEnable = true })
		first := f.send("TIMER_DELAY_SEC=60", "")
		f.reconnect()
		f.must(protocol.RecallMessage, "producerGroup=P topic=T recallHandle="+first.RecallHandle, "")
		f.clock.Advance(2 * time.Second)
		require.NotEqual(t, first.RecallHandle, f.send("TIMER_DELAY_SEC=60", "").RecallHandle)
	})
}

// After a restart the index has the id twice: for the scheduled message and for its delivery.
func TestRetryAfterDeliveryAndRestart(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		f := newDedupFixture(t, func(c *Config) { c.DuplicateWindowSeconds = dedup.MaxWindowSeconds })
		const at = "TIMER_DELIVER_MS=1700000002000"
		first := f.send(at, "topic=U")
		testkit.Eventually(t, func() bool {
			f.clock.Advance(100 * time.Millisecond)
			_, end, _ := f.store.QueueRange("U", 0)
			return end == 1
		}, "the delivery")
		f.start(f.disk)
		require.Equal(t, first, f.send(at, "topic=U"))
	})
}
