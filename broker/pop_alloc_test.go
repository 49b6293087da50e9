// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/invariant"
	"rocketd/internal/testing/testkit"
	"rocketd/protocol"
	"rocketd/remoting/remotingtest"
)

// The Broker-side budgets for popping 32 messages and acknowledging them in one batch, without the timer.
const (
	popAllocs       = 103
	popWaitingBytes = 1280 // per parked pop
)

// newPopBroker is newHotBroker with messages in the single queue of topic T.
func newPopBroker(tb testing.TB, messages int) *Broker {
	b := newHotBroker(tb, nil)
	require.NoError(tb, b.topics.Put(protocol.NewTopicConfig("T", 1, 1, 6)))
	body := make([]byte, 1024)
	for range messages {
		mustHandle(tb, b, sendCommand(body))
	}
	return b
}

// popAndAck pops up to 32 messages and acknowledges them.
func popAndAck(tb testing.TB, b *Broker, req *protocol.Command) {
	resp := mustHandle(tb, b, req)
	field := func(key string) string { value, _ := resp.Field(key); return value }
	var retry, queue, start string
	_, err := fmt.Sscan(field("startOffsetInfo"), &retry, &queue, &start)
	require.NoError(tb, err)
	ack := remotingtest.Request(protocol.BatchAckMessage, "", fmt.Sprintf(
		`{"acks":[{"b":%q,"c":"G","it":%s,"pt":%s,"q":%s,"r":"0","rq":%s,"so":%s,"t":"T"}],"brokerName":"broker-a"}`,
		base64.StdEncoding.EncodeToString([]byte{255, 255, 255, 255}), field("invisibleTime"), field("popTime"), queue, field("reviveQid"), start))
	mustHandle(tb, b, ack)
}

func TestPopAllocs(t *testing.T) {
	if invariant.On {
		t.Skip("checks allocate")
	}
	const runs = 60
	b := newPopBroker(t, 32*5*(runs+1))
	req := remotingtest.Request(protocol.PopMessage, popFields("T", ""), "")
	got := allocs(runs, func() { popAndAck(t, b, req) })
	t.Log("allocations per pop of 32 messages:", got)
	require.LessOrEqual(t, got, float64(popAllocs))
}

// BenchmarkPop pops 32 messages of 1 KiB and acknowledges them.
func BenchmarkPop(bench *testing.B) {
	b := newPopBroker(bench, 32*(bench.N+1))
	req := remotingtest.Request(protocol.PopMessage, popFields("T", ""), "")
	bench.ReportAllocs()
	bench.ResetTimer()
	for range bench.N {
		popAndAck(bench, b, req)
	}
}

func heapBytes() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its contents for one GC cycle
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// Measures the heap memory of a parked pop.
func TestWaitingPopBytes(t *testing.T) {
	const (
		conns, pops = 10, 500 // pops per connection
		atOnce      = 25      // the runtime keeps memory for the peak number of goroutines, so limit that peak
	)
	b := newHotBroker(t, func(c *Config) { c.PopPollingSize = 2 * conns * pops })
	connect := serving(t, b)
	fields := popFields("T", "pollTime=600000 bornTime="+fmt.Sprint(time.Now().UnixMilli())+" expType=TAG exp=* order=false")
	req, err := protocol.Append(nil, remotingtest.Request(protocol.PopMessage, fields, ""))
	require.NoError(t, err)
	park := func(n int) {
		conn := connect()
		for ; n > 0; n -= atOnce {
			waiting := b.parked.Len() + min(n, atOnce)
			_, err = conn.Write(bytes.Repeat(req, min(n, atOnce)))
			require.NoError(t, err)
			testkit.Eventually(t, func() bool { return b.parked.Len() == waiting }, "the pops wait")
		}
	}
	park(1)
	before := heapBytes()
	for range conns {
		park(pops)
	}
	per := (float64(heapBytes()) - float64(before)) / conns / pops // an earlier test's Broker may be freed meanwhile
	t.Log("bytes per waiting pop:", per)
	require.LessOrEqual(t, per, float64(popWaitingBytes))
}
