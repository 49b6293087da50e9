// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"

	"rocketd/internal/base/invariant"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

// The allocation budgets of one request, from the decoded command to its response. The tests call Mux.Handle, which
// allocates twice for the call and its response (3 times for a send); a connection allocates twice in decoding instead. The
// Broker's own are a send's properties, result, message id and offset, and a pull's header and batch.
const (
	sendAllocs = 3 + 4
	pullAllocs = 2 + 3
)

// newHotBroker returns a Broker on the real disk, with the topic T and no listeners.
func newHotBroker(tb testing.TB, change func(*Config)) *Broker {
	tb.Helper()
	cfg := testConfig()
	withAsyncFlush(&cfg) // the budgets exclude the wait for the disk
	cfg.StorePathRootDir, cfg.StorePathCommitLog = tb.TempDir(), ""
	cfg.CommitLogFileSize = 64 << 20
	if change != nil {
		change(&cfg)
	}
	b, err := New(cfg, Deps{FS: vfs.OS, Clock: clockwork.NewRealClock()})
	require.NoError(tb, err)
	require.NoError(tb, b.open())
	tb.Cleanup(func() { require.NoError(tb, b.store.Close()) })
	require.NoError(tb, b.loadTables(tb.Context()))
	b.lifecycle.opened.Store(true)
	runStore(tb, b)
	require.NoError(tb, b.topics.Put(protocol.NewTopicConfig("T", 4, 4, 6)))
	return b
}

// sendCommand returns a send request as the Java client builds it.
func sendCommand(body []byte) *protocol.Command {
	req := &protocol.Command{Code: protocol.SendMessageV2, Version: 513, Body: body}
	text := "a=P b=T c=TBW102 d=4 e=0 f=0 g=1700000000000 h=0 j=0 k=false m=false n=broker-a i=" +
		props("TAGS=TagA KEYS=Key1 UNIQ_KEY=7F0000014BBA2340947B76FA21110000 WAIT=true")
	for pair := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(pair, "=")
		req.Fields = append(req.Fields, protocol.Field{Key: key, Value: value})
	}
	return req
}

func pullCommand(offset int64) *protocol.Command {
	req := &protocol.Command{Code: protocol.PullMessage, Version: 513}
	for pair := range strings.FieldsSeq(pullFields("T", offset, "")) {
		key, value, _ := strings.Cut(pair, "=")
		req.Fields = append(req.Fields, protocol.Field{Key: key, Value: value})
	}
	return req
}

func mustHandle(tb testing.TB, b *Broker, req *protocol.Command) *protocol.Command {
	resp, err := b.Handle(context.Background(), hotPeer{}, req)
	if err != nil || resp.Code != protocol.Success {
		tb.Fatal(err, resp)
	}
	return resp
}

// hotPeer is a peer that only has an id and an address.
type hotPeer struct{ *fakePeer }

func (hotPeer) ID() uint64         { return 1 }
func (hotPeer) RemoteAddr() string { return "127.0.0.1:40000" }

// allocs returns the minimum of several averages, because the store's background goroutines allocate more on a busy
// machine. The garbage collector is off meanwhile: it would empty the pools.
func allocs(runs int, f func()) float64 {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	least := testing.AllocsPerRun(runs, f)
	for range 4 {
		least = min(least, testing.AllocsPerRun(runs, f))
	}
	return least
}

func TestSendAllocs(t *testing.T) {
	if invariant.On {
		t.Skip("checks allocate")
	}
	b := newHotBroker(t, nil)
	req := sendCommand(bytes.Repeat([]byte("x"), 1024))
	send := func() { mustHandle(t, b, req) }
	for range 100 { // strconv formats the first 100 queue offsets without allocating
		send()
	}
	got := allocs(100, send)
	t.Log("allocations per send:", got)
	require.LessOrEqual(t, got, float64(sendAllocs))
}

func TestPullAllocs(t *testing.T) {
	if invariant.On {
		t.Skip("checks allocate")
	}
	b := newHotBroker(t, nil)
	for range 32 {
		mustHandle(t, b, sendCommand([]byte("x")))
	}
	req := pullCommand(0)
	got := allocs(500, func() { mustHandle(t, b, req) })
	t.Log("allocations per pull:", got)
	require.LessOrEqual(t, got, float64(pullAllocs))
}

// The server-side allocation budgets of one request over a connection: the header text plus the Broker's allocations
// above. The extra half is for the store's background work.
const (
	wireSendAllocs = 5.5
	wirePullAllocs = 4.5
)

func TestAllocsOverAConnection(t *testing.T) {
	if invariant.On {
		t.Skip("checks allocate")
	}
	for name, of := range map[string]struct {
		req    func() *protocol.Command
		allocs float64
	}{
		"send": {func() *protocol.Command { return sendCommand(bytes.Repeat([]byte("x"), 1024)) }, wireSendAllocs},
		"pull": {func() *protocol.Command { return pullCommand(0) }, wirePullAllocs},
	} {
		t.Run(name, func(t *testing.T) {
			roundTrip := newHotConn(t, newHotBroker(t, nil), of.req())
			per := allocs(100, roundTrip) / hotBatch
			t.Log("allocations per request:", per)
			require.LessOrEqual(t, per, of.allocs)
		})
	}
}

// hotBatch is the number of pipelined requests in flight.
const hotBatch = 32

// serving serves b on a TCP port and returns a function that connects to it.
func serving(tb testing.TB, b *Broker) (connect func() net.Conn) {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(tb, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- remoting.NewServer(b.cfg.Load().ServerConfig, b.mux, zerolog.Nop(), remoting.Hooks{}).Serve(ctx, l)
	}()
	tb.Cleanup(func() {
		cancel()
		require.NoError(tb, <-ended)
	})
	return func() net.Conn {
		conn, err := net.Dial("tcp", l.Addr().String())
		require.NoError(tb, err)
		tb.Cleanup(func() { require.NoError(tb, conn.Close()) })
		return conn
	}
}

// newHotConn stores messages to pull, connects to b, and returns an allocation-free function that sends req hotBatch
// times and reads the responses.
func newHotConn(tb testing.TB, b *Broker, req *protocol.Command) (roundTrip func()) {
	tb.Helper()
	for range hotBatch {
		mustHandle(tb, b, sendCommand([]byte("x")))
	}
	conn := serving(tb, b)()
	var out []byte
	var err error
	for range hotBatch {
		out, err = protocol.Append(out, req)
		require.NoError(tb, err)
	}
	in := bufio.NewReaderSize(conn, 64<<10)
	return func() {
		if _, err := conn.Write(out); err != nil {
			tb.Fatal(err)
		}
		for range hotBatch {
			size, err := in.Peek(4)
			if err != nil {
				tb.Fatal(err)
			}
			if _, err := in.Discard(4 + int(binary.BigEndian.Uint32(size))); err != nil {
				tb.Fatal(err)
			}
		}
	}
}

// BenchmarkWire sends and pulls over a connection, hotBatch requests at a time; one operation is one request.
func BenchmarkWire(bench *testing.B) {
	for name, req := range map[string]*protocol.Command{"send": sendCommand(bytes.Repeat([]byte("x"), 1024)), "pull": pullCommand(0)} {
		bench.Run(name, func(bench *testing.B) {
			roundTrip := newHotConn(bench, newHotBroker(bench, nil), req)
			bench.ReportAllocs()
			bench.ResetTimer()
			for done := 0; done < bench.N; done += hotBatch {
				roundTrip()
			}
		})
	}
}

// BenchmarkSendInline sends 1 KiB messages through the inline path of a connection's reader.
func BenchmarkSendInline(bench *testing.B) {
	b := newHotBroker(bench, nil)
	req := sendCommand(bytes.Repeat([]byte("x"), 1024))
	bench.SetBytes(1024)
	bench.ReportAllocs()
	for bench.Loop() {
		mustHandle(bench, b, req)
	}
}

// BenchmarkPull pulls from the middle of a queue.
func BenchmarkPull(bench *testing.B) {
	for _, size := range []int{100, 1024} {
		bench.Run(fmt.Sprint(size), func(bench *testing.B) {
			b := newHotBroker(bench, nil)
			for range 64 {
				mustHandle(bench, b, sendCommand(bytes.Repeat([]byte("x"), size)))
			}
			req := pullCommand(16)
			resp := mustHandle(bench, b, req)
			bench.SetBytes(int64(len(resp.Body)))
			bench.ReportAllocs()
			for bench.Loop() {
				b.offsets.SwapPull("G", "T", 0, 16) // otherwise each pull is recorded as a redelivery
				mustHandle(bench, b, req)
			}
		})
	}
}

// BenchmarkReadProps parses the properties of a typical message.
func BenchmarkReadProps(bench *testing.B) {
	text := props("TAGS=TagA KEYS=Key1 UNIQ_KEY=7F0000014BBA2340947B76FA21110000 WAIT=true")
	bench.ReportAllocs()
	for bench.Loop() {
		if p := readProps(text); p.uniqKey == "" {
			bench.Fatal(message.PropUniqKey)
		}
	}
}
