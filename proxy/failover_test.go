// SPDX-License-Identifier: Apache-2.0

// Tests of failovers and NameServer restarts, with a real NameServer and scripted Brokers in virtual time.

package proxy_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/auth"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/model/rpc"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/proxy/internal/backend"
	relaying "rocketd/proxy/internal/relay"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

const scriptedNameServer = "127.0.0.1:9876"

// scriptedCluster has a NameServer without a disk, which trusts its partial routes as a Java NameServer does.
type scriptedCluster struct {
	t *testing.T
	remotingtest.Network
	*backend.Cluster
	relay          *relaying.Server
	limiter        *remoting.ConnLimiter
	rejections     *diagnostics.Recorder
	stopNameServer func()
	lastEpoch      int
}

func withScriptedCluster(t *testing.T, test func(*testing.T, *scriptedCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &scriptedCluster{t: t, rejections: diagnostics.NewRecorder(clockwork.NewRealClock(), zerolog.Nop())}
		c.startNameServer()
		noGuard := func() *auth.Guard { return nil }
		c.Cluster = backend.NewCluster(backend.Config{
			NameServers: func() []string { return []string{scriptedNameServer} }, Guard: noGuard, Dial: c.Dial,
			IsClientCall: func(context.Context) bool { return true },
		})
		t.Cleanup(func() { _ = c.Close(); time.Sleep(time.Minute) })
		limits := remoting.DefaultServerConfig()
		limits.ApplyConnLimits()
		c.limiter = limits.ConnLimiter
		c.relay = relaying.New(relaying.Config{
			Cluster: c.Cluster, Guard: noGuard, Clock: clockwork.NewRealClock(), CheckSend: func(context.Context, string, string) error { return nil },
			Limiter: c.limiter, Rejections: c.rejections,
		})
		c.run(c.relay.Run)
		test(t, c)
	})
}

func (c *scriptedCluster) run(serve func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- serve(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); require.NoError(c.t, <-done) })
	c.t.Cleanup(stop)
	return stop
}

func (c *scriptedCluster) startNameServer() {
	cfg := namesrv.DefaultConfig()
	cfg.BindAddress = "127.0.0.1"
	s, err := namesrv.New(cfg, namesrv.Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: c.Listen, Dial: c.Dial})
	require.NoError(c.t, err)
	c.stopNameServer = c.run(s.Run)
	<-s.Ready()
}

// client connects a remoting client to the relay.
func (c *scriptedCluster) client() *remotingClient {
	client := remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), func(context.Context, string, string) (net.Conn, error) {
		near, far := remotingtest.Pipe()
		slot, err := c.limiter.Acquire(far)
		if err == nil {
			c.relay.Accept(far, slot)
		}
		return near, err
	})
	c.t.Cleanup(func() { _ = client.Close() })
	return &remotingClient{Client: client, t: c.t, addr: "proxy:8080"}
}

// brokerNames returns the Brokers over which the Proxy spreads the message groups of the topic.
func (c *scriptedCluster) brokerNames() (names []string) {
	parts, err := c.Parts(c.t.Context(), "orders")
	require.NoError(c.t, err)
	for _, p := range parts {
		names = append(names, p.Broker)
	}
	return names
}

// scriptedBroker accepts every request, and records those that it has served.
type scriptedBroker struct {
	c          *scriptedCluster
	name, addr string
	registrar  *remoting.Client
	stopServer func()
	slave      atomic.Bool // it rejects sends and pulls
	stalled    atomic.Bool // it responds to nothing, like a host that drops all packets
	popDelay   atomic.Int64
	latency    atomic.Int64 // of every response
	resumesAt  atomic.Int64 // it responds to nothing until this Unix time in ms, as during a change of its role

	mu     sync.Mutex
	served []*protocol.Command
}

func (c *scriptedCluster) startBroker(name, addr string, id int) *scriptedBroker {
	b := &scriptedBroker{c: c, name: name, addr: addr, registrar: remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), c.Dial)}
	mux, lane := remoting.NewMux(zerolog.Nop()), remoting.NewLane("all", 0, false)
	for _, code := range []int32{
		protocol.HeartBeat, protocol.UnregisterClient, protocol.GetConsumerListByGroup, protocol.GetTopicConfig, protocol.GetBrokerConfig,
		protocol.SendMessageV2, protocol.PullMessage, protocol.PopMessage, protocol.Notification,
		protocol.UpdateConsumerOffset, protocol.QueryConsumerOffset,
	} {
		remoting.Handle(mux, code, lane, b.serve)
	}
	l, err := c.Listen("tcp", addr)
	require.NoError(c.t, err)
	server := remoting.NewServer(remoting.DefaultServerConfig(), mux, zerolog.Nop(), remoting.Hooks{})
	b.stopServer = c.run(func(ctx context.Context) error { return server.Serve(ctx, l) })
	c.t.Cleanup(b.stop)
	b.register(id)
	return b
}

func (b *scriptedBroker) serve(ctx context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
	req := *c.Request()
	if b.slave.Load() && (req.Code == protocol.SendMessageV2 || req.Code == protocol.PullMessage) {
		return nil, protocol.Errorf(protocol.SystemBusy, "[REJECTREQUEST]system busy")
	}
	req.Fields, req.Body = slices.Clone(req.Fields), slices.Clone(req.Body)
	b.mu.Lock()
	b.served = append(b.served, &req)
	b.mu.Unlock()
	if b.stalled.Load() {
		<-ctx.Done()
	}
	time.Sleep(time.Duration(b.latency.Load()))
	time.Sleep(time.Until(time.UnixMilli(b.resumesAt.Load())))
	if req.Code == protocol.PopMessage {
		time.Sleep(time.Duration(b.popDelay.Load()))
	}
	c.SetBody([]byte("{}"))
	return nil, nil
}

func (b *scriptedBroker) register(id int) {
	b.slave.Store(id != 0)
	b.c.lastEpoch++
	_, err := rpc.Check(b.registrar.Call(b.c.t.Context(), scriptedNameServer, remotingtest.Request(protocol.RegisterBroker,
		fmt.Sprintf("clusterName=C brokerName=%s brokerId=%d compressed=false bodyCrc32=0 haServerAddr=ha:1 brokerAddr=%s", b.name, id, b.addr),
		fmt.Sprintf(`{"topicConfigSerializeWrapper":{"dataVersion":{"stateVersion":%d},"topicConfigTable":{"other":{"topicName":"other"},
			"orders":{"topicName":"orders","perm":6,"readQueueNums":1,"writeQueueNums":1}}}}`, b.c.lastEpoch))))
	require.NoError(b.c.t, err)
}

func (b *scriptedBroker) stop() {
	_ = b.registrar.Close()
	b.stopServer()
}

func (b *scriptedBroker) requests(codes ...int32) []*protocol.Command {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.served), func(req *protocol.Command) bool { return !slices.Contains(codes, req.Code) })
}

// start sends a request, and returns a function that waits for its response code and the time that it took.
func (c *remotingClient) start(code int32, fields string) (wait func() (int32, time.Duration)) {
	began, done := time.Now(), make(chan struct{})
	var took time.Duration
	var resp *protocol.Command
	var err error
	go func() {
		defer close(done)
		resp, err = c.try(code, fields, "m")
		took = time.Since(began)
	}()
	return func() (int32, time.Duration) {
		<-done
		require.NoError(c.t, err)
		return resp.Code, took
	}
}

func TestProxyKeepsBrokersThatARestartedNameServerLacks(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		a, b := c.startBroker("a", "a:1", 0), c.startBroker("b", "b:1", 0)
		c.startBroker("c", "c:1", 0) // never registers again
		client := c.client()
		require.Equal(t, []string{"a", "b", "c"}, c.brokerNames())
		c.stopNameServer()
		c.startNameServer()
		for _, next := range []*scriptedBroker{a, b, b} {
			time.Sleep(10 * time.Second)
			require.Equal(t, []string{"a", "b", "c"}, c.brokerNames())
			require.Contains(t, string(client.expect(protocol.Success, protocol.GetRouteInfoByTopic, "topic=orders", "").Body), `"brokerName":"b"`)
			client.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders n=b", "m")
			next.register(0)
		}
		b.stop()
		time.Sleep(6 * time.Second)
		require.Equal(t, []string{"a", "c"}, c.brokerNames(), "the NameServer has seen b stop")
		time.Sleep(10 * time.Second)
		require.Equal(t, []string{"a"}, c.brokerNames())
	})
}

func TestSendWaitsForAnElectionAndKeepsItsBroker(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		master, slave := c.startBroker("a", "a:1", 0), c.startBroker("a", "a:2", 2)
		other := c.startBroker("b", "b:1", 0)
		client := c.client()
		require.Equal(t, []string{"a", "b"}, c.brokerNames())
		time.Sleep(4 * time.Second)
		master.stop()
		slave.stop() // a role change unregisters every replica
		ordered := client.start(protocol.SendMessageV2, sendFields+"orders n=a i=__SHARDINGKEY\x01key")
		unordered := client.start(protocol.SendMessageV2, sendFields+"orders n=a")
		time.Sleep(2 * time.Second)
		require.Equal(t, []string{"a", "b"}, c.brokerNames())
		elected := c.startBroker("a", "a:2", 0)

		code, took := ordered()
		require.Equal(t, protocol.Success, code)
		require.Less(t, took, 2100*time.Millisecond)
		require.Len(t, elected.requests(protocol.SendMessageV2), 1)
		code, took = unordered()
		require.NotEqual(t, protocol.Success, code, "the client retries on the other Broker")
		require.LessOrEqual(t, took, time.Second)
		require.Empty(t, other.requests(protocol.SendMessageV2))
	})
}

func TestSendsAreHeldOnlyBriefly(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		master := c.startBroker("a", "a:1", 0)
		c.startBroker("a", "a:2", 2)
		client := c.client()
		client.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders n=a", "m")
		master.stop()
		time.Sleep(time.Second)
		for _, held := range []time.Duration{2500, 2500, 2500, 2500, 0, 0} {
			code, took := client.start(protocol.SendMessageV2, sendFields+"orders n=a")()
			require.Equal(t, protocol.ServiceNotAvailable, code)
			require.Equal(t, held*time.Millisecond, took)
		}
	})
}

type scriptedPeer struct{ remoting.Peer }

func (scriptedPeer) ID() uint64         { return 1 }
func (scriptedPeer) RemoteAddr() string { return "127.0.0.1:1" }

func TestLongPollsButNotSendsMoveFromAnUnresponsiveMaster(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		master, slave := c.startBroker("a", "a:1", 0), c.startBroker("a", "a:2", 2)
		client := c.client()
		client.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("c"))
		master.stalled.Store(true)
		pull, send := client.start(protocol.PullMessage, pullFields+"0 bname=a"), client.start(protocol.SendMessageV2, sendFields+"orders n=a")
		popped := make(chan error, 1)
		go func() { // as for a gRPC client
			_, err := rpc.Check(c.Handle(t.Context(), "a", scriptedPeer{}, protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{PollMs: 20_000})))
			popped <- err
		}()
		time.Sleep(5100 * time.Millisecond)
		slave.register(0)
		time.Sleep(time.Second / 2)

		moved := slave.requests(protocol.HeartBeat, protocol.PullMessage)
		require.Len(t, moved, 2)
		require.Equal(t, protocol.HeartBeat, moved[0].Code)
		require.EqualValues(t, 24_500, rpc.IntField(moved[1], "suspendTimeoutMillis"))
		require.Zero(t, rpc.IntField(moved[1], "sysFlag")&int64(protocol.PullFlagCommitOffset))
		require.NoError(t, <-popped)
		require.Len(t, slave.requests(protocol.PopMessage), 1)
		code, _ := pull()
		require.Equal(t, protocol.Success, code)

		code, took := send()
		require.Equal(t, protocol.SystemError, code)
		require.LessOrEqual(t, took, 6*time.Second)
		require.Empty(t, slave.requests(protocol.SendMessageV2), "the former master may have stored it")
	})
}

func TestSendStaysOnAFormerMasterThatIsChangingItsRole(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		master, slave := c.startBroker("a", "a:1", 0), c.startBroker("a", "a:2", 2)
		client := c.client()
		client.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders n=a", "m")
		master.resumesAt.Store(time.Now().Add(2 * time.Second).UnixMilli())
		send := client.start(protocol.SendMessageV2, sendFields+"orders n=a")
		time.Sleep(100 * time.Millisecond)
		slave.register(0)
		code, _ := send()
		require.Equal(t, protocol.Success, code)
		require.Empty(t, slave.requests(protocol.SendMessageV2))
	})
}

// A former master relays the pop to its successor, where it would take messages even if the Proxy had abandoned it.
func TestPopStaysOnAFormerMasterThatResponds(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		master, slave := c.startBroker("a", "a:1", 0), c.startBroker("a", "a:2", 2)
		master.popDelay.Store(int64(5 * time.Second))
		pop := c.client().start(protocol.PopMessage, "bname=a consumerGroup=billing topic=orders queueId=0 maxMsgNums=1 invisibleTime=9000 pollTime=9000 bornTime=1 initMode=0")
		time.Sleep(time.Second)
		slave.register(0)
		code, _ := pop()
		require.Equal(t, protocol.Success, code)
		require.Empty(t, slave.requests(protocol.PopMessage))
	})
}

func TestConsumersRejoinARestartedBrokerWithoutARequest(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		b := c.startBroker("a", "a:1", 0)
		active, idle, left, large := c.client(), c.client(), c.client(), c.client()
		active.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("active"))
		idle.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("idle"))
		left.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("left"))
		left.expect(protocol.Success, protocol.UnregisterClient, "clientID=left consumerGroup=billing", "")
		large.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf(strings.Repeat("x", 4<<20)))
		require.Len(t, b.requests(protocol.HeartBeat), 4)
		restart := func() {
			b.stop()
			time.Sleep(3 * time.Second)
			b = c.startBroker("a", "a:1", 0)
		}
		restart()
		time.Sleep(100 * time.Millisecond)
		active.expect(protocol.Success, protocol.GetConsumerListByGroup, "consumerGroup=billing", "")
		served := b.requests(protocol.HeartBeat, protocol.GetConsumerListByGroup)
		require.Len(t, served, 3)
		for _, id := range []string{`"active"`, `"idle"`} {
			require.Contains(t, string(served[0].Body)+string(served[1].Body), id)
		}

		time.Sleep(time.Minute)
		restart()
		time.Sleep(time.Second)
		require.Empty(t, b.requests(protocol.HeartBeat), "a client that has stopped sending heartbeats is not kept alive")
	})
}

func TestAnIdleProducerRejoinsARestartedBroker(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		b := c.startBroker("a", "a:1", 0)
		c.client().expect(protocol.Success, protocol.HeartBeat, "", `{"clientID":"idle","producerDataSet":[{"groupName":"shop"}]}`)
		b.stop()
		b = c.startBroker("a", "a:1", 0)
		time.Sleep(time.Second)
		require.Len(t, b.requests(protocol.HeartBeat), 1)
	})
}

// The Broker records its own rejections.
func TestTheProxyDoesNotRecordAPullThatTheBrokerRejects(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		c.startBroker("a", "a:1", 0).slave.Store(true)
		const pull = "bname=a consumerGroup=billing topic=orders queueId=0 queueOffset=0 maxMsgNums=1 sysFlag=0 commitOffset=0 suspendTimeoutMillis=0 subVersion=0"
		c.client().expect(protocol.SystemBusy, protocol.PullMessage, pull, "")
		synctest.Wait()
		require.Empty(t, c.rejections.Report())
	})
}

func TestTheProxyKeepsCommitsInOrderOverASlowLink(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		b, client := c.startBroker("a", "a:1", 0), c.client()
		b.latency.Store(int64(20 * time.Millisecond))
		const commits, queue = 200, "bname=a consumerGroup=billing topic=orders queueId=0"
		for i := range commits {
			commit := remotingtest.Request(protocol.UpdateConsumerOffset, fmt.Sprint(queue, " commitOffset=", i+1), "")
			require.NoError(t, client.Oneway(t.Context(), client.addr, commit))
		}
		client.expect(protocol.Success, protocol.QueryConsumerOffset, queue, "")
		time.Sleep(10 * time.Second)
		served := b.requests(protocol.UpdateConsumerOffset, protocol.QueryConsumerOffset)
		var offsets []int64
		for _, req := range served[:len(served)-1] {
			offsets = append(offsets, rpc.IntField(req, "commitOffset"))
		}
		require.IsIncreasing(t, offsets)
		require.EqualValues(t, commits, offsets[len(offsets)-1])
		require.Equal(t, protocol.QueryConsumerOffset, served[len(served)-1].Code)
	})
}

// The messages of an abandoned pop would stay invisible for a minute.
func TestStoppingProxyWaitsBrieflyForPops(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		b := c.startBroker("a", "a:1", 0)
		peer, err := c.client().Peer(t.Context(), "proxy:8080")
		require.NoError(t, err)
		for delay, completes := range map[time.Duration]bool{500 * time.Millisecond: true, 3 * time.Second: false} {
			b.popDelay.Store(int64(delay))
			shutdown, cancel := context.WithCancel(t.Context())
			time.AfterFunc(100*time.Millisecond, cancel)
			ctx := backend.WithShutdown(shutdown, shutdown)
			began := time.Now()
			_, err := c.Handle(ctx, "a", peer, protocol.NewRequest(protocol.PopMessage, &protocol.PopHeader{ConsumerGroup: "g", Topic: "orders", PollMs: 20_000}))
			require.Equal(t, completes, err == nil, err)
			require.Less(t, time.Since(began), 2*time.Second)
		}
	})
}

func TestNotificationLeavesAReplacedMaster(t *testing.T) {
	withScriptedCluster(t, func(t *testing.T, c *scriptedCluster) {
		master, slave := c.startBroker("a", "a:1", 0), c.startBroker("a", "a:2", 2)
		master.stalled.Store(true)
		notify := func(pollMs int64) <-chan error {
			ended := make(chan error, 1)
			go func() {
				_, err := c.Handle(t.Context(), "a", scriptedPeer{}, protocol.NewRequest(protocol.Notification, &protocol.NotificationHeader{PollMs: pollMs}))
				ended <- err
			}()
			return ended
		}
		parked := notify(5000)
		time.Sleep(4 * time.Second)
		probe := notify(0)
		time.Sleep(100 * time.Millisecond)
		require.Empty(t, parked, "the timeout includes the polling time")
		slave.register(0)
		began := time.Now()
		require.Error(t, <-parked)
		require.NoError(t, <-probe)
		require.LessOrEqual(t, time.Since(began), time.Second/2)
		require.Len(t, slave.requests(protocol.Notification), 1)
	})
}
