// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rocketd/broker/internal/longpoll"
	"rocketd/internal/base/vfs"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
)

const (
	pollQueues      = 2
	pollClients     = 8
	pollConnections = 3
	skippedAfter    = 5 * time.Second // when a pull returns after messages that do not match its tag
)

// Clients long-poll while messages arrive, time passes, connections break and the Broker stops. Invariants: each pull
// on a live connection gets exactly one response, when a matching message arrives, at its deadline or at shutdown, and
// not earlier; a client's responses contain exactly the messages with its tag; a request that waits for several queues
// is woken once, by the first message in any of them. Time is virtual, so even a nanosecond of lateness is detected.
func TestEveryParkedPullGetsOneResponse(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		steps := rapid.SliceOfN(rapid.Custom(drawPollStep), 20, 200).Draw(rt, "steps")
		if broken := inVirtualTime(t, func(t *testing.T, v *assertionFailure) {
			p := newPolls(t, v)
			defer p.close()
			for _, s := range steps {
				pollActions[s.do](p, s)
				p.check()
			}
			p.end()
		}); broken != "" {
			rt.Fatal(broken)
		}
	})
}

// assertionFailure collects the failure of a check in virtual time, because rapid's own panics cannot leave the synctest bubble.
type assertionFailure struct{ text string }

func (v *assertionFailure) Errorf(format string, args ...any) { v.text += fmt.Sprintf(format, args...) }
func (v *assertionFailure) FailNow()                          { panic(v) }

// inVirtualTime runs check in a synctest bubble and returns its failure message, if any.
func inVirtualTime(t *testing.T, check func(t *testing.T, v *assertionFailure)) string {
	v := new(assertionFailure)
	synctest.Test(t, func(t *testing.T) {
		defer func() {
			if panicked := recover(); panicked != nil && panicked != v {
				panic(panicked)
			}
		}()
		check(t, v)
	})
	return v.text
}

// pollStep is one event. It is drawn independently of earlier responses, so that rapid can shrink a failure.
type pollStep struct {
	do         string
	clients    uint8 // one bit per client
	client     int
	connection int
	queue      int32
	tag        string
	hold, pass time.Duration
}

func drawPollStep(rt *rapid.T) pollStep {
	ms := func(most int, what string) time.Duration {
		return time.Duration(rapid.IntRange(1, most).Draw(rt, what)) * time.Millisecond
	}
	return pollStep{
		do:         rapid.SampledFrom(slices.Sorted(maps.Keys(pollActions))).Draw(rt, "do"),
		clients:    rapid.Uint8().Draw(rt, "clients"),
		client:     rapid.IntRange(0, pollClients-1).Draw(rt, "client"),
		connection: rapid.IntRange(0, pollConnections-1).Draw(rt, "connection"),
		queue:      rapid.Int32Range(0, pollQueues-1).Draw(rt, "queue"),
		tag:        rapid.SampledFrom([]string{"a", "b", "c"}).Draw(rt, "tag"),
		hold:       ms(15_000, "hold"), pass: ms(6000, "pass"),
	}
}

var pollActions = map[string]func(p *polls, s pollStep){
	"poll": func(p *polls, s pollStep) {
		for i, c := range p.pollers {
			if s.clients>>i&1 == 1 {
				p.poll(c, s.hold)
			}
		}
	},
	"pop": func(p *polls, s pollStep) {
		for i, c := range p.poppers {
			if s.clients>>i&1 == 1 {
				p.pop(c, s.hold)
			}
		}
	},
	"send": func(p *polls, s pollStep) { p.send(s.queue, s.tag) },
	"pass": func(_ *polls, s pollStep) { time.Sleep(s.pass) },
	"poll while a message comes": func(p *polls, s pollStep) {
		p.racing = true
		p.poll(p.pollers[s.client], s.hold)
		p.send(p.pollers[s.client].queue, s.tag)
	},
	"a message comes at a deadline": func(p *polls, s pollStep) {
		c := p.pollers[s.client]
		if c.opaque != 0 {
			time.Sleep(time.Until(c.until))
		}
		p.send(c.queue, s.tag)
	},
	"a connection breaks while a message comes": func(p *polls, s pollStep) {
		p.disconnect(s.connection)
		p.send(s.queue, s.tag)
	},
}

// polls is the model of the long-polling clients.
type polls struct {
	v        *assertionFailure
	b        *liveBroker
	producer *remoting.Client
	tags     [pollQueues][]string // of the messages, by queue and offset
	conns    []*pollConn
	pollers  []*poller
	poppers  []*popper
	racing   bool // a message is sent concurrently with a pull
	ended    bool
}

// poller is a client with one queue and at most one pull at a time.
type poller struct {
	conn   int
	queue  int32
	tag    string // or SubscribeAll
	cursor int64  // the next offset to pull
	opaque int32  // of the pending pull; 0 if there is none
	until  time.Time
	fresh  bool // the pull has just been sent
}

// popper waits for a message in any of its queues.
type popper struct {
	keys  []longpoll.Key
	waits bool
	until time.Time // set to now when a message arrives
	woken atomic.Int32
}

// pollConn is a client connection whose responses are read in the background.
type pollConn struct {
	net.Conn
	responses chan *protocol.Command // closed when the connection ends
	opaque    int32
}

func newPolls(t *testing.T, v *assertionFailure) *polls {
	p := &polls{v: v, b: newBroker(t, vfs.NewMem(), clockwork.NewRealClock(), func(c *Config) { c.MaxIdleSeconds = 3600 })}
	p.producer = remoting.NewClient(remoting.DefaultClientConfig(), nil, zerolog.Nop(), p.b.network.Dial)
	require.NoError(v, p.b.topics.Put(protocol.NewTopicConfig("T", pollQueues, pollQueues, protocol.PermRead|protocol.PermWrite)))
	for range pollConnections {
		p.conns = append(p.conns, p.dial())
	}
	for i := range pollClients {
		tag := []string{protocol.SubscribeAll, "a", "b"}[i%3]
		p.pollers = append(p.pollers, &poller{conn: i % pollConnections, queue: int32(i % pollQueues), tag: tag})
	}
	for _, key := range []longpoll.Key{{Topic: "T", QueueID: longpoll.AnyQueue}, {Topic: "T", QueueID: 0}, {Topic: "T", QueueID: 1}} {
		p.poppers = append(p.poppers, &popper{keys: []longpoll.Key{{Topic: message.RetryTopic("G"), QueueID: longpoll.AnyQueue}, key}})
	}
	return p
}

func (p *polls) close() {
	for _, c := range p.conns {
		_ = c.Close()
	}
	_ = p.producer.Close()
	_ = p.b.stop() // end has already checked the result
}

func (p *polls) dial() *pollConn {
	conn, err := p.b.network.Dial(context.Background(), "tcp", "0.0.0.0:10911")
	require.NoError(p.v, err)
	c := &pollConn{Conn: conn, responses: make(chan *protocol.Command, 100)}
	go c.read()
	return c
}

func (c *pollConn) read() {
	defer close(c.responses)
	in := bufio.NewReader(c)
	for {
		var size uint32
		if binary.Read(in, binary.BigEndian, &size) != nil {
			return
		}
		frame, resp := make([]byte, size), new(protocol.Command)
		if _, err := io.ReadFull(in, frame); err != nil || protocol.Decode(frame, resp) != nil {
			return
		}
		c.responses <- resp
	}
}

// poll starts a pull for a client, unless one is pending.
func (p *polls) poll(c *poller, hold time.Duration) {
	if c.opaque != 0 {
		return
	}
	conn := p.conns[c.conn]
	conn.opaque++
	req := protocol.NewRequest(protocol.PullMessage, &protocol.PullHeader{
		ConsumerGroup: "G", Topic: "T", QueueID: c.queue, QueueOffset: c.cursor, MaxMsgNums: 32, SuspendTimeoutMs: hold.Milliseconds(),
		SysFlag: protocol.PullFlagSuspend | protocol.PullFlagSubscription, Subscription: c.tag, ExpressionType: protocol.ExpressionTag,
	})
	req.Opaque = conn.opaque
	frame, err := protocol.Append(nil, req)
	require.NoError(p.v, err)
	c.fresh, c.opaque, c.until = true, conn.opaque, time.Now().Add(hold)
	_, err = conn.Write(frame)
	require.NoError(p.v, err)
}

// pop parks a request for a popper, unless one is parked.
func (p *polls) pop(c *popper, hold time.Duration) {
	if c.waits {
		return
	}
	c.waits, c.until = true, time.Now().Add(hold)
	require.NotNil(p.v, p.b.parked.Park(longpoll.Parking{Deadline: c.until, Wake: func() { c.woken.Add(1) }}, c.keys...))
}

func (p *polls) send(queue int32, tag string) {
	req := protocol.NewRequest(protocol.SendMessage, &protocol.SendHeader{
		ProducerGroup: "P", Topic: "T", QueueID: queue, BornTimestampMs: 1, Properties: message.EncodeProperties(map[string]string{message.PropTags: tag}),
	})
	req.Body = []byte(bodyOf(queue, int64(len(p.tags[queue]))))
	resp, err := p.producer.Call(context.Background(), "0.0.0.0:10911", req)
	require.NoError(p.v, err)
	require.Equal(p.v, protocol.Success, resp.Code, resp.Remark)
	p.tags[queue] = append(p.tags[queue], tag)
	for _, c := range p.pollers {
		if soon := time.Now().Add(skippedAfter); c.queue == queue && soon.Before(c.until) {
			c.until = soon
		}
	}
	for _, c := range p.poppers {
		if id := c.keys[1].QueueID; id == queue || id == longpoll.AnyQueue {
			c.until = time.Now()
		}
	}
}

// disconnect closes a connection and moves its clients to a new one.
func (p *polls) disconnect(conn int) {
	require.NoError(p.v, p.conns[conn].Close())
	p.conns[conn] = p.dial()
	for _, c := range p.pollers {
		if c.conn == conn {
			c.opaque = 0
		}
	}
}

// end stops the Broker, which must respond to all parked requests.
func (p *polls) end() {
	p.ended = true
	require.NoError(p.v, p.b.stop())
	p.check()
}

// check waits until all goroutines are idle, verifies the responses, and requires that the remaining requests should
// wait.
func (p *polls) check() {
	synctest.Wait()
	for i, conn := range p.conns {
		for len(conn.responses) > 0 {
			resp := <-conn.responses
			p.take(p.waiting(i, resp), resp)
		}
	}
	p.racing = false
	waiting := 0
	for _, c := range p.pollers {
		if c.opaque != 0 {
			require.Empty(p.v, p.wanted(c, int64(len(p.tags[c.queue]))), "messages for a pull that waits")
			require.True(p.v, time.Now().Before(c.until) && !p.ended, "the pull got no response although its deadline was %v", c.until)
			waiting, c.fresh = waiting+1, false
		}
	}
	for _, c := range p.poppers {
		if c.waits && (p.ended || !time.Now().Before(c.until)) {
			require.EqualValues(p.v, 1, c.woken.Swap(0), "a pop that was to wait until %v", c.until)
			c.waits = false
		} else if c.waits {
			waiting++
		}
		require.Zero(p.v, c.woken.Load(), "spurious wake-up of a pop")
	}
	require.Equal(p.v, waiting, p.b.parked.Len())
}

// waiting returns the client that a response belongs to.
func (p *polls) waiting(conn int, resp *protocol.Command) *poller {
	for _, c := range p.pollers {
		if c.conn == conn && c.opaque == resp.Opaque {
			return c
		}
	}
	require.Fail(p.v, "a response that matches no pending pull", "%d %s", resp.Code, resp.Remark)
	return nil
}

// wanted returns the messages with the client's tag from its cursor up to end.
func (p *polls) wanted(c *poller, end int64) (bodies []string) {
	for offset := c.cursor; offset < end; offset++ {
		if c.tag == protocol.SubscribeAll || c.tag == p.tags[c.queue][offset] {
			bodies = append(bodies, bodyOf(c.queue, offset))
		}
	}
	return bodies
}

// take verifies a response and advances the client's cursor.
func (p *polls) take(c *poller, resp *protocol.Command) {
	var result protocol.PullResult
	require.NoError(p.v, protocol.CodecOf[protocol.PullResult]("rmq").Decode(resp.Fields, &result))
	next, due := result.NextBeginOffset, p.ended || !time.Now().Before(c.until)
	require.LessOrEqual(p.v, next, int64(len(p.tags[c.queue])))
	got, want := bodiesOf(p.v, resp.Body), p.wanted(c, next)
	require.Equal(p.v, want, got)
	switch resp.Code {
	case protocol.Success:
		require.NotEmpty(p.v, got)
	case protocol.PullNotFound:
		require.Equal(p.v, c.cursor, next)
		require.True(p.v, due, "the pull waits until %v", c.until)
	case protocol.PullRetryImmediately:
		require.Empty(p.v, got)
		require.Greater(p.v, next, c.cursor, "messages with other tags are skipped")
		require.True(p.v, due || c.fresh || p.racing, "the pull waits until %v", c.until)
	default:
		require.Fail(p.v, "another outcome", "%d %s", resp.Code, resp.Remark)
	}
	c.cursor, c.opaque = next, 0
}
