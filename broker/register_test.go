// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/compat/fastjson"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// fakeNamesrv is a NameServer that records registrations.
type fakeNamesrv struct {
	port string

	mu           sync.Mutex
	changes      []*protocol.RegisterBrokerBody // partial registrations
	registered   []*protocol.RegisterBrokerBody // full registrations
	headers      []protocol.RegisterBrokerHeader
	unregistered int
	order        map[string]string
	reject       bool
	rejected     int
	readers      []string    // the groups that consume topic T on another Broker, which this server also plays
	readersErr   error       // fails the query for them
	other        *bareBroker // serves the consumer lists of that Broker

	parentQueues []protocol.QueueData // the route of topic P
}

func newFakeNamesrv(t *testing.T) *fakeNamesrv {
	t.Helper()
	return newFakeNamesrvAt(t, net.Listen, "127.0.0.1:0")
}

func newFakeNamesrvAt(t *testing.T, listen func(network, addr string) (net.Listener, error), addr string) *fakeNamesrv {
	t.Helper()
	ns := &fakeNamesrv{}
	mux, lane := remoting.NewMux(zerolog.Nop()), remoting.NewLane("all", 100, false)
	remoting.Handle(mux, protocol.RegisterBroker, lane, ns.register)
	remoting.Handle(mux, protocol.UnregisterBroker, lane, ns.unregister)
	remoting.Handle(mux, protocol.GetRouteInfoByTopic, lane, ns.route)
	remoting.Handle(mux, protocol.QueryTopicConsumeByWho, lane, ns.topicConsumers)
	remoting.Handle(mux, protocol.GetConsumerListByGroup, lane, ns.consumerList)
	l, err := listen("tcp", addr)
	require.NoError(t, err)
	_, ns.port, err = net.SplitHostPort(l.Addr().String())
	require.NoError(t, err)
	server := remoting.NewServer(remoting.DefaultServerConfig(), mux, zerolog.Nop(), remoting.Hooks{})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- server.Serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
	})
	return ns
}

func (ns *fakeNamesrv) setReject(reject bool) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.reject = reject
}

func (ns *fakeNamesrv) register(_ context.Context, c *remoting.Call, req *protocol.RegisterBrokerHeader) (*protocol.RegisterBrokerResult, error) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.reject {
		ns.rejected++
		return nil, protocol.Errorf(protocol.SystemError, "not today")
	}
	if req.BodyCRC32 != protocol.BodyCRC32(c.Request().Body) {
		return nil, protocol.Errorf(protocol.SystemError, "crc32 not match")
	}
	body, err := protocol.DecodeRegisterBrokerBody(c.Request().Body, req.Compressed, c.Request().Version)
	if err != nil {
		return nil, err
	}
	c.SetField(protocol.ExtPartialRegistration, "true")
	if !*req.AllTopics {
		ns.changes = append(ns.changes, body)
		return &protocol.RegisterBrokerResult{}, nil
	}
	ns.registered = append(ns.registered, body)
	ns.headers = append(ns.headers, *req)
	if ns.order != nil {
		text, err := fastjson.Marshal(protocol.KVTable{Table: ns.order})
		if err != nil {
			return nil, err
		}
		c.SetBody(text)
	}
	return &protocol.RegisterBrokerResult{}, nil
}

func (ns *fakeNamesrv) unregister(context.Context, *remoting.Call, *protocol.UnregisterBrokerHeader) (*protocol.Empty, error) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.unregistered++
	return nil, nil
}

func (ns *fakeNamesrv) route(_ context.Context, c *remoting.Call, h *protocol.RouteHeader) (*protocol.Empty, error) {
	ns.mu.Lock()
	reject := ns.reject
	ns.mu.Unlock()
	if reject {
		return nil, protocol.Errorf(protocol.SystemError, "not today")
	}
	if ns.parentQueues != nil && h.Topic == "P" {
		return nil, c.SetJSONBody(protocol.TopicRoute{QueueDatas: ns.parentQueues})
	}
	if ns.readers == nil || h.Topic != "T" {
		return nil, protocol.Errorf(protocol.TopicNotExist, "no route")
	}
	return nil, c.SetJSONBody(protocol.TopicRoute{BrokerDatas: []protocol.BrokerData{
		{BrokerName: "broker-a", BrokerAddrs: map[int64]string{0: "127.0.0.1:1"}},
		{BrokerName: "broker-b", BrokerAddrs: map[int64]string{0: "127.0.0.1:" + ns.port}},
	}, QueueDatas: []protocol.QueueData{{BrokerName: "broker-b", Perm: 6, ReadQueueNums: 1}, {BrokerName: "broker-c", Perm: 2, ReadQueueNums: 1}}})
}

func (ns *fakeNamesrv) topicConsumers(_ context.Context, c *remoting.Call, _ *protocol.TopicConsumersHeader) (*protocol.Empty, error) {
	if ns.readersErr != nil {
		return nil, ns.readersErr
	}
	return nil, c.SetJSONBody(protocol.GroupList{GroupList: ns.readers})
}

func (ns *fakeNamesrv) counts() (registered, unregistered int) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return len(ns.registered), ns.unregistered
}

func (ns *fakeNamesrv) awaitRegistrations(t *testing.T, n int) {
	t.Helper()
	testkit.Eventually(t, func() bool { got, _ := ns.counts(); return got >= n }, strconv.Itoa(n)+" registrations")
	got, _ := ns.counts()
	require.Equal(t, n, got)
}

func (ns *fakeNamesrv) last() (*protocol.RegisterBrokerBody, protocol.RegisterBrokerHeader) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.registered[len(ns.registered)-1], ns.headers[len(ns.headers)-1]
}

// newDeadNamesrv accepts connections and never responds.
func newDeadNamesrv(t *testing.T) (port string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
}

// newRegisteringBroker runs a Broker's registration until stop is called. The fake clock starts at the real time,
// because sockets compare request deadlines with the real time.
func newRegisteringBroker(t *testing.T, servers string, change func(*Config)) (b *bareBroker, stop func()) {
	t.Helper()
	return newRegisteringBrokerWith(t, Deps{}, servers, change)
}

func newRegisteringBrokerWith(t *testing.T, deps Deps, servers string, change func(*Config)) (b *bareBroker, stop func()) {
	t.Helper()
	b = newBareBrokerWith(t, time.Now(), deps, func(c *Config) {
		c.NamesrvAddr, c.RegisterBrokerTimeoutMills = servers, 3_600_000
		if change != nil {
			change(c)
		}
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- b.runRegistration(ctx) }()
	var once sync.Once
	stop = func() {
		once.Do(func() {
			cancel()
			require.NoError(t, <-done)
			require.NoError(t, b.cluster.Remoting().Close())
		})
	}
	t.Cleanup(stop)
	return b, stop
}

func TestRegistrationAtTheStartLaterAndOnChanges(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		network := new(remotingtest.Network)
		ns := newFakeNamesrvAt(t, network.Listen, "localhost:9876")
		b, stop := newRegisteringBrokerWith(t, Deps{Dial: network.Dial}, " localhost:"+ns.port+" ; ;", nil)
		ns.awaitRegistrations(t, 1)
		body, header := ns.last()
		acting, all := false, true
		crc := header.BodyCRC32
		require.Equal(t, protocol.RegisterBrokerHeader{
			BrokerName: "broker-a", BrokerAddr: "127.0.0.1:10911", ClusterName: "DefaultCluster", HAServerAddr: "127.0.0.1:10912",
			EnableActingMaster: &acting, BodyCRC32: crc, AllTopics: &all,
		}, header)
		topics, version := b.topics.All()
		require.Equal(t, topics, body.TopicConfigSerializeWrapper.TopicConfigTable)
		require.Equal(t, version, body.TopicConfigSerializeWrapper.DataVersion)

		b.advance(10*time.Second - 1)
		b.advance(1)
		ns.awaitRegistrations(t, 2)
		b.advance(30 * time.Second)
		ns.awaitRegistrations(t, 3)
		b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", ""), "")
		ns.awaitRegistrations(t, 4)
		body, _ = ns.last()
		require.Contains(t, body.TopicConfigSerializeWrapper.TopicConfigTable, "T", "the response is sent after the registration")

		b.awaitRegistered(0)
		stop()
		_, unregistered := ns.counts()
		require.Equal(t, 1, unregistered)
	})
}

// awaitRegistered waits until the NameServer at an index has accepted a registration.
func (b *bareBroker) awaitRegistered(server int) {
	b.t.Helper()
	testkit.Eventually(b.t, func() bool {
		return slices.Contains(b.registrar.Healthy(), strings.TrimSpace(strings.Split(b.Config().NamesrvAddr, ";")[server]))
	}, "the NameServer has accepted a registration")
}

func TestADeadNameServerDoesNotBlockTopicCreation(t *testing.T) {
	ns := newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+newDeadNamesrv(t)+";127.0.0.1:1;127.0.0.1:"+ns.port, nil)
	ns.awaitRegistrations(t, 1)
	b.awaitRegistered(2)
	b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", ""), "")
	body, _ := ns.last()
	require.Contains(t, body.TopicConfigSerializeWrapper.TopicConfigTable, "T")
}

func TestARejectedRegistrationIsRetried(t *testing.T) {
	withVirtualTime(t, func(t *testing.T) {
		network := new(remotingtest.Network)
		ns := newFakeNamesrvAt(t, network.Listen, "127.0.0.1:9876")
		ns.reject = true
		b, _ := newRegisteringBrokerWith(t, Deps{Dial: network.Dial}, "127.0.0.1:"+ns.port, nil)
		testkit.Eventually(t, func() bool { ns.mu.Lock(); defer ns.mu.Unlock(); return ns.rejected > 0 }, "the first registration is rejected")
		ns.setReject(false)
		testkit.Eventually(t, func() bool {
			b.advance(5 * time.Second)
			got, _ := ns.counts()
			return got > 0
		}, "it is tried again")
	})
}

func TestTheBrokersPermissionMasksThatOfTopics(t *testing.T) {
	ns := newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+ns.port, func(c *Config) { c.BrokerPermission, c.CompressedRegister = protocol.PermRead, true })
	ns.awaitRegistrations(t, 1)
	body, header := ns.last()
	require.True(t, header.Compressed)
	require.Equal(t, protocol.PermRead, body.TopicConfigSerializeWrapper.TopicConfigTable["BenchmarkTest"].Perm)
	cfg, _ := b.topics.Get("BenchmarkTest")
	require.Equal(t, protocol.PermRead|protocol.PermWrite, cfg.Perm)
}

// A NameServer ignores topics with a known data version, so a permission change needs a new version.
func TestAPermissionChangedAtRunTimeIsRegistered(t *testing.T) {
	ns := newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+ns.port, nil)
	b.deps.ConfigFile = ""
	ns.awaitRegistrations(t, 1)
	body, _ := ns.last()
	version := body.TopicConfigSerializeWrapper.DataVersion.Counter
	for i, perm := range []int32{protocol.PermRead, protocol.PermRead | protocol.PermWrite, protocol.PermWrite} {
		b.awaitRegistered(0)
		b.mustCall(protocol.UpdateBrokerConfig, "", "brokerPermission="+strconv.Itoa(int(perm))+"\n")
		ns.awaitRegistrations(t, i+2)
		body, _ = ns.last()
		table := body.TopicConfigSerializeWrapper
		require.Equal(t, perm, table.TopicConfigTable["BenchmarkTest"].Perm)
		require.Greater(t, table.DataVersion.Counter, version)
		version = table.DataVersion.Counter
	}
}

func TestOrderedTopicsOfTheNameServerAreMarked(t *testing.T) {
	ns := newFakeNamesrv(t)
	ns.order = map[string]string{"BenchmarkTest": "broker-a:4", "nope": "x"}
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+ns.port, nil)
	testkit.Eventually(t, func() bool { cfg, _ := b.topics.Get("BenchmarkTest"); return cfg.Order }, "the topic is marked")
	_, ok := b.topics.Get("nope")
	require.False(t, ok)
}

// A Java NameServer applies the topics of a registration only if the data version is new, and that undoes wipeWritePerm
// for them.
func TestChangedTopicsAreRegisteredBeforeAll(t *testing.T) {
	ns := newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+ns.port, nil)
	ns.awaitRegistrations(t, 1)
	b.awaitRegistered(0)
	b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", ""), "")
	ns.awaitRegistrations(t, 2)
	all, _ := ns.last()
	require.Len(t, ns.changes, 1)
	changed := ns.changes[0].TopicConfigSerializeWrapper
	require.Equal(t, all.TopicConfigSerializeWrapper.DataVersion, changed.DataVersion)
	require.Equal(t, []string{"T"}, slices.Collect(maps.Keys(changed.TopicConfigTable)))
}

func TestARegistrationLargerThanAFrameIsCompressed(t *testing.T) {
	t.Parallel()
	ns := newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+ns.port, nil)
	b.awaitRegistered(0)
	large := protocol.NewTopicConfig("Large", 3, 3, protocol.PermRead)
	large.Attributes = map[string]string{"padding": strings.Repeat("x", protocol.MaxFrameBytes)}
	require.NoError(t, b.topics.Put(large))
	b.registrar.TopicsChanged()
	ns.awaitRegistrations(t, 2)
	body, _ := ns.last()
	topics, _ := b.topics.All()
	require.Len(t, body.TopicConfigSerializeWrapper.TopicConfigTable, len(topics))
	require.EqualValues(t, 3, body.TopicConfigSerializeWrapper.TopicConfigTable["Large"].ReadQueueNums)
}

// A Java NameServer with deleteTopicWithBrokerRegistration would delete all topics that a partial registration omits.
func TestOnlyFullRegistrationsWithEnableSingleTopicRegister(t *testing.T) {
	ns := newFakeNamesrv(t)
	b, _ := newRegisteringBroker(t, "127.0.0.1:"+ns.port, func(c *Config) { c.EnableSingleTopicRegister = true })
	b.awaitRegistered(0)
	b.mustCall(protocol.UpdateAndCreateTopic, newTopicFields("T", ""), "")
	ns.awaitRegistrations(t, 2)
	require.Empty(t, ns.changes)
}
