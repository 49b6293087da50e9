// SPDX-License-Identifier: Apache-2.0

// cluster_test.go: a NameServer, a replica group and Proxies on an in-memory network, with disks whose fsync is slow.

package fsyncs

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"rocketd/broker"
	"rocketd/internal/base/vfs"
	"rocketd/internal/raft/election"
	"rocketd/internal/raft/election/vote"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/proxy"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

const (
	fsyncTime = 50 * time.Millisecond

	namesrvAddr = "127.0.0.9:9876"
	masterAddr  = "127.0.0.1:10911"
)

// topology is the kind of replica group.
type topology int

const (
	single topology = iota
	pair
	elected
)

type cluster struct {
	t       testing.TB
	network remotingtest.Network
	client  *remoting.Client
	master  proxy.Broker
	grpc    v2.MessagingServiceClient

	logOnly bool         // only the commit log is slow: virtual time stops while a goroutine waits for the mutex of another file
	slow    atomic.Bool  // fsyncs take fsyncTime
	fsyncs  atomic.Int64 // of the master's commit log, topics, groups and offsets
	appends atomic.Int64 // to the master's commit log
	serial  atomic.Int64
}

// newCluster starts the servers. The Proxy is in cluster mode if remoteProxy is set.
func newCluster(t testing.TB, group topology, remoteProxy, logOnly bool) *cluster {
	c := &cluster{t: t, logOnly: logOnly}
	names := namesrv.DefaultConfig()
	names.BindAddress = "127.0.0.9"
	server, err := namesrv.New(names, namesrv.Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Listen: c.network.Listen, Dial: c.network.Dial})
	require.NoError(t, err)
	c.run(server.Run)
	<-server.Ready()

	mux, lane := remoting.NewMux(zerolog.Nop()), remoting.NewLane("reply", 1000, false)
	remoting.Handle(mux, protocol.PushReplyMessageToClient, lane, func(context.Context, *remoting.Call, *protocol.PushReplyHeader) (*protocol.Empty, error) {
		return nil, nil
	})
	c.client = remoting.NewClient(remoting.DefaultClientConfig(), mux, zerolog.Nop(), c.network.Dial)
	t.Cleanup(func() { assert.NoError(t, c.client.Close()) })

	for id := range int(group) + 1 {
		c.startBroker(group, id)
	}
	c.until("the replicas are in sync", func() bool {
		status, err := c.try(protocol.GetBrokerHAStatus, "", "")
		return err == nil && (group == single || strings.Contains(string(status.Body), fmt.Sprintf(`"inSyncSlaveNums":%d`, group)))
	})
	c.until("the master accepts sends", func() bool {
		_, err := c.try(protocol.SendMessage, sendFields("first", ""), "x")
		return err == nil
	})
	c.startProxy(remoteProxy)
	t.Cleanup(func() { c.slow.Store(false) })
	return c
}

func (c *cluster) run(run func(ctx context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	c.t.Cleanup(func() {
		cancel()
		assert.NoError(c.t, <-ended)
	})
}

func brokerConfig(host string) broker.Config {
	cfg := broker.DefaultConfig()
	cfg.BrokerName, cfg.BindAddress, cfg.BrokerIP1, cfg.BrokerIP2, cfg.NamesrvAddr = "broker-a", host, host, host, namesrvAddr
	cfg.StorePathRootDir, cfg.StorePathCommitLog, cfg.FlushDiskType = "/store", "/store/commitlog", store.SyncFlush
	cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize, cfg.MappedFileSizeTimerLog = 8<<20, 100_000, 1<<20
	cfg.MaxHashSlotNum, cfg.MaxIndexNum = 1000, 40_000
	cfg.EnableLmq, cfg.EnableMultiDispatch, cfg.RecallMessageEnable = true, true, true
	cfg.InitPopOffsetByCheckMsgInMem = false // a new group starts at the end, as in a topic with old messages
	return cfg
}

func (c *cluster) startBroker(group topology, id int) {
	cfg, disk := brokerConfig(fmt.Sprint("127.0.0.", id+1)), vfs.NewMem()
	disk.SetFault(func(op vfs.Op) error {
		c.delay(op, id == 0)
		return nil
	})
	if c.logOnly { // the flusher of the consume queues shares a mutex with that of the commit log
		cfg.FlushIntervalConsumeQueue = int(time.Hour.Milliseconds())
	}
	deps := broker.Deps{FS: disk, Clock: clockwork.NewRealClock(), Listen: c.network.Listen, Dial: c.network.Dial}
	var server interface {
		proxy.Broker
		Run(ctx context.Context) error
	}
	var err error
	switch {
	case group == elected:
		cfg.BrokerID, cfg.ElectionVoters = int64(id+1), "1@127.0.0.1:10913;2@127.0.0.2:10913;3@127.0.0.3:10913"
		server, err = broker.NewMember(cfg, deps, func(cfg election.Config) broker.Vote { return vote.New(cfg) })
	case id > 0:
		cfg.BrokerID, cfg.BrokerRole = 1, store.Slave
		server, err = broker.New(cfg, deps)
	case group == pair:
		cfg.BrokerRole, cfg.InSyncReplicas = store.SyncMaster, 2
		fallthrough
	default:
		server, err = broker.New(cfg, deps)
	}
	require.NoError(c.t, err)
	if c.run(server.Run); id == 0 {
		c.master = server
	}
}

var awaitedTable = regexp.MustCompile(`/(topics|subscriptionGroup|lmqConsumerOffset)\.json`)

// delay counts appends and fsyncs, and makes the latter slow.
func (c *cluster) delay(op vfs.Op, ofMaster bool) {
	isLog := strings.Contains(op.Name, "/commitlog/")
	if ofMaster && isLog && op.Kind == "write" {
		c.appends.Add(1)
	}
	if !op.Syncs() || !c.slow.Load() || (c.logOnly && !isLog) {
		return
	}
	if ofMaster && (isLog || awaitedTable.MatchString(op.Name)) {
		c.fsyncs.Add(1)
	}
	time.Sleep(fsyncTime)
}

func (c *cluster) startProxy(remote bool) {
	brokers := proxy.Own(c.master, nil, zerolog.Nop())
	brokers.(interface {
		SetDial(func(ctx context.Context, network, addr string) (net.Conn, error))
	}).SetDial(c.network.Dial)
	if remote {
		all := proxy.NewCluster(func() []string { return []string{namesrvAddr} }, nil, zerolog.Nop())
		all.Dial, brokers = c.network.Dial, all
	}
	cfg := proxy.DefaultConfig()
	cfg.EnableTopicMessageTypeCheck = false
	server, err := proxy.New(cfg, proxy.Deps{Brokers: brokers, Clock: clockwork.NewRealClock()})
	require.NoError(c.t, err)
	l, err := c.network.Listen("tcp", "127.0.0.1:8081")
	require.NoError(c.t, err)
	c.run(func(ctx context.Context) error { return server.Run(ctx, l) })
	conn, err := grpc.NewClient("passthrough:///127.0.0.1:8081", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return c.network.Dial(ctx, "tcp", addr) }))
	require.NoError(c.t, err)
	c.t.Cleanup(func() { assert.NoError(c.t, conn.Close()) })
	c.grpc = v2.NewMessagingServiceClient(conn)
}

func (c *cluster) until(what string, done func() bool) {
	for start := time.Now(); !done(); time.Sleep(2 * time.Millisecond) {
		require.Less(c.t, time.Since(start), time.Minute, what)
	}
}

func (c *cluster) try(code int32, fields, body string) (*protocol.Command, error) {
	return c.tryAt(masterAddr, code, fields, body)
}

func (c *cluster) tryAt(addr string, code int32, fields, body string) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resp, err := c.client.Call(ctx, addr, remotingtest.Request(code, fields, body))
	if err == nil && resp.Code != protocol.Success {
		err = fmt.Errorf("request %d got the response %d: %s", code, resp.Code, resp.Remark)
	}
	return resp, err
}

// call sends a request with the header fields "k=v k=v" to the master, and requires success.
func (c *cluster) call(code int32, fields, body string) *protocol.Command {
	resp, err := c.try(code, fields, body)
	require.NoError(c.t, err)
	return resp
}

// name returns a new name for a topic, group or message.
func (c *cluster) name() string { return fmt.Sprint("N", c.serial.Add(1)) }

// newTopic creates a topic with one queue.
func (c *cluster) newTopic(attributes string) string {
	name := c.name()
	c.call(protocol.UpdateAndCreateTopic, "topic="+name+" defaultTopic=TBW102 readQueueNums=1 writeQueueNums=1 perm=6 "+
		"topicFilterType=SINGLE_TAG topicSysFlag=0 order=false attributes="+attributes, "")
	c.until("the topic has a route", func() bool {
		_, err := c.tryAt(namesrvAddr, protocol.GetRouteInfoByTopic, "topic="+name, "")
		return err == nil
	})
	return name
}

// newGroup creates a consumer group with more JSON members.
func (c *cluster) newGroup(more string) string {
	name := c.name()
	c.call(protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"`+name+`"`+more+`}`)
	return name
}
