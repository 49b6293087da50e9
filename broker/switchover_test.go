// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker/internal/switchover"
	"rocketd/internal/model/rpc"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// inElectedModes runs a test on a group of three in each mode. elect runs electMaster.
func inElectedModes(t *testing.T, configure func(*Config), test func(t *testing.T, g *memberGroup, elect func(id int64))) {
	t.Parallel()
	for _, mode := range []string{"electionVoters", "controller"} {
		t.Run(mode, func(t *testing.T) {
			withVirtualTime(t, func(t *testing.T) {
				g := newMachines(t)
				if mode == "controller" {
					g.useController()
				}
				for _, m := range g.members {
					m.configure = func(cfg *Config) {
						cfg.InSyncReplicas = 2
						configure(cfg)
					}
					g.start(m)
				}
				g.awaitAllInSync()
				test(t, g, func(id int64) {
					require.NoError(t, g.tryElect(id))
					testkit.Eventually(t, func() bool { return g.elected() == g.members[id-1] }, "it is master")
					g.awaitAllInSync()
				})
			})
		})
	}
}

// tryElect runs electMaster in either mode.
func (g *memberGroup) tryElect(id int64) error {
	if g.controller != nil {
		return g.electMaster(id)
	}
	_, err := g.admin(g.elected(), protocol.ControllerElectMaster, fmt.Sprint("clusterName=DefaultCluster brokerName=broker-a designateElect=true brokerId=", id), "")
	return err
}

// elected returns the running Broker that accepts sends, or nil.
func (g *memberGroup) elected() *liveMember {
	for _, m := range g.members {
		if b := m.current.Load(); b.IsMaster() && !b.lifecycle.stopping.Load() && b.lifecycle.opened.Load() && b.replication.CheckWritable() == nil {
			return m
		}
	}
	return nil
}

func (g *memberGroup) awaitAllInSync() {
	g.t.Helper()
	testkit.Eventually(g.t, func() bool {
		m := g.elected()
		if m == nil {
			return false
		}
		state, _, _ := m.voter.Look()
		return len(state.InSync) == len(g.members) && len(state.Unconfirmed) == 0 && state.Master.Broker == int64(m.host[len(m.host)-1]-'0')
	}, "all replicas are in sync")
	time.Sleep(switchover.RetryInterval) // virtual time, in which the master notices that it accepts sends
}

// staleClient keeps one connection to one Broker, like a client that has not refreshed its route. It never reconnects.
type staleClient struct {
	t    *testing.T
	conn remoting.Peer
}

func (g *memberGroup) staleClient(m *liveMember, signer remoting.Signer) *staleClient {
	cfg := remoting.DefaultClientConfig()
	cfg.Signer = signer
	client := remoting.NewClient(cfg, nil, zerolog.Nop(), g.dial("client"))
	g.t.Cleanup(func() { require.NoError(g.t, client.Close()) })
	conn, err := client.Peer(g.t.Context(), m.host+":10911")
	require.NoError(g.t, err)
	return &staleClient{g.t, conn}
}

// call returns a response with the code -1 if there is none.
func (c *staleClient) call(code int32, fields, body string) *protocol.Command {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	resp, err := c.conn.Call(ctx, remotingtest.Request(code, fields, body))
	if err != nil {
		return &protocol.Command{Code: -1, Remark: err.Error()}
	}
	return resp
}

func (c *staleClient) send(topic, body string) *protocol.Command {
	return c.call(protocol.SendMessage, "producerGroup=p defaultTopic=TBW102 defaultTopicQueueNums=1 queueId=0 sysFlag=0 bornTimestamp=1 flag=0 topic="+topic, body)
}

func (c *staleClient) join(id, group string) {
	resp := c.call(protocol.HeartBeat, "", `{"clientID":"`+id+`","consumerDataSet":[{"groupName":"`+group+`","consumeType":"CONSUME_PASSIVELY",`+
		`"messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_FIRST_OFFSET","subscriptionDataSet":[{"topic":"T","subString":"*","expressionType":"TAG","subVersion":1}]}]}`)
	require.Equal(c.t, protocol.Success, resp.Code, resp.Remark)
}

// pull depends on the heartbeat, because it carries no subscription.
func (c *staleClient) pull(offset int) *protocol.Command {
	return c.call(protocol.PullMessage, fmt.Sprint("consumerGroup=G topic=T queueId=0 maxMsgNums=32 sysFlag=2 commitOffset=0 suspendTimeoutMillis=15000 subVersion=1 queueOffset=", offset), "")
}

func messagesIn(t *testing.T, resp *protocol.Command) (all []*message.Message) {
	for rest := resp.Body; len(rest) > 0; rest = rest[message.RecordSize(rest):] {
		m := new(message.Message)
		require.NoError(t, message.DecodeRecord(rest, m))
		all = append(all, m)
	}
	return all
}

// traffic sends from several threads to one Broker, and consumes there by pull and by pop. The result checks that no request
// has failed or waited for limit, and that each message has arrived once, with the address of its producer.
func (g *memberGroup) traffic(m *liveMember, limit time.Duration) (finish func()) {
	t := g.t
	producer, puller, popper := g.staleClient(m, nil), g.staleClient(m, nil), g.staleClient(m, nil)
	require.Equal(t, protocol.Success, producer.send("T", "first").Code)
	puller.join("puller", "G")
	var mu sync.Mutex
	sent, pulled, popped := map[string]int{"first": 1}, map[string]int{}, map[string]int{}
	count := func(in map[string]int, body string) {
		mu.Lock()
		defer mu.Unlock()
		in[body]++
	}
	stop := make(chan struct{})
	var senders, consumers sync.WaitGroup
	for thread := range 3 {
		senders.Go(func() {
			for i := 0; ; i++ {
				body, began := fmt.Sprint(thread, "-", i), time.Now()
				resp := producer.send("T", body)
				assert.Equal(t, protocol.Success, resp.Code, resp.Remark)
				assert.Less(t, time.Since(began), limit)
				count(sent, body)
				select {
				case <-stop:
					return
				case <-time.After(time.Duration(31+6*thread) * time.Millisecond):
				}
			}
		})
	}
	receive := func(resp *protocol.Command, into map[string]int, each func(*message.Message)) (more bool) {
		more = assert.Contains(t, []int32{protocol.Success, protocol.PullNotFound, protocol.PollingTimeout}, resp.Code, resp.Remark)
		for _, m := range messagesIn(t, resp) {
			assert.Equal(t, producer.conn.LocalAddr(), m.BornHost.String())
			assert.Less(t, time.Since(time.UnixMilli(m.StoreTimestampMs)), limit)
			count(into, string(m.Body))
			each(m)
			more = more && string(m.Body) != "last"
		}
		return more
	}
	consumers.Go(func() {
		for offset := 0; receive(puller.pull(offset), pulled, func(*message.Message) { offset++ }); {
		}
	})
	consumers.Go(func() {
		for more := true; more; {
			resp := popper.call(protocol.PopMessage, fmt.Sprint("consumerGroup=P topic=T queueId=0 maxMsgNums=32 invisibleTime=5000 pollTime=15000 initMode=0 bornTime=", time.Now().UnixMilli()), "")
			more = receive(resp, popped, func(m *message.Message) {
				req := protocol.NewRequest(protocol.AckMessage, &protocol.AckHeader{ConsumerGroup: "P", Topic: "T", Offset: m.QueueOffset, ExtraInfo: popReceipt(t, resp, m)})
				_, err := rpc.Check(popper.conn.Call(context.Background(), req))
				assert.NoError(t, err)
			})
		}
	})
	return func() {
		close(stop)
		senders.Wait()
		time.Sleep(10 * time.Second) // a pop whose ack was lost would come again
		require.Equal(t, protocol.Success, producer.send("T", "last").Code)
		count(sent, "last")
		consumers.Wait()
		require.Equal(t, sent, pulled)
		require.Equal(t, sent, popped)
	}
}

func popReceipt(t *testing.T, resp *protocol.Command, m *message.Message) string {
	start := messagesIn(t, resp)[0].QueueOffset
	return fmt.Sprintf("%d %d %d %d 0 broker-a 0 %d", start, number(t, resp, "popTime"), number(t, resp, "invisibleTime"), number(t, resp, "reviveQid"), m.QueueOffset)
}

func TestClientsWithAnOutdatedRouteDoNotNoticeElectMaster(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, elect func(int64)) {
		finish := g.traffic(g.members[0], time.Second)
		for _, id := range []int64{2, 3, 1} { // the Broker relays, then follows another master, then serves again
			time.Sleep(time.Second)
			elect(id)
		}
		finish()
	})
}

func TestAStoppingMasterRelaysForShutdownRelayMillis(t *testing.T) {
	inElectedModes(t, func(cfg *Config) { cfg.ShutdownRelayMillis = 20_000 }, func(t *testing.T, g *memberGroup, _ func(int64)) {
		first := g.members[0]
		finish := g.traffic(first, time.Second)
		began, stopped := time.Now(), make(chan time.Duration)
		go func() {
			first.stop()
			stopped <- time.Since(began)
		}()
		time.Sleep(2 * time.Second)
		require.NotSame(t, first, g.elected())
		finish()
		require.InDelta(t, 21, (<-stopped).Seconds(), 1)

		slave := g.members[1]
		if slave == g.elected() {
			slave = g.members[2]
		}
		began = time.Now()
		slave.stop()
		require.Less(t, time.Since(began), time.Second, "no client has its address as the master's")
	})
}

// A consumer can query its offset on a new connection, before its first heartbeat there.
func TestASlaveGivesConsumersOnlyTheMastersOffset(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, _ func(int64)) {
		g.master("<one>")
		query := func() *protocol.Command {
			return g.staleClient(g.members[1], nil).call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0", "")
		}
		direct := g.staleClient(g.members[0], nil)
		direct.join("direct", "G")
		require.Equal(t, protocol.Success, direct.call(protocol.UpdateConsumerOffset, "consumerGroup=G topic=T queueId=0 commitOffset=1", "").Code)
		require.EqualValues(t, 1, number(t, query(), "offset"), "the slave has not replicated it yet")
		g.members[2].stop()
		time.Sleep(5 * time.Second)
		g.members[0].stop()
		if g.controller == nil { // a controller needs no quorum of Brokers, and elects the slave
			require.NotContains(t, []int32{protocol.Success, protocol.QueryNotFound}, query().Code)
		}
	})
}

func TestAStoppedSlaveDelaysSendsOnlyBriefly(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, _ func(int64)) {
		finish := g.traffic(g.members[0], time.Second)
		time.Sleep(time.Second)
		g.members[2].stop()
		time.Sleep(3 * time.Second)
		finish()
	})
}

// doctor would report two connections with one client ID as a critical fault.
func TestAConsumerThatHasFoundTheMasterIsListedOnce(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, _ func(int64)) {
		g.master("<one>")
		relayed, direct := g.staleClient(g.members[1], nil), g.staleClient(g.members[0], nil)
		listed := func() string {
			return string(direct.call(protocol.GetConsumerConnectionList, "consumerGroup=G", "").Body)
		}
		relayed.join("mover", "G")
		require.Len(t, messagesIn(t, relayed.pull(0)), 1)
		require.Equal(t, 1, strings.Count(listed(), "mover"))
		direct.join("mover", "G")
		require.Equal(t, 1, strings.Count(listed(), "mover"))
		require.Contains(t, listed(), direct.conn.LocalAddr())
	})
}

// A consumer that has sent its heartbeat to a slave is a member of its group as soon as that slave is master.
func TestGroupMembershipsSurviveARoleChange(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, elect func(int64)) {
		g.master("<one>")
		direct, relayed, left := g.staleClient(g.members[1], nil), g.staleClient(g.members[0], nil), g.staleClient(g.members[1], nil)
		direct.join("direct", "G")
		relayed.join("relayed", "G")
		left.join("left", "G")
		require.Equal(t, protocol.Success, left.call(protocol.UnregisterClient, "clientID=left consumerGroup=G", "").Code)
		elect(2)
		members := func() string { return string(direct.call(protocol.GetConsumerListByGroup, "consumerGroup=G", "").Body) }
		require.Len(t, messagesIn(t, direct.pull(0)), 1)
		require.Len(t, messagesIn(t, relayed.pull(0)), 1)
		require.JSONEq(t, `{"consumerIdList":["direct","relayed"]}`, members())

		time.Sleep(61 * time.Second)
		relayed.join("relayed", "G")
		testkit.Eventually(t, func() bool { return members() == `{"consumerIdList":["direct"]}` }, "the slave ends an idle relay")
		require.Len(t, messagesIn(t, relayed.pull(0)), 1)
		require.Contains(t, members(), "relayed")
		require.NoError(t, relayed.conn.Close())
		testkit.Eventually(t, func() bool { return members() == `{"consumerIdList":["direct"]}` }, "a client that disconnects leaves the master too")
	})
}

func TestASlaveWithoutAMasterHoldsRequestsOnlyBriefly(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		c := g.staleClient(g.members[1], nil)
		require.Equal(t, protocol.Success, c.send("T", "relayed").Code)
		require.Error(t, g.send(g.members[1], "relayed twice"))
		g.partition(g.members[1])
		testkit.Eventually(t, func() bool { return g.members[1].current.Load().replication.RelayTarget() == "" }, "it has lost its master")
		for _, limit := range []time.Duration{2100 * time.Millisecond, time.Millisecond} {
			began := time.Now()
			require.Contains(t, c.send("T", "rejected").Remark, "start flow control")
			require.Less(t, time.Since(began), limit)
		}
		g.partition(nil)
		testkit.Eventually(t, func() bool { return c.send("T", "again").Code == protocol.Success }, "it relays again")
		require.NotContains(t, string(g.members[0].commitLog(t)), "rejected")
	})
}

func TestARelayedRequestHasItsClientsPermissions(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			m.configure = func(cfg *Config) {
				cfg.AuthenticationEnabled, cfg.AuthorizationEnabled = true, true
				cfg.InitAuthenticationUser = `{"username":"root","password":"secret-root"}`
				cfg.InnerClientCredentials = `{"accessKey":"root","secretKey":"secret-root"}`
				cfg.InnerLinkPlainAddresses = "127.0.0.1" // the source of all in-memory connections
			}
			g.start(m)
		}
		g.awaitAllInSync()
		root := g.staleClient(g.members[0], remoting.Credentials{AccessKey: "root", SecretKey: "secret-root"})
		for _, resp := range []*protocol.Command{
			root.call(protocol.AuthCreateUser, "username=ann", `{"username":"ann","password":"secret-ann","userType":"Normal"}`),
			root.call(protocol.AuthCreateAcl, "subject=User:ann", `{"subject":"User:ann","policies":[{"policyType":"Custom","entries":[`+
				`{"resource":"Topic:T","actions":["Pub"],"decision":"Allow"}]}]}`),
		} {
			require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		}
		ann, anonymous := g.staleClient(g.members[1], remoting.Credentials{AccessKey: "ann", SecretKey: "secret-ann"}), g.staleClient(g.members[1], nil)
		resp := ann.send("T", "<allowed>")
		require.Equal(t, protocol.Success, resp.Code, resp.Remark)
		require.Equal(t, protocol.NoPermission, ann.send("Other", "<denied>").Code)
		require.Equal(t, protocol.NoPermission, anonymous.send("T", "<denied>").Code)
		root.join("root", "G")
		stored := messagesIn(t, root.pull(0))
		require.Len(t, stored, 1)
		require.Equal(t, ann.conn.LocalAddr(), stored[0].BornHost.String())

		// The master decides too: this slave has not seen the deletion.
		require.NoError(t, g.members[0].current.Load().auth.Accounts.Delete("ann"))
		require.Equal(t, protocol.NoPermission, ann.send("T", "<denied>").Code)
		require.NotContains(t, string(g.members[0].commitLog(t)), "<denied>")
	})
}

// Only Apache RocketMQ needs a directory for each lite topic. Creating them took most of a failover.
func TestARoleChangeCreatesNoDirectoriesForLightQueues(t *testing.T) {
	inElectedModes(t, func(cfg *Config) { cfg.EnableLmq, cfg.EnableMultiDispatch = true, true }, func(t *testing.T, g *memberGroup, elect func(int64)) {
		require.NoError(t, g.sendWith(g.master("<one>"), "<two>", "INNER_MULTI_DISPATCH\x01%LMQ%a\x02"))
		elect(2)
		for _, m := range g.members {
			_, end, _ := m.current.Load().Store().QueueRange("%LMQ%a", 0)
			require.EqualValues(t, 1, end)
			require.NoDirExists(t, filepath.Join(m.dir, "consumequeue", "%LMQ%a"))
		}
		for _, m := range g.members {
			m.stop()
			_, err := os.Stat(filepath.Join(m.dir, "consumequeue", "%LMQ%a"))
			require.NoError(t, err)
		}
	})
}

func TestARestartedMasterServesPullsBeforeTheFirstHeartbeat(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMachines(t)
		for _, m := range g.members {
			m.configure = withoutHold // otherwise it queries the client for its subscription
			g.start(m)
		}
		require.Equal(t, g.members[0], g.master("<one>"))
		c := g.staleClient(g.members[0], nil)
		require.Len(t, messagesIn(t, c.pull(0)), 1)
		sql := c.call(protocol.PullMessage, "consumerGroup=G topic=T queueId=0 maxMsgNums=32 sysFlag=0 commitOffset=0 suspendTimeoutMillis=0 subVersion=1 queueOffset=0 expressionType=SQL92", "")
		require.Equal(t, protocol.SubscriptionNotExist, sql.Code, "only the Broker can evaluate SQL92")
		fromGo := remotingtest.Request(protocol.PullMessage, "consumerGroup=G topic=T queueId=0 maxMsgNums=32 sysFlag=0 commitOffset=0 suspendTimeoutMillis=0 subVersion=1 queueOffset=0", "")
		fromGo.Language = protocol.LangGo
		_, err := rpc.Check(c.conn.Call(t.Context(), fromGo))
		require.True(t, rpc.Rejected(err, protocol.SubscriptionNotExist), "its subscription may be SQL92")
		time.Sleep(35 * time.Second)
		require.Equal(t, protocol.SubscriptionNotExist, c.pull(0).Code)
	})
}

func TestASlaveWithholdsTheMastersSendBackErrorFromTheGoClient(t *testing.T) {
	inElectedModes(t, func(*Config) {}, func(t *testing.T, g *memberGroup, elect func(int64)) {
		g.master("<one>")
		elect(2)
		for _, m := range g.members {
			c := g.staleClient(m, nil)
			req := remotingtest.Request(protocol.ConsumerSendMsgBack, "group=G delayLevel=0 offset=99999", "")
			req.Language = protocol.LangGo
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			_, err := c.conn.Call(ctx, req)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded, m.host)
			require.Equal(t, protocol.SystemError, c.call(protocol.ConsumerSendMsgBack, "group=G delayLevel=0 offset=99999", "").Code, "the connection stays open")
		}
	})
}

// The next master would not know who holds the message whose invisible time ends during the handover.
func TestAWaitingPopGetsNoMessageDuringAHandover(t *testing.T) {
	inElectedModes(t, enableLite, func(t *testing.T, g *memberGroup, _ func(int64)) {
		m := g.master("<one>")
		c := g.staleClient(m, nil)
		api := liteAPI{t, func(req *protocol.Command) *protocol.Command {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			resp, err := c.conn.Call(ctx, req)
			require.NoError(t, err)
			return resp
		}}
		api.setUp()
		lite := api.consumer("S", "c")
		lite.change(protocol.LiteCompleteAdd, "a")
		api.send("a", "<two>")
		for name, req := range map[string]*protocol.Command{
			"ordered": remotingtest.Request(protocol.PopMessage, "consumerGroup=G topic=T queueId=0 maxMsgNums=32 invisibleTime=5000 pollTime=20000 initMode=0 bornTime=0 order=true", ""),
			"lite":    lite.popRequest("invisibleTime=5000 pollTime=20000"),
		} {
			require.Equal(t, protocol.Success, api.call(req).Code, name)
			paused := make(chan func(), 1)
			time.AfterFunc(4*time.Second, func() { paused <- m.current.Load().pauseClients(t.Context()) })
			require.Equal(t, protocol.PollingTimeout, api.call(req).Code, name)
			(<-paused)()
			require.Equal(t, protocol.Success, api.call(req).Code, "%s, after a handover that has failed", name)
		}
	})
}

func TestHeldCommitsAndLocksKeepTheirOrder(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		g := newMemberGroup(t)
		c, master := g.staleClient(g.members[0], nil), g.members[0].current.Load()
		c.join("consumer", "G")
		resume := master.pauseClients(t.Context())
		time.AfterFunc(time.Second, resume)
		const commits = 100
		for i := 1; i <= commits; i++ {
			require.NoError(t, c.conn.Oneway(remotingtest.Request(protocol.UpdateConsumerOffset, fmt.Sprint("consumerGroup=G topic=T queueId=0 commitOffset=", commits-i), "")))
		}
		began := time.Now()
		require.Zero(t, number(t, c.call(protocol.QueryConsumerOffset, "consumerGroup=G topic=T queueId=0 setZeroIfNotFound=false", ""), "offset"))
		require.Equal(t, time.Second, time.Since(began))
	})
}
