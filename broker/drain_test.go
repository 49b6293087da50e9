// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/tools/mqadmin"
)

const drainNamesrv = "10.0.0.9:9876"

// drainCluster has a NameServer, broker-a, which the tests drain, and broker-b. Both have the topics T and P.
type drainCluster struct {
	liteAPI // requests to broker-a
	t       *testing.T
	network *remotingtest.Network
	disk    *vfs.Mem
	a, b    *liveBroker
	peer    *fakePeer

	stopNamesrv    func()
	withoutReports atomic.Bool // broker-b ignores the request for a drain report, as Java does
}

func withDrainCluster(t *testing.T, test func(t *testing.T, c *drainCluster)) {
	withVirtualTime(t, func(t *testing.T) {
		c := &drainCluster{t: t, network: new(remotingtest.Network), disk: vfs.NewMem(), peer: &fakePeer{id: 1}}
		c.liteAPI = liteAPI{t, func(req *protocol.Command) *protocol.Command {
			resp, err := c.a.Handle(t.Context(), c.peer, req)
			require.NoError(t, err)
			return resp
		}}
		c.startNamesrv()
		c.a, c.b = c.start("broker-a", "10.0.0.1", c.disk), c.start("broker-b", "10.0.0.8", vfs.NewMem())
		time.Sleep(time.Second)
		c.succeeds("updateTopic -c DefaultCluster -t T -r 1 -w 1 --strict")
		c.succeeds("updateTopic -c DefaultCluster -t P -a +message.type=LITE --strict")
		test(t, c)
	})
}

func (c *drainCluster) startNamesrv() { c.startNamesrvOn("10.0.0.9") }

func (c *drainCluster) startNamesrvOn(host string) {
	cfg := namesrv.DefaultConfig()
	cfg.BindAddress = host
	server, err := namesrv.New(cfg, namesrv.Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: c.network.Listen})
	require.NoError(c.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx) }()
	c.stopNamesrv = sync.OnceFunc(func() { cancel(); assert.NoError(c.t, <-ended) })
	c.t.Cleanup(c.stopNamesrv)
	<-server.Ready()
}

func (c *drainCluster) start(name, host string, disk vfs.FS) *liveBroker {
	deps := Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: c.network.Listen, Dial: c.network.Dial}
	deps.Intercept = func(_ context.Context, call *remoting.Call) error {
		if req := call.Request(); name == "broker-b" && c.withoutReports.Load() {
			req.Fields = slices.DeleteFunc(req.Fields, func(f protocol.Field) bool { return f.Key == diagnostics.DrainField })
		}
		return nil
	}
	return startBroker(c.t, c.network, deps, func(cfg *Config) {
		cfg.BrokerName, cfg.BindAddress, cfg.BrokerIP1, cfg.NamesrvAddr = name, host, host, drainNamesrv
		cfg.TransactionCheckInterval, cfg.RecallMessageEnable = 3000, true
		enableLite(cfg)
	})
}

func (c *drainCluster) restart() {
	require.NoError(c.t, c.a.stop())
	c.a = c.start("broker-a", "10.0.0.1", c.disk)
	time.Sleep(time.Second)
}

// run runs mqadmin, and returns its standard output, standard error and exit code.
func (c *drainCluster) run(line string) (string, string, int) {
	var out, errs strings.Builder
	setup := mqadmin.Setup{Out: &out, Err: &errs, Env: func(string) string { return "" }, Clock: clockwork.NewRealClock(), Dial: c.network.Dial}
	code := mqadmin.Run(c.t.Context(), setup, strings.Fields(line+" -n "+drainNamesrv))
	return out.String(), errs.String(), code
}

func (c *drainCluster) succeeds(line string) string {
	c.t.Helper()
	out, errs, code := c.run(line)
	require.Zero(c.t, code, out+errs)
	return out
}

func (c *drainCluster) fails(line, reason string) {
	c.t.Helper()
	out, errs, code := c.run(line)
	require.Equal(c.t, 1, code, out)
	require.Contains(c.t, errs, reason)
}

const drainQuickly = "drainBroker -b broker-a --quietPeriod 1s --timeout 6s "

// remains requires that the drain fails because of exactly these entries, each as "kind topic group count".
func (c *drainCluster) remains(options string, want ...string) {
	c.t.Helper()
	out, errs, code := c.run(drainQuickly + "-o json " + options)
	require.Equal(c.t, 1, code, out)
	var result struct {
		Remaining []diagnostics.Remaining `json:"remaining"`
	}
	require.NoError(c.t, fastjson.Unmarshal([]byte(out), &result))
	var got []string
	for _, r := range result.Remaining {
		got = append(got, fmt.Sprint(r.Kind, " ", r.Topic, " ", r.Group, " ", r.Count))
	}
	require.ElementsMatch(c.t, want, got, errs)
}

func (c *drainCluster) sendCode(topic string) int32 {
	return c.call(remotingtest.Request(protocol.SendMessage, sendFields(topic, ""), "x")).Code
}

func (c *drainCluster) sendWith(properties string) *protocol.Command {
	return c.must(protocol.SendMessage, sendFields("T", fmt.Sprintf("bornTimestamp=%d properties=%s", time.Now().UnixMilli(), props(properties))), "x")
}

func (c *drainCluster) commit(group, topic string, offset int) {
	c.must(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"`+group+`"}`)
	c.must(protocol.UpdateConsumerOffset, fmt.Sprintf("consumerGroup=%s topic=%s queueId=0 commitOffset=%d", group, topic, offset), "")
}

// perm returns the permission of broker-a in a topic route.
func (c *drainCluster) perm(topic string) int32 {
	var route protocol.TopicRoute
	require.NoError(c.t, fastjson.Unmarshal([]byte(c.succeeds("topicRoute -o json --strict -t "+topic)), &route))
	require.Equal(c.t, "broker-a", route.QueueDatas[0].BrokerName)
	return route.QueueDatas[0].Perm
}

func TestDrainAcceptsOutdatedProducersUntilTheyStop(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.succeeds("drainBroker -b broker-a --undo")
		done := make(chan string)
		go func() { out, errs, code := c.run("drainBroker -b broker-a"); done <- fmt.Sprint(out, errs, code) }()
		for i := range 3 {
			time.Sleep(30 * time.Second)
			require.Equal(t, protocol.PermRead, c.perm("T"))
			require.Equal(t, protocol.Success, c.sendCode("T"))
			c.commit("G", "T", i+1)
		}
		require.Contains(t, <-done, "broker-a is drained, and can be removed.\n0")
		require.Equal(t, protocol.ServiceNotAvailable, c.sendCode("T"))
		require.Equal(t, protocol.ServiceNotAvailable, c.sendCode("AutoCreated"))

		c.stopNamesrv()
		c.fails(drainQuickly, "gave up")
		c.startNamesrv()
		c.restart()
		c.succeeds("updateTopic -c DefaultCluster -t New --strict")
		require.Equal(t, []int32{protocol.PermRead, protocol.PermRead}, []int32{c.perm("T"), c.perm("New")})
		require.Equal(t, protocol.ServiceNotAvailable, c.sendCode("New"))
		require.NoError(t, c.a.CheckReady())
		require.NoError(t, c.a.CheckInSync(t.Context()))
		out := c.succeeds("doctor --strict")
		require.Contains(t, out, "broker-a is draining")
		require.NotContains(t, out, "read-only")
		c.succeeds(drainQuickly)

		c.succeeds("drainBroker -b broker-a --undo")
		require.Equal(t, protocol.PermRead|protocol.PermWrite, c.perm("New"))
		require.Equal(t, protocol.Success, c.sendCode("New"))
	})
}

func TestDrainListsUndecidedTransactionsUntilTheyAreResolved(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		for _, id := range []string{"kept", "dropped"} {
			c.sendWith("TRAN_MSG=true PGROUP=Gone KEYS=order-1 UNIQ_KEY=" + id)
		}
		time.Sleep(time.Minute)
		c.restart()
		require.Len(t, c.a.store.Queues(message.HalfTopic), 2)
		c.fails(drainQuickly, `id="kept" topic=T producerGroup="Gone" keys="order-1"`)
		c.fails(drainQuickly, "mqadmin resolveTransaction -b broker-a -i ID --commit")

		const resolve = "resolveTransaction -b broker-a "
		require.Contains(t, c.succeeds(resolve), "on broker-a: 2\n")
		c.fails(resolve+"--commit", "need -g or -i")
		c.fails(resolve+"-g Other --rollback", "no such undecided transaction")
		require.Equal(t, "Committed kept in T.\n", c.succeeds(resolve+"-i kept --commit"))
		c.fails(resolve+"-i kept --rollback", "no such undecided transaction")
		require.Equal(t, "Rolled back dropped in T.\n", c.succeeds(resolve+"-g Gone --rollback"))
		require.Contains(t, c.succeeds(resolve), "on broker-a: 0\n")
		c.remains("", "unconsumed T  1")
		require.Equal(t, "kept", c.a.records("T")[0].UniqKey())
	})
}

func TestDrainRejectsWhatItCannotVerify(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.fails("drainBroker -b broker-x", `no Broker named "broker-x"`)
		c.fails("drainBroker -b broker-x --undo", `no Broker named "broker-x"`)
		c.fails("drainBroker -b broker-a --timeout 10", "--timeout must be a duration")
		require.Equal(t, protocol.InvalidParameter, c.call(remotingtest.Request(protocol.UpdateAndCreateTopic, newTopicFields("broker-a", "attributes=+drain.state=x"), "")).Code)

		c.must(protocol.UpdateAndCreateTopic, newTopicFields("OnlyHere", ""), "")
		c.fails(drainQuickly, "sends to OnlyHere from broker-a")
		require.Equal(t, protocol.PermRead|protocol.PermWrite, c.perm("T"))
		c.succeeds(drainQuickly + "--force")
		c.fails("drainBroker -b broker-b", "sends to P, T from broker-b")

		_, errs, code := c.run("drainBroker -b broker-a --timeout 6s -n " + drainNamesrv + ";10.0.0.7:9876")
		require.Equal(t, 1, code)
		require.Contains(t, errs, "NameServer 10.0.0.7:9876")
	})
}

func TestDrainWaitsForEveryGroupAndForRetries(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.sendWith("")
		c.remains("", "unconsumed T  1")
		c.commit("G", "T", 0)
		c.commit("Offline", "T", 0)
		c.remains("", "unconsumed T G 1", "unconsumed T Offline 1")

		c.must(protocol.ConsumerSendMsgBack, "group=G offset=0 delayLevel=4", "") // 30 s
		c.commit("G", "T", 1)
		c.remains("--ignoreGroup Offline", "retry %RETRY%G G 1")
		time.Sleep(30 * time.Second)
		c.remains("--ignoreGroup Offline", "retry %RETRY%G G 1")
		c.must(protocol.ConsumerSendMsgBack, "group=G offset=0 delayLevel=-1", "")
		c.commit("G", "%RETRY%G", 1)
		c.remains("--ignoreTopic Other,T", "dead-letter %DLQ%G G 1")
		require.Contains(t, c.succeeds(drainQuickly+"--ignoreGroup Offline --abandonDeadLetters"), "Abandoned:")
	})
}

func TestDrainFollowsMessagesThatAreNotDeliverableYet(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.commit("G", "T", 0)
		sent := c.sendWith("TRAN_MSG=true PGROUP=P UNIQ_KEY=id-x")
		c.sendWith("DELAY=4")
		c.sendWith("TIMER_DELAY_SEC=40")
		c.remains("", "half T  1", "delayed T  1", "scheduled T  1")
		c.restart()
		c.remains("--ignoreTopic T", "scheduled "+message.TimerTopic+"  1")
		c.must(protocol.EndTransaction, endFields(half{"x", number(t, sent, "queueOffset"), 0}, protocol.TransactionCommit, ""), "")
		time.Sleep(30 * time.Second)
		c.remains("", "unconsumed T G 3")
		c.commit("G", "T", 3)
		c.succeeds(drainQuickly)
	})
}

func TestDrainIsNotMisledByARepeatedRecall(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		handle, _ := c.sendWith("TIMER_DELAY_SEC=100 UNIQ_KEY=one").Field("recallHandle")
		c.sendWith("TIMER_DELAY_SEC=100 UNIQ_KEY=two")
		for range 2 {
			c.must(protocol.RecallMessage, "producerGroup=P topic=T recallHandle="+handle, "")
		}
		c.fails(drainQuickly, "scheduled")
	})
}

func TestDrainWaitsForPopsFromBeforeARestart(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.sendWith("")
		c.must(protocol.PopMessage, popFields("T", "invisibleTime=20000"), "")
		c.remains("", "pop T G 1", "pop rmq_sys_REVIVE_LOG_DefaultCluster  1")
		c.restart()
		c.fails("drainBroker -b broker-a --timeout 30s", "retry              1  topic=T group=G") // no poll in between finds nothing
		_, receipts := popped(t, c.must(protocol.PopMessage, popFields("T", ""), ""))
		ack := remotingtest.Request(protocol.AckMessage, ackFields("%RETRY%G_T", receipts[0]), "")
		ack.SetField("extraInfo", receipts[0].String())
		require.Equal(t, protocol.Success, c.call(ack).Code)
		c.succeeds("drainBroker -b broker-a --timeout 30s")
	})
}

func TestDrainWaitsForLiteTopicsAndBroadcasters(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.createGroup("S", "")
		c.send("one", "x")
		c.sendWith("")
		c.commit("Other", "T", 1)
		c.must(protocol.HeartBeat, "", strings.Replace(heartbeatBody("a", "G", 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1))
		c.remains("", "unconsumed P  1", "unconsumed T G 1")

		c.reportQueue(`"commitOffset":1`)
		consumer := c.consumer("S", "c")
		consumer.change(protocol.LitePartialAdd, "one")
		received := consumer.pop("")
		c.must(protocol.PullMessage, pullFields("T", 0, ""), "")
		require.Equal(t, protocol.PullNotFound, c.call(remotingtest.Request(protocol.PullMessage, pullFields("T", 1, ""), "")).Code)
		c.fails(drainQuickly, "topic=P group=S")
		consumer.ack(received...)
		c.succeeds(drainQuickly)
	})
}

// reportQueue sets the members of the ProcessQueueInfo with which the client responds to GET_CONSUMER_RUNNING_INFO.
func (c *drainCluster) reportQueue(members string) {
	body := `{"mqTable":{{"brokerName":"broker-a","queueId":0,"topic":"T"}:{` + members + `}},"subscriptionSet":[{"topic":"T"}]}`
	c.peer.respond = func(*protocol.Command) (*protocol.Command, error) { return &protocol.Command{Body: []byte(body)}, nil }
}

func TestDrainWaitsForBroadcastingListeners(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		heartbeat := strings.Replace(heartbeatBody("a", "G", 0, false, "T"), protocol.Clustering, protocol.Broadcasting, 1)
		c.must(protocol.HeartBeat, "", heartbeat)
		for range 3 {
			c.sendWith("")
		}
		c.must(protocol.PullMessage, pullFields("T", 0, ""), "")
		c.call(remotingtest.Request(protocol.PullMessage, pullFields("T", 3, ""), ""))
		c.peer.silent = true
		c.remains("", "unconsumed T G 3")
		c.peer.silent = false
		c.reportQueue(`"commitOffset":2`)
		c.remains("", "unconsumed T G 1")
		c.reportQueue(`"commitOffset":3,"cachedMsgCount":1,"transactionMsgCount":1`) // after a rewind
		c.remains("", "unconsumed T G 2")
		c.must(protocol.UnregisterClient, "clientID=a consumerGroup=G", "")
		c.remains("", "unconsumed T G 2")
		c.succeeds(drainQuickly + "--ignoreGroup G")

		c.must(protocol.HeartBeat, "", heartbeat)
		c.reportQueue(`"commitOffset":"3"`) // some clients quote numbers
		c.succeeds(drainQuickly)
	})
}

func TestDrainNeedsAPermissionOnTheCluster(t *testing.T) {
	b := newSecuredBroker(t, nil)
	fields := newTopicFields("broker-a", "attributes=+drain.state=sealed")
	require.Equal(t, protocol.NoPermission, b.owner("broker-a").signs(protocol.UpdateAndCreateTopic, fields, "").Code)
	b.byRoot(protocol.UpdateAndCreateTopic, fields, "")
}

func TestDrainSurvivesAFailover(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		c := &drainCluster{t: t, network: &g.network}
		c.startNamesrv()
		for _, m := range g.members {
			m.configure = func(cfg *Config) { cfg.NamesrvAddr = drainNamesrv }
			g.start(m)
		}
		first := g.master("<one>")
		c.succeeds("drainBroker -b broker-a --quietPeriod 5s --force --ignoreTopic T")
		first.stop()
		c.succeeds("drainBroker -b broker-a --ignoreTopic T")
		require.Equal(t, protocol.PermRead, c.perm("T"))
		for _, m := range g.members[1:] {
			require.Error(t, g.send(m, "<two>"))
		}
		lost := g.members[1]
		if g.controller != nil { // a master needs no quorum of replicas, so both it and its controller must stop
			g.controller.stop()
			if !lost.current.Load().replication.AcceptsWrites() {
				lost = g.members[2]
			}
		}
		lost.stop()
		time.Sleep(10 * time.Second)
		c.fails(drainQuickly+"--ignoreTopic T", "gave up")
	})
}

// A group that was offline since the topic was extended to this Broker has neither a configuration nor a commit here.
func TestDrainWaitsForAGroupThatHasOnlyReadOnOtherBrokers(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.succeeds("updateTopic -b 10.0.0.8:10911 -t Extended -r 1 -w 1 --strict")
		for _, req := range []*protocol.Command{
			remotingtest.Request(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"nightly"}`),
			remotingtest.Request(protocol.UpdateConsumerOffset, "consumerGroup=nightly topic=Extended queueId=0 commitOffset=0", ""),
		} {
			resp, err := c.b.Handle(t.Context(), c.peer, req)
			require.NoError(t, err)
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		}
		c.succeeds("updateTopic -b 10.0.0.1:10911 -t Extended -r 1 -w 1 --strict")
		require.Equal(t, protocol.Success, c.sendCode("Extended"))
		c.commit("live", "Extended", 1)
		c.remains("", "unconsumed Extended nightly 1")
	})
}

// The group has run only while broker-a was down.
func TestDrainAsksEveryMasterWhoReadsATopic(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		for _, group := range []string{"report", "deleted"} {
			c.succeeds("updateSubGroup -c DefaultCluster --strict -g " + group)
			c.b.offsets.Commit(group, "T", 0, 0)
		}
		require.NoError(t, c.b.groups.Delete("deleted"))
		c.sendWith("")
		c.commit("live", "T", 1)
		c.remains("", "unconsumed T report 1")
		require.Contains(t, c.succeeds(drainQuickly+"--ignoreGroup report"), "Abandoned:")
		c.commit("report", "T", 1)
		c.succeeds(drainQuickly)

		c.withoutReports.Store(true)
		c.remains("", "unconsumed T deleted 1") // Java lists the groups that have left offsets, too

		require.NoError(t, c.b.stop())
		c.fails(drainQuickly, "waiting for a master of broker-b")
		c.succeeds("doctor --strict --thresholds restart=1s --dismiss broker-unavailable/broker-b/10.0.0.8:10911")
		c.succeeds(drainQuickly)
	})
}

func TestDrainWaitsForReservedMessages(t *testing.T) {
	withDrainCluster(t, func(t *testing.T, c *drainCluster) {
		c.succeeds("updateTopic -c DefaultCluster -t T -r 1 -w 1 -a +reserve.time=8760 --strict")
		c.sendWith("")
		c.commit("G", "T", 1)
		c.remains("", "reserved T  1")
		require.Contains(t, c.succeeds(drainQuickly+"--abandonReserved"), "Abandoned:")
		c.a.drain.Clock = clockwork.NewFakeClockAt(time.Now().Add(8761 * time.Hour))
		require.NotContains(t, c.succeeds(drainQuickly), "Abandoned:")
	})
}
