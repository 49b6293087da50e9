// SPDX-License-Identifier: Apache-2.0

package proxy_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/certs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/testing/testkit/bubble"
	"rocketd/internal/testing/testparts"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/rmqtest"
)

// serveRemoting starts a Proxy and returns the address of its remotingListenPort.
func serveRemoting(t *testing.T, srv *rmqtest.Server, deps proxy.Deps, cfg proxy.Config, metrics ...prometheus.Registerer) (addr string, stop func()) {
	addr, _, stop = serveBothPorts(t, srv, deps, cfg, metrics...)
	return addr, stop
}

func serveBothPorts(t *testing.T, srv *rmqtest.Server, deps proxy.Deps, cfg proxy.Config, metrics ...prometheus.Registerer) (remotingAddr, grpcAddr string, stop func()) {
	first, err := bubble.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	second, err := bubble.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	cfg.GrpcServerPort, cfg.RemotingListenPort = int32(first.Addr().(*net.TCPAddr).Port), int32(second.Addr().(*net.TCPAddr).Port)
	deps.Clock, deps.Log = testparts.Of(srv).Clock, testparts.Of(srv).Log
	server, err := proxy.New(cfg, deps)
	require.NoError(t, err)
	for _, registry := range metrics {
		require.NoError(t, server.RegisterMetrics(registry))
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 2)
	go func() { ended <- server.Run(ctx, first) }()
	go func() { ended <- server.RunSecondPort(ctx, second) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	return second.Addr().String(), first.Addr().String(), stop
}

// remotingClient sends individual requests to one address.
type remotingClient struct {
	*remoting.Client
	t        *testing.T
	addr     string
	notified chan struct{} // receives NOTIFY_CONSUMER_IDS_CHANGED
}

func dialRemoting(t *testing.T, addr, user, password string) *remotingClient {
	cfg, mux, notified := remoting.DefaultClientConfig(), remoting.NewMux(zerolog.Nop()), make(chan struct{}, 100)
	cfg.Signer = remoting.Credentials{AccessKey: user, SecretKey: password}.Signer()
	remoting.Handle(mux, protocol.NotifyConsumerIDsChanged, remoting.NewLane("test", 0, true), func(context.Context, *remoting.Call, *protocol.Empty) (*protocol.Empty, error) {
		notified <- struct{}{}
		return nil, nil
	})
	c := &remotingClient{remoting.NewClient(cfg, mux, zerolog.Nop(), bubble.Dial), t, addr, notified}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (c *remotingClient) try(code int32, fields, body string) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return c.Call(ctx, c.addr, remotingtest.Request(code, fields, body))
}

func (c *remotingClient) expect(want, code int32, fields, body string) *protocol.Command {
	c.t.Helper()
	resp, err := c.try(code, fields, body)
	require.NoError(c.t, err)
	require.Equal(c.t, want, resp.Code, "%s %s: %s", protocol.RequestName(code), fields, resp.Remark)
	return resp
}

const (
	sendFields = "a=shop e=0 f=0 g=0 h=0 b="
	pullFields = "consumerGroup=billing topic=orders queueId=0 maxMsgNums=32 sysFlag=7 commitOffset=0 subscription=* suspendTimeoutMillis=30000 queueOffset="
)

func heartbeatOf(id string) string {
	return `{"clientID":"` + id + `","consumerDataSet":[{"groupName":"billing","consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING",
		"subscriptionDataSet":[{"topic":"orders","subString":"*"}]}]}`
}

// hasPulled reports whether the Broker has received a group's pull, which commits an offset.
func hasPulled(srv *rmqtest.Server, group string) bool {
	req := remotingtest.Request(protocol.QueryConsumerOffset, "topic=orders queueId=0 setZeroIfNotFound=false consumerGroup="+group, "")
	resp, err := testparts.Of(srv).Broker.Handle(context.Background(), nil, req)
	return err == nil && resp.Code == protocol.Success
}

// inBothModes runs test against a Proxy in local mode and one in cluster mode.
func inBothModes(t *testing.T, test func(t *testing.T, srv *rmqtest.Server, addr string, stop func()), options ...rmqtest.Option) {
	t.Parallel()
	for mode, brokers := range map[string]func(*rmqtest.Server) proxy.Brokers{
		"local": localBroker, "cluster": func(srv *rmqtest.Server) proxy.Brokers { return clusterOf(srv) },
	} {
		t.Run(mode, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				srv := startServers(t, options...)
				srv.CreateTopic("orders", 1)
				addr, stop := serveRemoting(t, srv, proxy.Deps{Brokers: brokers(srv)}, proxy.DefaultConfig())
				test(t, srv, addr, stop)
			})
		})
	}
}

func TestRemotingLongPollAndShutdown(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, stop func()) {
		c := dialRemoting(t, addr, "", "")
		route := c.expect(protocol.Success, protocol.GetRouteInfoByTopic, "topic=orders", "")
		require.Contains(t, string(route.Body), `"brokerAddrs":{"0":"`+addr+`"}`)
		pulled := make(chan *protocol.Command, 1)
		pull := func(group, offset string) {
			go func() {
				resp, _ := c.try(protocol.PullMessage, pullFields+offset+" consumerGroup="+group, "")
				pulled <- resp
			}()
			srv.WaitFor("the long poll", func() bool { return hasPulled(srv, group) })
		}
		pull("first", "0")
		c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", "hello")
		require.Contains(t, string((<-pulled).Body), "hello")
		pull("second", "1")
		stop()
		require.Equal(t, protocol.ServiceNotAvailable, (<-pulled).Code)
	})
}

func TestRemotingGroupMembership(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		direct, relayed := dialRemoting(t, srv.BrokerAddr(), "", ""), dialRemoting(t, addr, "", "")
		relayed.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("relayed"))
		<-relayed.notified
		direct.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("direct"))
		<-relayed.notified
		members := relayed.expect(protocol.Success, protocol.GetConsumerListByGroup, "consumerGroup=billing", "")
		require.JSONEq(t, `{"consumerIdList":["direct","relayed"]}`, string(members.Body))

		relayed.expect(protocol.Success, protocol.UnregisterClient, "clientID=relayed consumerGroup=billing", "")
		require.Equal(t, 1, srv.Clients("billing"))
		relayed.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("relayed"))
		require.Equal(t, 2, srv.Clients("billing"), "the heartbeat is no duplicate after an unregistration")
		require.NoError(t, relayed.Close())
		srv.WaitFor("the disconnect", func() bool { return srv.Clients("billing") == 1 })
	})
}

func TestRemotingOnewayCommitsKeepTheirOrder(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *rmqtest.Server, addr string, _ func()) {
		const commits, rounds = 200, 4
		c := dialRemoting(t, addr, "", "")
		for i := range commits {
			c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", fmt.Sprint(i))
		}
		for round := range rounds {
			group := fmt.Sprint("billing", round)
			queue := "topic=orders queueId=0 setZeroIfNotFound=false consumerGroup=" + group
			c.expect(protocol.Success, protocol.HeartBeat, "", strings.Replace(heartbeatOf("c"), "billing", group, 1))
			for i := range commits {
				require.NoError(t, c.Oneway(t.Context(), addr, remotingtest.Request(protocol.UpdateConsumerOffset, fmt.Sprint(queue, " commitOffset=", i+1), "")))
			}
			resp, err := c.try(protocol.QueryConsumerOffset, queue, "")
			require.NoError(t, err)
			offset, _ := resp.Field("offset")
			require.Equal(t, fmt.Sprint(commits), offset, resp.Remark)
		}
	})
}

func TestRemotingClientsUseLogicalQueues(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		broker, c := makeStatic(t, srv), dialRemoting(t, addr, "", "")
		const queue = " topic=orders queueId=5 bname=__syslo__global__"
		srv.WaitFor("the mapping in the route", func() bool {
			return strings.Contains(string(c.expect(protocol.Success, protocol.GetRouteInfoByTopic, "topic=orders", "").Body), "currIdMap")
		})
		c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders e=5 n="+broker, "hello")
		require.Contains(t, string(c.expect(protocol.Success, protocol.PullMessage, pullFields+"0"+queue, "").Body), "hello")
		c.expect(protocol.Success, protocol.UpdateConsumerOffset, "consumerGroup=billing commitOffset=1"+queue, "")
		locked := c.expect(protocol.Success, protocol.LockBatchMQ, "",
			`{"consumerGroup":"billing","clientId":"c","mqSet":[{"topic":"orders","brokerName":"__syslo__global__","queueId":5}]}`)
		require.Contains(t, string(locked.Body), "__syslo__global__")
		c.expect(protocol.NotLeaderForQueue, protocol.GetMaxOffset, "topic=orders queueId=4 bname=__syslo__global__", "")
		c.expect(protocol.NotLeaderForQueue, protocol.GetMaxOffset, "topic=orders queueId=5 bname=__syslo__other", "")
	})
}

// rocketmq-client-go would take a rejection for a success, and skip the message.
func TestRemotingGoClientGetsNoResponseToAFailedSendBack(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		c := dialRemoting(t, addr, "", "")
		c.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("c"))
		c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", "m")
		const fields = "group=billing delayLevel=0 originTopic=orders offset="
		sendBack := func(offset string, timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			req := remotingtest.Request(protocol.ConsumerSendMsgBack, fields+offset, "")
			req.Language = protocol.LangGo
			_, err := c.Call(ctx, addr, req)
			return err
		}
		c.expect(protocol.SystemError, protocol.ConsumerSendMsgBack, fields+"99999", "")
		require.ErrorIs(t, sendBack("99999", 200*time.Millisecond), context.DeadlineExceeded, "rejected by the Broker")
		require.ErrorIs(t, sendBack("0 bname=unknown", 200*time.Millisecond), context.DeadlineExceeded, "rejected by the Proxy")
		require.NoError(t, sendBack("0", time.Minute))
		require.Equal(t, 1, srv.Clients("billing"))
	})
}

// No repetition can succeed, so without a response the message would block its queue.
func TestRemotingGoClientGetsAResponseToTheSendBackOfADeletedMessage(t *testing.T) {
	inBothModes(t, func(t *testing.T, srv *rmqtest.Server, addr string, _ func()) {
		c, admin := dialRemoting(t, addr, "", ""), dialRemoting(t, srv.BrokerAddr(), "", "")
		c.expect(protocol.Success, protocol.HeartBeat, "", heartbeatOf("c"))
		log := testparts.Of(srv).Broker.Store()
		for log.Marks().Appended < 2<<20 {
			c.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", strings.Repeat("m", 100_000))
		}
		srv.WaitFor("retention", func() bool {
			admin.expect(protocol.Success, protocol.DeleteExpiredCommitLog, "", "")
			advance(srv, 10*time.Second)
			return log.Marks().Min > 0
		})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		req := remotingtest.Request(protocol.ConsumerSendMsgBack, "group=billing delayLevel=0 originTopic=orders offset=0", "")
		req.Language = protocol.LangGo
		resp, err := c.Call(ctx, addr, req)
		require.NoError(t, err)
		require.Equal(t, "look message by offset failed, 0", resp.Remark)
	}, rmqtest.Config("fileReservedTime", "0"), rmqtest.Config("maxMessageSize", "131072"), rmqtest.Config("mappedFileSizeCommitLog", "1048576"))
}

func TestRemotingBadRequests(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *rmqtest.Server, addr string, _ func()) {
		c, long := dialRemoting(t, addr, "", ""), strings.Repeat("x", 10_000)
		c.expect(protocol.RequestCodeNotSupported, protocol.UpdateBrokerConfig, "", "brokerPermission=0")
		c.expect(protocol.TopicNotExist, protocol.GetRouteInfoByTopic, "topic="+long, "")
		c.expect(protocol.SystemError, protocol.SendMessageV2, sendFields+"orders n="+long, "m")
		c.expect(protocol.MessageIllegal, protocol.SendMessageV2, sendFields+"orders i=TRAN_MSG\x01true\x02", "m")
		c.expect(protocol.SystemError, protocol.HeartBeat, "", "{")
		c.expect(protocol.InvalidParameter, protocol.HeartBeat, "", strings.Replace(heartbeatOf("c"), "billing", long, 1))
		c.expect(protocol.SystemError, protocol.LockBatchMQ, "", `{"mqSet":[]}`)
	})
}

// startSecured starts a Broker with ACL, whose user shop may only send to orders. cluster returns the dependencies of a
// Proxy in cluster mode.
func startSecured(t *testing.T) (srv *rmqtest.Server, cluster func(proxy.AccessConfig) proxy.Deps) {
	const root = `{"accessKey":"root","secretKey":"pw"}`
	srv = startServers(t, rmqtest.Config("authenticationEnabled", "true"), rmqtest.Config("authorizationEnabled", "true"),
		rmqtest.Config("initAuthenticationUser", `{"username":"root","password":"pw"}`))
	srv.CreateTopic("orders", 1)
	srv.CreateTopic("salaries", 1)
	srv.CreateUser("shop", "pw", "Pub Topic:orders")
	return srv, func(access proxy.AccessConfig) proxy.Deps {
		brokers := newCluster(func() []string { return []string{srv.NamesrvAddr()} }, zerolog.Nop())
		access.InnerClientCredentials = root
		accounts, err := brokers.Secure(&access, nil)
		require.NoError(t, err)
		if accounts == nil {
			return proxy.Deps{Brokers: brokers}
		}
		go func() { _ = accounts.Run(t.Context()) }()
		<-accounts.Asked()
		return proxy.Deps{Brokers: brokers, Guard: accounts.Guard}
	}
}

func TestRemotingRejectionsByACLHaveTheirReason(t *testing.T) {
	t.Parallel()
	for mode, access := range map[string]*proxy.AccessConfig{
		"local": nil, "cluster": {AuthenticationEnabled: true, AuthorizationEnabled: true}, "authentication only": {AuthenticationEnabled: true},
	} {
		t.Run(mode, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				srv, cluster := startSecured(t)
				broker := testparts.Of(srv).Broker
				deps := proxy.Deps{Brokers: localBroker(srv), Guard: broker.Guard}
				if access != nil {
					deps = cluster(*access)
				}
				addr, _ := serveRemoting(t, srv, deps, proxy.DefaultConfig())
				shop := dialRemoting(t, addr, "shop", "pw")
				shop.expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"salaries", "m")
				shop.expect(protocol.NoPermission, protocol.HeartBeat, "", heartbeatOf("c"))
				dialRemoting(t, addr, "root", "guessed").expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"orders", "m")
				dialRemoting(t, addr, "", "").expect(protocol.NoPermission, protocol.GetRouteInfoByTopic, "topic=orders", "")
				for _, want := range []diagnostics.Denial{
					{Reason: diagnostics.DeniedNoPolicy, User: "shop", Resource: "Topic:salaries", Actions: "Pub"},
					{Reason: diagnostics.DeniedNoPolicy, User: "shop", Resource: "Topic:orders", Actions: "Sub"},
					{Reason: diagnostics.DeniedSignature, User: "root"},
					{Reason: diagnostics.DeniedAnonymous},
				} {
					srv.WaitFor(fmt.Sprint(want), func() bool {
						return slices.ContainsFunc(broker.Rejections().Report(), func(e diagnostics.Rejection) bool { return e.Denial == want })
					})
				}
			})
		})
	}
}

func TestRemotingClientsHaveOnlyTheirOwnPermissions(t *testing.T) {
	t.Parallel()
	srv, cluster := startSecured(t)
	for mode, deps := range map[string]proxy.Deps{
		"local":               {Brokers: localBroker(srv), Guard: testparts.Of(srv).Broker.Guard},
		"cluster":             cluster(proxy.AccessConfig{AuthenticationEnabled: true, AuthorizationEnabled: true}),
		"authentication only": cluster(proxy.AccessConfig{AuthenticationEnabled: true}),
		"dry run":             cluster(proxy.AccessConfig{AuthenticationEnabled: true, AuthenticationDryRun: true, SignsForAnybody: true}),
	} {
		t.Log(mode)
		addr, _ := serveRemoting(t, srv, deps, proxy.DefaultConfig())
		shop := dialRemoting(t, addr, "shop", "pw")
		shop.expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", "m")
		shop.expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"salaries", "m")
		shop.expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"salaries onBehalfOf=127.0.0.1:1␣root", "m")
		shop.expect(protocol.NoPermission, protocol.PullMessage, pullFields+"0", "")
		shop.expect(protocol.NoPermission, protocol.HeartBeat, "", heartbeatOf("c"))
		dialRemoting(t, addr, "", "").expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"orders", "m")
		dialRemoting(t, addr, "root", "guessed").expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"orders", "m")
	}
	addr, _ := serveRemoting(t, srv, cluster(proxy.AccessConfig{}), proxy.DefaultConfig())
	dialRemoting(t, addr, "", "").expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"salaries", "m")
	require.Len(t, srv.Messages("orders"), 4)
	require.Empty(t, srv.Messages("salaries"))
}

func TestRemotingClientsAreNotOnTheIPWhitelist(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(home, "conf"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(home, "conf", "plain_acl.yml"), []byte("globalWhiteRemoteAddresses: [127.0.0.1]\n"), 0o600))
	srv := startServers(t, rmqtest.Config("aclEnable", "true"), rmqtest.Config("rocketmqHome", home), rmqtest.Folder(t.TempDir()))
	srv.CreateTopic("orders", 1)
	dialRemoting(t, srv.BrokerAddr(), "", "").expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", "direct")
	for _, deps := range []proxy.Deps{{Brokers: localBroker(srv), Guard: testparts.Of(srv).Broker.Guard}, {Brokers: clusterOf(srv)}} {
		addr, _ := serveRemoting(t, srv, deps, proxy.DefaultConfig())
		dialRemoting(t, addr, "", "").expect(protocol.NoPermission, protocol.SendMessageV2, sendFields+"orders", "relayed")
	}
	require.Len(t, srv.Messages("orders"), 1)
}

func TestRemotingTLSAndConnectionLimit(t *testing.T) {
	t.Parallel()
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	cfg := proxy.DefaultConfig()
	cfg.TLS = certs.DefaultTLSConfig()
	cfg.TLS.TLSServerMode, cfg.MaxConnections, cfg.RemotingAccessAddr = certs.Enforcing, 1, "mq.example:30080"
	addr, _ := serveRemoting(t, srv, proxy.Deps{Brokers: clusterOf(srv)}, cfg)
	secure := func() *remotingClient {
		dialer := &tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // the server's test certificate
		c := &remotingClient{t: t, addr: addr, Client: remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), dialer.DialContext)}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	isServed := func(c *remotingClient) bool {
		_, err := c.try(protocol.GetRouteInfoByTopic, "topic=orders", "")
		return err == nil
	}
	require.False(t, isServed(dialRemoting(t, addr, "", "")), "plaintext")
	first, second := secure(), secure()
	require.Contains(t, string(first.expect(protocol.Success, protocol.GetRouteInfoByTopic, "topic=orders", "").Body), `"mq.example:30080"`)
	require.False(t, isServed(second), "over the limit")
	require.NoError(t, first.Close())
	srv.WaitFor("the released slot", func() bool { return isServed(second) })
}

// Long polls are admitted before their responses exist, so backpressure cannot limit them.
func TestRemotingResponsesAreDroppedForAClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	const polls, size = 100, 1 << 20
	srv := startServers(t)
	srv.CreateTopic("orders", 1)
	metrics := prometheus.NewRegistry()
	addr, _ := serveRemoting(t, srv, proxy.Deps{Brokers: clusterOf(srv)}, proxy.DefaultConfig(), metrics)
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	paused := &pausedConn{conn, make(chan struct{})}
	c := &remotingClient{t: t, addr: addr, Client: remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(),
		func(context.Context, string, string) (net.Conn, error) { return paused, nil })}
	defer func() { _ = c.Close() }()
	codes := make(chan int32, polls)
	for i := range polls {
		group := fmt.Sprint("group", i)
		go func() {
			code := int32(-1)
			if resp, err := c.try(protocol.PullMessage, pullFields+"0 consumerGroup="+group, ""); err == nil {
				code = resp.Code
			}
			codes <- code
		}()
		srv.WaitFor("the long poll", func() bool { return hasPulled(srv, group) })
	}
	dialRemoting(t, addr, "", "").expect(protocol.Success, protocol.SendMessageV2, sendFields+"orders", strings.Repeat("m", size))
	srv.WaitFor("the first rejection", func() bool {
		families, err := metrics.Gather()
		return err == nil && strings.Contains(fmt.Sprint(families), "system_busy")
	})
	close(paused.resume)
	counts := map[int32]int{}
	for range polls {
		counts[<-codes]++
	}
	require.Positive(t, counts[protocol.SystemBusy])
	require.Equal(t, polls, counts[protocol.Success]+counts[protocol.SystemBusy])
}

// pausedConn reads nothing until resume is closed.
type pausedConn struct {
	net.Conn
	resume chan struct{}
}

func (c *pausedConn) Read(b []byte) (int, error) {
	<-c.resume
	return c.Conn.Read(b)
}
