// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"fmt"
	"math/rand"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/remoting/remotingtest"
)

// producerConn is a producer's connection in the model.
type producerConn struct {
	*fakePeer
	addr       string
	ctx        context.Context
	disconnect func()
}

func (l *producerConn) RemoteAddr() string { return l.addr }

// dedupModel is a Broker without listeners, and one producer on each of several hosts.
type dedupModel struct {
	t     *rapid.T
	b     *Broker
	clock *clockwork.FakeClock
	disk  *vfs.Mem
	conns [3]*producerConn
	ports int
}

func (m *dedupModel) start(disk *vfs.Mem) {
	if m.b != nil {
		require.NoError(m.t, m.b.store.Close())
	}
	cfg := testConfig()
	withAsyncFlush(&cfg) // no goroutine would do the fsync
	cfg.DuplicateWindowSeconds, cfg.TimerWheelEnable = 15, false
	cfg.CommitLogFileSize, cfg.ConsumeQueueFileSize, cfg.MaxHashSlotNum, cfg.MaxIndexNum = 8<<10, 2000, 10, 50
	b, err := New(cfg, Deps{FS: disk, Clock: m.clock})
	require.NoError(m.t, err)
	require.NoError(m.t, b.open())
	require.NoError(m.t, b.loadTables(m.t.Context()))
	require.NoError(m.t, b.topics.Put(protocol.NewTopicConfig("T", 1, 1, protocol.PermRead|protocol.PermWrite)))
	b.dedup.Fill()
	b.lifecycle.opened.Store(true)
	m.b, m.disk = b, disk
	for hostIndex := range m.conns {
		m.reconnect(hostIndex)
	}
}

func (m *dedupModel) reconnect(hostIndex int) {
	if l := m.conns[hostIndex]; l != nil {
		l.disconnect()
	}
	m.ports++
	l := &producerConn{fakePeer: &fakePeer{id: remoting.NewPeerID()}, addr: fmt.Sprintf("10.0.0.%d:%d", hostIndex+1, m.ports)}
	l.ctx, l.disconnect = context.WithCancel(context.Background())
	m.conns[hostIndex] = l
}

func (m *dedupModel) attempt(hostIndex int, key, body string) {
	l := m.conns[hostIndex]
	resp, err := m.b.Handle(l.ctx, l, remotingtest.Request(protocol.SendMessage, keyed("KEYS=k TAGS=t UNIQ_KEY="+key, ""), body))
	require.NoError(m.t, err)
	sendResult(m.t, resp)
}

// send retries through random faults until it gets a response, and returns how many copies were stored.
func (m *dedupModel) send(hostIndex int, key, body string) (copies int64) {
	_, before, _ := m.b.store.QueueRange("T", 0)
	for _, fault := range rapid.SliceOfN(rapid.SampledFrom([]string{"cut", "cut", "kill", "power loss"}), 0, 3).Draw(m.t, "faults") {
		if rapid.Bool().Draw(m.t, "arrives") {
			m.attempt(hostIndex, key, body)
		}
		switch fault {
		case "cut":
			m.reconnect(hostIndex)
		case "kill":
			m.start(m.disk.Clone())
		default:
			m.start(m.disk.CrashClone(rand.New(rand.NewSource(rapid.Int64().Draw(m.t, "seed")))))
		}
		m.clock.Advance(time.Duration(rapid.IntRange(0, 3000).Draw(m.t, "ms")) * time.Millisecond)
	}
	m.attempt(hostIndex, key, body)
	m.flush()
	_, after, _ := m.b.store.QueueRange("T", 0)
	return after - before
}

// flush makes all acknowledged messages durable.
func (m *dedupModel) flush() {
	over, cancel := context.WithCancel(context.Background())
	cancel()
	require.NoError(m.t, m.b.store.Run(over))
}

// Whatever happens to connection, process and disk between attempts, and whether or not the first copy survives: a
// message with its own object is stored exactly once, and any other at least once.
func TestModelOfRetries(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := &dedupModel{t: t, clock: clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000))}
		m.start(vfs.NewMem())
		defer func() { require.NoError(t, m.b.store.Close()) }()
		const looping = 2 // the host whose application reuses message objects
		for i := range rapid.IntRange(1, 8).Draw(t, "steps") {
			key := fmt.Sprint(i)
			switch rapid.SampledFrom([]string{"twins", "collision", "loop", "new body"}).Draw(t, "step") {
			case "twins":
				require.EqualValues(t, 1, m.send(0, key, "x"))
				require.EqualValues(t, 1, m.send(1, key, "x"))
			case "collision":
				require.EqualValues(t, 1, m.send(0, key+"Aa", "x"))
				require.EqualValues(t, 1, m.send(0, key+"BB", "x"))
			case "loop":
				m.attempt(looping, key, "x")
				m.attempt(looping, key, "x")
				m.flush()
				for range 4 {
					require.Positive(t, m.send(looping, key, "x"))
				}
			default:
				require.Positive(t, m.send(looping, key, "x"))
				require.Positive(t, m.send(looping, key, "y"))
			}
			m.b.dedup.Sweep()
		}
	})
}

// twin is a producer that shares address, host name, process id and message ids with the others.
type twin struct {
	conn     *producerConn
	acked    int // acknowledged messages; also the counter in the next message's id
	attempts int // for the next message
}

// twinKinds are the ways in which producers with equal message ids reach a Broker.
var twinKinds = []struct {
	name, id, properties, fields string
	instance                     bool // the Proxy identifies the client instance
}{
	{"Go remoting", "0A000001000100000000003e8000%04x", "", "", false},
	{"gRPC through Java's Proxy", "010242AC1100020001024CCDBE%08X", "__BORNHOST=app", "", false},
	{"gRPC without a unique client id", "010242AC1100020001024CCDBE%08X", "__BORNHOST=app " + protocol.PropClientInstance + "=own", viaProxy, false},
	{"gRPC with a unique client id", "010242AC1100020001024CCDBE%08X", "__BORNHOST=app", viaProxy, true},
}

// connect replaces a twin's connection, without an UNREGISTER_CLIENT.
func (m *dedupModel) connect(p *twin, host int) {
	if p.conn != nil {
		p.conn.disconnect()
	}
	m.ports++
	p.conn = &producerConn{fakePeer: &fakePeer{id: remoting.NewPeerID()}, addr: fmt.Sprintf("10.0.1.%d:%d", host, m.ports)}
	p.conn.ctx, p.conn.disconnect = context.WithCancel(context.Background())
}

// Threads, containers and jobs send distinct but byte-identical messages, in any order and through any fault. Each
// acknowledged send has its own record. With a unique client id no retry is stored, whichever Proxy it goes through.
func TestModelOfProducersThatShareIDs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &dedupModel{t: t, clock: clockwork.NewFakeClockAt(time.UnixMilli(1_700_000_000_000))}
		m.start(vfs.NewMem())
		defer func() { require.NoError(t, m.b.store.Close()) }()
		kind, twins, acked := rapid.SampledFrom(twinKinds).Draw(t, "kind"), make([]twin, 3), int64(0)
		reconnect := func(p *twin) {
			host := 1
			if kind.instance {
				host = rapid.IntRange(1, 2).Draw(t, "proxy")
			}
			m.connect(p, host)
		}
		attempt := func(i int, outcome string) {
			p, fields := &twins[i], kind.fields
			if kind.instance {
				fields += fmt.Sprintf(" %s=app@1@0@%d", protocol.ExtClientInstance, i)
			}
			ctx := p.conn.ctx
			if outcome == "undelivered" {
				ctx = remoting.DiscardResponse(ctx)
			}
			if outcome != "request lost" {
				response, err := m.b.Handle(ctx, p.conn, remotingtest.Request(protocol.SendMessage,
					keyed(kind.properties+" UNIQ_KEY="+fmt.Sprintf(kind.id, p.acked), fields), "refresh"))
				require.NoError(t, err)
				sendResult(t, response)
			}
			if p.attempts++; outcome == "acked" || outcome == "acked, then exit" {
				m.flush()
				p.acked, p.attempts, acked = p.acked+1, 0, acked+1
			}
			if outcome != "acked" {
				reconnect(p)
			}
			_, stored, _ := m.b.store.QueueRange("T", 0)
			require.GreaterOrEqual(t, stored, acked)
		}
		for i := range twins {
			reconnect(&twins[i])
		}
		steps := []string{"acked", "acked, then exit", "acked, then exit", "undelivered", "response lost", "request lost", "kill", "power loss"}
		for _, step := range rapid.SliceOfN(rapid.SampledFrom(steps), 2, 12).Draw(t, "steps") {
			switch step {
			case "kill":
				m.start(m.disk.Clone())
			case "power loss":
				m.start(m.disk.CrashClone(rand.New(rand.NewSource(rapid.Int64().Draw(t, "seed")))))
			default:
				attempt(rapid.IntRange(0, len(twins)-1).Draw(t, "twin"), step)
				continue
			}
			for i := range twins {
				reconnect(&twins[i])
			}
		}
		for i := range twins {
			if twins[i].attempts > 0 {
				attempt(i, "acked")
			}
		}
		if _, stored, _ := m.b.store.QueueRange("T", 0); kind.instance {
			require.Equal(t, acked, stored)
		}
	})
}
