// SPDX-License-Identifier: Apache-2.0

// fixture_test.go: Brokers, connections and requests for the tests of this package.

package broker

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
	"rocketd/store"
)

// liveBroker is a running Broker on an in-memory network.
type liveBroker struct {
	*Broker
	t       testing.TB
	network *remotingtest.Network
	stop    func() error
}

// testConfig uses small files because the in-memory disk has no sparse files: by default each test would copy a 420 MB
// index.
func testConfig() Config {
	cfg := DefaultConfig()
	cfg.BrokerName, cfg.BrokerIP1 = "broker-a", "127.0.0.1"
	cfg.StorePathRootDir, cfg.StorePathCommitLog = "/store", "/store/commitlog"
	cfg.CommitLogFileSize = 1 << 20
	cfg.MaxHashSlotNum, cfg.MaxIndexNum = 1000, 4000
	cfg.ConsumeQueueFileSize = 20 * 5000
	cfg.MappedFileSizeTimerLog = 1 << 20
	return cfg
}

func withAsyncFlush(c *Config) { c.FlushDiskType = store.AsyncFlush }

func newBroker(t testing.TB, disk vfs.FS, clock clockwork.Clock, change func(*Config)) *liveBroker {
	t.Helper()
	network := new(remotingtest.Network)
	return startBroker(t, network, Deps{FS: disk, Clock: clock, Listen: network.Listen, Dial: network.Dial}, change)
}

// startBroker runs a Broker with the caller's network and dependencies.
func startBroker(t testing.TB, network *remotingtest.Network, deps Deps, change func(*Config)) *liveBroker {
	t.Helper()
	cfg := testConfig()
	if change != nil {
		change(&cfg)
	}
	l := &liveBroker{t: t, network: network}
	b, err := New(cfg, deps)
	require.NoError(t, err)
	l.Broker = b
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- b.Run(ctx) }()
	stopped := false
	l.stop = func() error {
		if stopped {
			return nil
		}
		stopped = true
		cancel()
		return <-ended
	}
	t.Cleanup(func() { require.NoError(t, l.stop()) })
	select {
	case <-b.Ready():
	case err := <-ended:
		stopped = true
		t.Fatal(err)
	}
	return l
}

// setMaster gives a slave its master's addresses, as a NameServer would.
func (l *liveBroker) setMaster(addr, haAddr string) {
	l.replication.SetMaster(&protocol.RegisterBrokerResult{MasterAddr: &addr, HAServerAddr: &haAddr})
}

// records returns the messages in queue 0 of a topic.
func (l *liveBroker) records(topic string) (records []message.Message) {
	low, high, _ := l.store.QueueRange(topic, 0)
	for at := low; at < high; at++ {
		phyOffset, _, _, _ := l.store.TagsCodeAt(topic, 0, at)
		m, err := l.store.Message(phyOffset)
		require.NoError(l.t, err)
		records = append(records, *m)
	}
	return records
}

// testConn is a client connection.
type testConn struct {
	*remotingtest.Raw
	t      testing.TB
	opaque int32
	pushed []*protocol.Command // requests that the server sent while the client waited for a response

	language protocol.Language // of the client; the default is Java
}

func dial(t testing.TB, b *liveBroker, port string) *testConn {
	t.Helper()
	conn, err := b.network.Dial(context.Background(), "tcp", net.JoinHostPort("0.0.0.0", port))
	require.NoError(t, err)
	return &testConn{Raw: remotingtest.NewRaw(t, conn), t: t}
}

// send writes a request and returns its opaque.
func (w *testConn) send(code int32, fields, body string) int32 {
	w.opaque++
	req := &protocol.Command{Code: code, Language: w.language, Version: 513, Opaque: w.opaque, Body: []byte(body)}
	for pair := range strings.FieldsSeq(fields) {
		key, value, _ := strings.Cut(pair, "=")
		req.SetField(key, value)
	}
	w.WriteFrame(req)
	return w.opaque
}

// call sends a request and returns its response.
func (w *testConn) call(code int32, fields, body string) *protocol.Command {
	w.t.Helper()
	opaque := w.send(code, fields, body)
	resp := w.readResponse()
	require.Equal(w.t, opaque, resp.Opaque)
	return resp
}

// readResponse returns the next response.
func (w *testConn) readResponse() *protocol.Command {
	w.t.Helper()
	resp := w.ReadFrame()
	for !resp.IsResponse() {
		w.pushed = append(w.pushed, resp)
		resp = w.ReadFrame()
	}
	return resp
}

// runStore flushes the Broker's commit log until the test ends.
func runStore(t testing.TB, b *Broker) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = b.store.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
}

// bareBroker is a Broker with an open store and loaded metadata, but without ports and goroutines.
type bareBroker struct {
	*Broker
	t     *testing.T
	clock *clockwork.FakeClock
	disk  *vfs.Mem
	peer  *fakePeer
}

func newBareBroker(t *testing.T, change func(*Config)) *bareBroker {
	t.Helper()
	return newBareBrokerWith(t, time.UnixMilli(1_700_000_000_000), Deps{}, change)
}

// newBareBrokerWith starts the fake clock at now, and adds a disk and a configuration file to deps.
func newBareBrokerWith(t *testing.T, now time.Time, deps Deps, change func(*Config)) *bareBroker {
	t.Helper()
	cfg := testConfig()
	cfg.FlushDiskType = store.AsyncFlush // no goroutine would do the fsync
	if change != nil {
		change(&cfg)
	}
	clock, disk := clockwork.NewFakeClockAt(now), vfs.NewMem()
	deps.FS, deps.Clock, deps.ConfigFile = disk, clock, "/conf/broker.conf"
	b, err := New(cfg, deps)
	require.NoError(t, err)
	require.NoError(t, b.open())
	t.Cleanup(func() { require.NoError(t, b.store.Close()) })
	require.NoError(t, b.loadTables(t.Context()))
	b.lifecycle.opened.Store(true)
	return &bareBroker{Broker: b, t: t, clock: clock, disk: disk, peer: &fakePeer{id: 1}}
}

// dialLocal connects to the Broker as a client on the same host.
func (b *bareBroker) dialLocal() *testConn {
	b.t.Helper()
	network, server := new(remotingtest.Network), remoting.NewServer(remoting.DefaultServerConfig(), b.mux, zerolog.Nop(), remoting.Hooks{})
	l, err := network.Listen("tcp", "here")
	require.NoError(b.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx, l) }()
	b.t.Cleanup(func() {
		cancel()
		require.NoError(b.t, <-ended)
	})
	nc, err := network.Dial(ctx, "tcp", "here")
	require.NoError(b.t, err)
	return &testConn{Raw: remotingtest.NewRaw(b.t, nc), t: b.t}
}

// fakePeer is a connection that records the requests sent to it.
type fakePeer struct {
	id uint64

	mu      sync.Mutex
	sent    []*protocol.Command
	closed  bool
	respond func(*protocol.Command) (*protocol.Command, error) // handles calls; nil: the connection is closed
	silent  bool                                               // calls never get a response
}

func (p *fakePeer) ID() uint64 { return p.id }

func (p *fakePeer) RemoteAddr() string { return fmt.Sprintf("10.0.0.%d:999", p.id) }

func (p *fakePeer) LocalAddr() string { return "10.0.0.9:10911" }

func (p *fakePeer) Call(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
	_ = p.Oneway(req)
	if p.silent {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if p.respond == nil {
		return nil, remoting.ErrClosed
	}
	return p.respond(req)
}

func (p *fakePeer) Oneway(req *protocol.Command) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = append(p.sent, req)
	return nil
}

func (p *fakePeer) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	return nil
}

func (p *fakePeer) received() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.sent)
}

// call sends a request with the header fields "k=v k=v" and returns the response.
func (b *bareBroker) call(code int32, fields, body string) *protocol.Command {
	b.t.Helper()
	req := &protocol.Command{Code: code, Version: 513, Fields: []protocol.Field{}, Body: []byte(body)}
	for pair := range strings.FieldsSeq(fields) {
		key, value, _ := strings.Cut(pair, "=")
		req.SetField(key, value)
	}
	if code == protocol.ConsumerSendMsgBack || strings.Contains(fields, "=%RETRY%") {
		defer b.skipFsyncs()()
	}
	resp, err := b.Handle(context.Background(), b.peer, req)
	require.NoError(b.t, err)
	return resp
}

// skipFsyncs stands in for the flusher, which a retry waits for, until stop is called.
func (b *bareBroker) skipFsyncs() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var flusher sync.WaitGroup
	flusher.Go(func() {
		for ; ctx.Err() == nil; runtime.Gosched() {
			b.replication.Pending.Flushed(b.store.Marks().Appended, nil)
		}
	})
	return func() {
		cancel()
		flusher.Wait()
	}
}

// mustCall is call, and requires a successful response.
func (b *bareBroker) mustCall(code int32, fields, body string) *protocol.Command {
	b.t.Helper()
	resp := b.call(code, fields, body)
	require.Equal(b.t, protocol.Success, resp.Code, resp.Remark)
	return resp
}

// requestCase is a request with its expected response code and remark. These are those of a Java 5.5.0 Broker unless
// the case says otherwise.
type requestCase struct {
	name         string
	code         int32
	fields, body string
	want         int32
	remark       string
}

func (b *bareBroker) requireResponses(cases []requestCase) {
	for _, q := range cases {
		b.t.Run(q.name, func(t *testing.T) {
			resp := b.call(q.code, q.fields, q.body)
			require.Equal(t, []any{q.want, q.remark}, []any{resp.Code, resp.Remark})
		})
	}
}

func (b *bareBroker) mustPut(topic string, queueID int32) {
	b.t.Helper()
	_, err := b.store.Put(&message.Message{Topic: topic, QueueID: queueID, Body: []byte("x"), BornHost: b.storeHost, StoreHost: b.storeHost})
	require.NoError(b.t, err)
}

func newTopicFields(name, more string) string {
	return "topic=" + name + " defaultTopic=TBW102 readQueueNums=4 writeQueueNums=4 perm=6 topicFilterType=SINGLE_TAG topicSysFlag=0 order=false attributes= " + more
}

func heartbeatBody(clientID, group string, fingerprint int, withoutSub bool, topics ...string) string {
	subs := make([]string, 0, len(topics))
	for _, topic := range topics {
		subs = append(subs, `{"topic":"`+topic+`","subString":"*","subVersion":1,"codeSet":["97"]}`)
	}
	return `{"clientID":"` + clientID + `","heartbeatFingerprint":` + strconv.Itoa(fingerprint) + `,"withoutSub":` + strconv.FormatBool(withoutSub) +
		`,"producerDataSet":[{"groupName":"P"}],"consumerDataSet":[{"groupName":"` + group + `","consumeType":"CONSUME_PASSIVELY",` +
		`"messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","subscriptionDataSet":[` + strings.Join(subs, ",") + `]}]}`
}

// pullFields returns the header of an unfiltered pull from queue 0; more overrides or adds fields.
func pullFields(topic string, offset int64, more string) string {
	return fmt.Sprintf("consumerGroup=G topic=%s queueId=0 queueOffset=%d maxMsgNums=32 sysFlag=4 commitOffset=0 suspendTimeoutMillis=15000 subscription=* subVersion=0 expressionType=TAG %s", topic, offset, more)
}

func bodiesOf(t require.TestingT, records []byte) (bodies []string) {
	for len(records) > 0 {
		size := message.RecordSize(records)
		var m message.Message
		require.NoError(t, message.DecodeRecord(records[:size], &m))
		bodies = append(bodies, string(m.Body))
		records = records[size:]
	}
	return bodies
}

// poll sends a pull in the background. It returns when the pull has a response, or is parked and its handler has
// returned: a message that arrives while a pull is being parked wakes the pull regardless of its filter.
func (b *bareBroker) poll(fields string) <-chan *protocol.Command {
	b.t.Helper()
	parked := b.parked.Len()
	done := make(chan *protocol.Command, 1)
	go func() { done <- b.call(protocol.PullMessage, fields, "") }()
	testkit.Eventually(b.t, func() bool {
		return len(done) == 1 || b.parked.Len() > parked && b.lanes.pull.Busy() == 0
	}, "the pull waits")
	return done
}

func (b *bareBroker) runParked() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = b.parked.Run(ctx)
	}()
	stop = func() {
		cancel()
		<-ended
	}
	b.t.Cleanup(stop)
	return stop
}

// sendFields returns the header of a send to queue 0; more overrides or adds fields.
func sendFields(topic, more string) string {
	return "producerGroup=P topic=" + topic + " defaultTopic=TBW102 defaultTopicQueueNums=4 queueId=0 sysFlag=0 bornTimestamp=1 flag=0 reconsumeTimes=0 unitMode=false batch=false " + more
}

// props encodes "k=v k=v" as message properties.
func props(pairs string) string {
	var text []byte
	for pair := range strings.FieldsSeq(pairs) {
		name, value, _ := strings.Cut(pair, "=")
		text = message.AppendProperty(text, name, value)
	}
	return string(text)
}

// stored returns the message that the msgId of a send response refers to.
func (b *bareBroker) stored(resp *protocol.Command) *message.Message {
	b.t.Helper()
	id, _ := resp.Field("msgId")
	_, phyOffset, err := message.ParseOffsetMsgID(id)
	require.NoError(b.t, err)
	m, err := b.store.Message(phyOffset)
	require.NoError(b.t, err)
	return m
}

func (b *bareBroker) mustSend(topic, more, body string) *protocol.Command {
	b.t.Helper()
	return b.mustCall(protocol.SendMessage, sendFields(topic, more), body)
}
