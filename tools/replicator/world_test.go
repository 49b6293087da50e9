// SPDX-License-Identifier: Apache-2.0

// The test harness: regions of real servers with in-memory disks, an in-memory network and virtual time.

package replicator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"rocketd/broker"
	"rocketd/internal/base/settings"
	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/namesrv"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

const (
	orders    = "orders"
	roundTrip = 100 * time.Millisecond // between a route and its source
)

type world struct {
	*testing.T
	net     remotingtest.Network
	client  *remoting.Client
	logs    testkit.LogBuffer
	hosts   int
	sent    int
	epochMs int64         // base of the born timestamps
	ahead   time.Duration // clock skew of the next Broker to be created
}

func inWorld(t *testing.T, test func(w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t}
		w.client = remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), w.net.Dial)
		t.Cleanup(func() {
			w.client.Close()
			time.Sleep(time.Minute) // lets in-flight work finish
			if t.Failed() {
				t.Log(w.logs.String())
			}
		})
		test(w)
	})
}

// start runs a server until stop is called or the test ends.
func (w *world) start(serve func(context.Context) error, ready <-chan struct{}) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx) }()
	select {
	case <-ready:
	case err := <-ended:
		w.Fatalf("the server failed to start: %v", err)
	}
	stop = sync.OnceFunc(func() {
		cancel()
		assert.NoError(w, <-ended)
	})
	w.Cleanup(stop)
	return stop
}

func (w *world) newHost() string {
	w.hosts++
	return fmt.Sprint("127.0.1.", w.hosts)
}

func (w *world) set(cfg any, keys []string) {
	for _, line := range keys {
		key, value, _ := strings.Cut(line, "=")
		require.NoError(w, settings.Set(cfg, key, value))
	}
}

func (w *world) call(addr string, code int32, fields, body string) *protocol.Command {
	w.Helper()
	resp, err := w.client.Call(w.Context(), addr, remotingtest.Request(code, fields, body))
	require.NoError(w, err)
	return resp
}

func (w *world) must(addr string, code int32, fields, body string) {
	w.Helper()
	require.NoError(w, responseError(w.call(addr, code, fields, body)))
}

type region struct {
	*node      // the region's first Broker
	name       string
	nameServer string
	nodes      []*node
}

// region starts a NameServer and a Broker with the given number of queues of the topic orders.
func (w *world) region(name string, queues int, keys ...string) *region {
	r := &region{name: name, nameServer: w.newHost() + ":9876"}
	w.startNameServer(r)
	r.node = w.addBroker(r, queues, keys...)
	return r
}

func (w *world) startNameServer(r *region) {
	cfg := namesrv.DefaultConfig()
	cfg.BindAddress, cfg.KVConfigPath = strings.TrimSuffix(r.nameServer, ":9876"), "/kv.json"
	n, err := namesrv.New(cfg, namesrv.Deps{FS: vfs.NewMem(), Clock: clockwork.NewRealClock(), Log: zerolog.Nop(), Listen: w.net.Listen, Dial: w.net.Dial})
	require.NoError(w, err)
	w.start(n.Run, n.Ready())
}

// skewedClock is offset from the virtual time by a fixed amount.
type skewedClock struct {
	clockwork.Clock
	ahead time.Duration
}

func (c skewedClock) Now() time.Time                  { return c.Clock.Now().Add(c.ahead) }
func (c skewedClock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }
func (c skewedClock) Until(t time.Time) time.Duration { return t.Sub(c.Now()) }

type node struct {
	w      *world
	cfg    broker.Config
	disk   *vfs.Mem
	addr   string
	queues int
	ahead  time.Duration // clock skew
	broker *broker.Broker
	stop   func()
}

func (w *world) addBroker(r *region, queues int, keys ...string) *node {
	host := w.newHost()
	n := &node{w: w, cfg: broker.DefaultConfig(), disk: vfs.NewMem(), addr: host + ":10911", queues: queues, ahead: w.ahead}
	c := &n.cfg
	c.BindAddress, c.BrokerIP1, c.NamesrvAddr, c.BrokerName = host, host, r.nameServer, fmt.Sprintf("broker-%c", 'a'+len(r.nodes))
	c.StorePathRootDir, c.CommitLogAllocateStep, c.CommitLogFileSize, c.MaxMessageSize = "/store", 64<<10, 1<<20, 512<<10
	c.ConsumeQueueFileSize, c.MaxHashSlotNum, c.MaxIndexNum = 20*1000, 1000, 4000
	w.set(c, append([]string{"timerWheelEnable=false", "autoCreateSubscriptionGroup=false"}, keys...))
	n.start()
	if queues > 0 {
		n.create(orders, queues, 6)
	}
	r.nodes = append(r.nodes, n)
	return n
}

func (n *node) start() {
	b, err := broker.New(n.cfg, broker.Deps{
		FS: n.disk, Clock: skewedClock{clockwork.NewRealClock(), n.ahead}, Log: zerolog.Nop(), Host: broker.Host{IP: n.cfg.BrokerIP1},
		Listen: n.w.net.Listen, Dial: n.w.net.Dial,
	})
	require.NoError(n.w, err)
	n.broker, n.stop = b, n.w.start(b.Run, b.Ready())
	synctest.Wait()
}

// snapshot returns a function that simulates a power loss: it restarts the Broker with its disk as it is now.
func (n *node) snapshot() (loseTail func()) {
	synctest.Wait()
	disk := n.disk.Clone()
	return func() {
		n.stop()
		n.disk = disk
		n.start()
	}
}

func (n *node) create(topic string, queues, perm int) {
	n.w.must(n.addr, protocol.UpdateAndCreateTopic, fmt.Sprintf("topic=%s readQueueNums=%d writeQueueNums=%[2]d perm=%d topicFilterType=SINGLE_TAG", topic, queues, perm), "")
	synctest.Wait()
}

func (r *region) remove(topic string) {
	r.w.must(r.addr, protocol.DeleteTopicInBroker, "topic="+topic, "")
	r.w.must(r.nameServer, protocol.DeleteTopicInNamesrv, "topic="+topic, "")
}

func (n *node) put(topic string, queue int, body, props string) {
	n.w.sent++
	props = message.SetProperty(props, message.PropUniqKey, fmt.Sprintf("%032X", n.w.sent))
	n.w.must(n.addr, protocol.SendMessage, fmt.Sprintf("topic=%s queueId=%d sysFlag=0 bornTimestamp=%d flag=0 properties=%s", topic, queue, n.w.epochMs+int64(n.w.sent), props), body)
}

// send sends messages to a queue of orders. Their bodies name the queue and sort in sending order.
func (n *node) send(queue, count int) (bodies []string) {
	for range count {
		bodies = append(bodies, fmt.Sprintf("%s/%d#%06d", n.addr, queue, n.w.sent))
		n.put(orders, queue, bodies[len(bodies)-1], "")
	}
	return bodies
}

func (n *node) read(topic string, queue int) (all []message.Message) {
	for {
		body := n.w.call(n.addr, protocol.PullMessage, fmt.Sprintf("consumerGroup=TOOLS_CONSUMER topic=%s queueId=%d queueOffset=%d maxMsgNums=32 sysFlag=4", topic, queue, len(all)), "").Body
		if len(body) == 0 {
			return all
		}
		for m := (message.Message{}); len(body) > 0; body = body[m.StoreSize:] {
			require.NoError(n.w, message.DecodeRecord(body, &m))
			all = append(all, m)
		}
	}
}

func (n *node) bodies(queue int) (all []string) {
	for _, m := range n.read(orders, queue) {
		all = append(all, string(m.Body))
	}
	return all
}

// commit sets the offset of the group billing.
func (n *node) commit(queue, offset int) {
	n.w.must(n.addr, protocol.UpdateAndCreateSubscriptionGroup, "", `{"groupName":"billing"}`)
	n.w.must(n.addr, protocol.UpdateConsumerOffset, fmt.Sprintf("consumerGroup=billing topic=orders queueId=%d commitOffset=%d", queue, offset), "")
}

func (n *node) offset(queue int) (offset int) {
	text, _ := n.w.call(n.addr, protocol.QueryConsumerOffset, fmt.Sprintf("consumerGroup=billing topic=orders queueId=%d setZeroIfNotFound=false", queue), "").Field("offset")
	fmt.Sscan(text, &offset)
	return offset
}

// router simulates one route process.
type router struct {
	*Route
	w      *world
	cfg    Config
	id     string
	source *region
	stop   func()

	mu          sync.Mutex
	partitioned bool
	conns       []net.Conn
}

func (w *world) newRouter(from, to *region, keys ...string) *router {
	r := &router{w: w, cfg: DefaultConfig(), id: w.newHost(), source: from}
	w.set(&r.cfg, append([]string{"from=" + from.name, "to=" + to.name, "fromNamesrvAddr=" + from.nameServer, "toNamesrvAddr=" + to.nameServer, "topics=orders"}, keys...))
	r.renew()
	return r
}

func (w *world) route(from, to *region, keys ...string) *router {
	r := w.newRouter(from, to, keys...)
	r.start()
	return r
}

func (r *router) renew() {
	var err error
	r.Route, err = New(r.cfg, Deps{Clock: clockwork.NewRealClock(), Log: zerolog.New(&r.w.logs).With().Timestamp().Logger(), Dial: r.dial, ClientID: r.id})
	require.NoError(r.w, err)
	r.w.Cleanup(r.Close)
}

func (r *router) start() {
	r.renew()
	r.stop = r.w.start(r.Run, r.Started())
}

// kill stops the route without releasing its locks. Requests in flight still arrive.
func (r *router) kill() {
	r.Close()
	r.stop()
}

func (r *router) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	server, err := r.w.net.Dial(ctx, "", addr)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.partitioned {
		return nil, errors.Join(errors.New("network partition"), server.Close())
	}
	delay := time.Millisecond
	if addr == r.source.nameServer || addr == r.source.addr {
		delay = roundTrip / 2
	}
	ours, line := remotingtest.Pipe()
	go testkit.Relay(line, server, delay)
	r.conns = append(r.conns, ours)
	return ours, nil
}

func (r *router) setPartitioned(partitioned bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		c.Close()
	}
	r.partitioned, r.conns = partitioned, nil
}

// metric returns the value of the series that has a label with the given value.
func (r *router) metric(name, label string) int {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(r.Collector(nil))
	families, err := registry.Gather()
	require.NoError(r.w, err)
	for _, family := range families {
		for _, m := range family.Metric {
			if family.GetName() == "rocketd_route_"+name && strings.Contains(m.String(), `"`+label+`"`) {
				return int(m.GetCounter().GetValue() + m.GetGauge().GetValue())
			}
		}
	}
	r.w.Fatalf("there is no %s with %s", name, label)
	return 0
}

func (r *router) status() *Status {
	s, err := r.Status(r.w.Context())
	require.NoError(r.w, err)
	return s
}

func (r *router) errors() string { return strings.Join(r.status().Errors, "\n") }

// waitSync waits long enough for a route to notice any change; waitDurable, until it considers all copies durable.
func waitSync()    { time.Sleep(15 * time.Second) }
func waitDurable() { time.Sleep(5 * durableAfter) }

// command returns a new Route with the same configuration, as a CLI command would create.
func (r *router) command() *Route {
	tool, err := New(r.cfg, Deps{Clock: clockwork.NewRealClock(), Log: zerolog.New(&r.w.logs), Dial: r.dial})
	require.NoError(r.w, err)
	r.w.Cleanup(tool.Close)
	return tool
}
