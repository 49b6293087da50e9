// SPDX-License-Identifier: Apache-2.0

// lite_model_test.go: a seeded model of lite topics, in virtual time. Subscriptions come and go, lite topics expire, and
// the master is killed: a single Broker, or one of three that elect their master. A subscribed lite topic with a backlog
// must be delivered, in order, to its subscribers only.

package broker

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"rocketd/internal/base/vfs"
	"rocketd/protocol"
)

var liteSeeds = flag.Int("lite.seeds", 1, "the seeds of each model of lite topics")

var liteNames = []string{"a", "b", "c", "d"}

// liteProgress is what the model knows about one group in one lite topic.
type liteProgress struct {
	next      int64 // the offset of the next delivery
	uncertain bool  // after a crash: any offset up to highest
	highest   int64 // everything below was acknowledged at some time
	held      []liteMessage
	acked     map[int64]bool
	visibleMs map[int64]int64
}

func (p *liteProgress) blocked(nowMs int64) bool {
	return slices.ContainsFunc(p.held, func(m liteMessage) bool { return !p.acked[m.offset] && p.visibleMs[m.offset] > nowMs })
}

type liteModelClient struct {
	liteConsumer
	online bool
	names  map[string]bool
}

func (c *liteModelClient) consumes(name string) bool {
	return c.online && (c.group == "W" || c.names[name])
}

type liteModel struct {
	liteAPI
	t        *testing.T
	rng      *rand.Rand
	g        *memberGroup
	master   *liveMember
	clients  []*liteModelClient
	sent     map[string][]string
	progress map[[2]string]*liteProgress // by group and name
	steps    []string
	serial   int
}

func TestLiteTopicsModel(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		for seed := range *liteSeeds {
			t.Run(fmt.Sprintf("%d replicas seed %d", replicas, seed), func(t *testing.T) {
				withVirtualTime(t, func(t *testing.T) {
					m := newLiteModel(t, uint64(seed), replicas)
					for round := range 4 {
						for range 150 {
							m.step()
						}
						if round == seed%4 {
							m.expire()
						}
						m.kill()
					}
					m.drain()
				})
			})
		}
	}
}

func newLiteModel(t *testing.T, seed uint64, replicas int) *liteModel {
	m := &liteModel{t: t, rng: rand.New(rand.NewPCG(seed, 1)), g: newMachines(t), sent: map[string][]string{}, progress: map[[2]string]*liteProgress{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("seed %d:\n%s", seed, strings.Join(m.steps, "\n"))
		}
	})
	m.g.members = m.g.members[:replicas]
	for _, member := range m.g.members {
		member.disk, member.configure = vfs.NewMem(), func(c *Config) {
			enableLite(c)
			c.MinLiteTTL, c.LiteTTLCheckInterval, c.LiteSubscriptionCheckTimeoutMills = 0, 1000, 3_600_000
		}
		m.start(member)
	}
	m.liteAPI = liteAPI{t, func(req *protocol.Command) *protocol.Command {
		resp, err := m.g.call(m.master, req)
		require.NotNil(t, resp, err)
		return resp
	}}
	m.awaitMaster()
	m.setUp()
	for _, group := range []string{"S", "X", "W"} {
		for _, id := range []string{"1", "2"} {
			m.clients = append(m.clients, &liteModelClient{liteConsumer: m.consumer(group, id), names: map[string]bool{}})
		}
		for _, name := range liteNames {
			m.progress[[2]string{group, name}] = new(liteProgress)
		}
	}
	return m
}

func (m *liteModel) start(member *liveMember) {
	if len(m.g.members) > 1 {
		m.g.start(member)
		return
	}
	cfg, deps := m.g.config(member)
	cfg.BrokerID = 0
	b, err := New(cfg, deps)
	require.NoError(m.t, err)
	m.g.run(member, b.Run)
}

// awaitMaster returns when a master has all replicas in sync, so that it can be killed.
func (m *liteModel) awaitMaster() {
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		m.master = m.g.master("probe")
		if len(m.g.members) == 1 || strings.Contains(lastLine(m.master.logs, `"now":`), `"now":3`) {
			return
		}
		require.True(m.t, time.Now().Before(deadline), "all replicas are in sync")
	}
}

func (m *liteModel) record(format string, args ...any) {
	m.steps = append(m.steps, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

// kill ends the master without a handover and without saving anything. Its clients then synchronize, as Proxies do.
func (m *liteModel) kill() {
	m.record("kill %s", m.master.host)
	killed := m.master
	m.g.partition(killed)
	disk := killed.disk.(*vfs.Mem).Clone()
	killed.stop()
	if killed.disk = disk; len(m.g.members) > 1 {
		m.g.master("failover")
	}
	m.g.partition(nil)
	killed.logs = new(logBuffer)
	m.start(killed)
	m.awaitMaster()
	time.Sleep(10 * time.Second) // the model does not know which deliveries were restored, so it lets them expire
	for _, p := range m.progress {
		p.uncertain, p.held = true, nil
	}
	for _, c := range m.clients {
		if c.online {
			m.synchronize(c)
		}
	}
}

func (m *liteModel) synchronize(c *liteModelClient) {
	c.change(protocol.LiteCompleteAdd, slices.Sorted(maps.Keys(c.names))...)
	c.online = true
}

// expire lets all lite topics but one expire, and then sends to one of them again.
func (m *liteModel) expire() {
	kept := liteNames[m.rng.IntN(len(liteNames))]
	time.Sleep(30 * time.Second)
	m.produce(kept)
	time.Sleep(31 * time.Second)
	m.setParent(",+lite.topic.expiration=1")
	time.Sleep(1100 * time.Millisecond)
	m.setParent(",+lite.topic.expiration=-1")
	m.record("all but %s have expired", kept)
	for key := range m.progress {
		if key[1] != kept {
			m.progress[key], m.sent[key[1]] = new(liteProgress), nil
		}
	}
	for name, n := liteNames[m.rng.IntN(len(liteNames))], m.rng.IntN(40); n > 0; n-- {
		m.produce(name)
	}
}

func (m *liteModel) produce(name string) {
	m.serial++
	body := fmt.Sprint(name, m.serial)
	m.record("send %s", body)
	m.send(name, body)
	m.sent[name] = append(m.sent[name], body)
}

// forgetAbandoned drops the expired deliveries of lite topics without subscribers, as the Broker does.
func (m *liteModel) forgetAbandoned() {
	synctest.Wait()
	for key, p := range m.progress {
		if !p.blocked(time.Now().UnixMilli()) && !slices.ContainsFunc(m.clients, func(c *liteModelClient) bool { return c.group == key[0] && c.consumes(key[1]) }) {
			p.held = nil
		}
	}
}

func (m *liteModel) step() {
	m.forgetAbandoned()
	c, name := m.clients[m.rng.IntN(len(m.clients))], liteNames[m.rng.IntN(len(liteNames))]
	p := m.progress[[2]string{c.group, name}]
	switch n := m.rng.IntN(100); {
	case n < 15:
		m.produce(name)
	case n < 45:
		most := 1 + m.rng.IntN(8)
		m.check(c, most, c.pop(fmt.Sprintf("maxMsgNum=%d", most)))
	case n < 68:
		for _, one := range p.held {
			if m.forgetAbandoned(); p.held != nil && m.rng.IntN(5) > 0 {
				m.acknowledge(c, p, one)
			}
		}
	case n < 73 && len(p.held) > 0:
		m.hide(c, p)
	case n < 78:
		time.Sleep(time.Duration(m.rng.IntN(3000)) * time.Millisecond)
	case n < 82:
		m.longPoll(c, name, p)
	default:
		m.resubscribe(c, name, p)
	}
}

func (m *liteModel) resubscribe(c *liteModelClient, name string, p *liteProgress) {
	switch n := m.rng.IntN(10); {
	case n == 0:
		m.record("%s%s leaves", c.group, c.id)
		c.change(protocol.LiteCompleteRemove)
		c.online, c.names = false, map[string]bool{}
	case n < 3 || c.group == "W":
		m.record("%s%s synchronizes", c.group, c.id)
		m.synchronize(c)
	case n < 5:
		m.record("%s%s unsubscribes from %s", c.group, c.id, name)
		c.change(protocol.LitePartialRemove, name)
		delete(c.names, name)
	default:
		var option *protocol.LiteOffsetOption
		if n == 5 {
			option = &protocol.LiteOffsetOption{Type: protocol.LiteOffsetExact, Value: m.rng.Int64N(p.highest + 1)}
			p.next, p.uncertain, p.held = option.Value, false, nil
		}
		m.record("%s%s subscribes to %s %v", c.group, c.id, name, option)
		require.Zero(m.t, c.try(protocol.LitePartialAdd, option, name).Code)
		for _, other := range m.clients {
			if c.group == "X" && other.group == "X" {
				delete(other.names, name)
			}
		}
		c.online, c.names[name] = true, true
	}
}

func (m *liteModel) hide(c *liteModelClient, p *liteProgress) {
	one, d, suspend := p.held[m.rng.IntN(len(p.held))], time.Duration(m.rng.IntN(4))*time.Second, m.rng.IntN(2) == 0
	if p.acked[one.offset] {
		return
	}
	m.record("%s hides %s for %v, suspend=%t", c.group, one.body, d, suspend)
	c.hide(one, d, suspend)
	for _, held := range p.held {
		if suspend || held == one {
			p.visibleMs[held.offset] = time.Now().Add(d).UnixMilli()
		}
	}
}

func (m *liteModel) acknowledge(c *liteModelClient, p *liteProgress, one liteMessage) {
	m.record("%s acks %s", c.group, one.body)
	c.ack(one)
	for p.acked[one.offset] = true; p.acked[p.next]; {
		p.next++
	}
	p.highest = max(p.highest, p.next)
}

// longPoll requires that a message wakes a waiting pop.
func (m *liteModel) longPoll(c *liteModelClient, name string, p *liteProgress) {
	if !c.consumes(name) || p.blocked(time.Now().UnixMilli()) {
		return
	}
	waiting := c.poll("")
	if len(waiting) == 0 {
		m.produce(name)
	}
	start := time.Now()
	got := c.decode(<-waiting)
	require.Less(m.t, time.Since(start), time.Second)
	require.NotEmpty(m.t, got)
	m.check(c, len(got), got)
}

// check compares the response to a pop of up to most messages with the model.
func (m *liteModel) check(c *liteModelClient, most int, got []liteMessage) {
	m.record("%s%s pops %d: %s", c.group, c.id, most, liteBodies(got))
	require.LessOrEqual(m.t, len(got), most)
	for _, name := range liteNames {
		p, sent := m.progress[[2]string{c.group, name}], m.sent[name]
		batch := slices.DeleteFunc(slices.Clone(got), func(one liteMessage) bool { return one.name != name })
		if len(batch) == 0 {
			backlog := p.highest < int64(len(sent)) || !p.uncertain && p.next < int64(len(sent))
			require.False(m.t, len(got) < most && backlog && c.consumes(name) && !p.blocked(time.Now().UnixMilli()), "%s is not delivered", name)
			continue
		}
		require.True(m.t, c.consumes(name), "%s goes to a client that has not subscribed", name)
		require.False(m.t, p.blocked(batch[0].popMs), "%s overtakes unacknowledged messages", name)
		if p.uncertain {
			p.next = min(batch[0].offset, p.highest)
		}
		p.uncertain, p.held, p.acked, p.visibleMs = false, batch, map[int64]bool{}, map[int64]int64{}
		for i, one := range batch {
			require.Equal(m.t, p.next+int64(i), one.offset, name)
			require.Equal(m.t, sent[one.offset], one.body)
			p.visibleMs[one.offset] = one.popMs + 10_000
		}
	}
}

// drain requires that every group gets the rest of every lite topic.
func (m *liteModel) drain() {
	for i, c := range m.clients {
		if i%2 == 0 {
			c.change(protocol.LiteCompleteRemove)
			continue
		}
		for _, name := range liteNames {
			c.names[name] = true
		}
		m.synchronize(c)
		for got := c.pop(""); len(got) > 0; got = c.pop("") {
			m.check(c, 32, got)
			for _, one := range got {
				m.acknowledge(c, m.progress[[2]string{c.group, one.name}], one)
			}
		}
		for _, name := range liteNames {
			require.Len(m.t, m.sent[name], int(m.progress[[2]string{c.group, name}].highest), "%s in %s", c.group, name)
		}
	}
}
