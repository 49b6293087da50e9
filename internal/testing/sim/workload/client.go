// SPDX-License-Identifier: Apache-2.0

// One client: its connections, topic route and heartbeats. Java: MQClientInstance.

package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rocketd/internal/testing/sim/history"
	"rocketd/protocol"
	"rocketd/remoting"
)

const (
	clientVersion     = 513 // 5.5.0
	requestTimeout    = 4 * time.Second
	heartbeatInterval = 5 * time.Second
	errorBackoff      = time.Second
	// firstHeartbeatWait stands for the synchronous heartbeat with which the official clients start.
	firstHeartbeatWait = 200 * time.Millisecond
)

// client is one run of a client process.
type client struct {
	*load
	*random
	profile
	name     string
	timeout  time.Duration   // of a request
	ctx      context.Context // ends when the process crashes
	cancel   context.CancelFunc
	remoting *remoting.Client
	grpc     *grpcSession // nil for a remoting client
	stopping atomic.Bool  // it shuts down instead of crashing

	heartbeat atomic.Pointer[protocol.Command]
	peers     sync.Map // the id of the last connection, by address

	route   *sync.Map // the addresses by broker id, for each brokerName
	onCheck atomic.Pointer[func(addr string, h protocol.CheckTransactionStateHeader)]
}

func (l *load) newClient(role string) *client {
	c := &client{load: l, name: l.topic + "-" + role, profile: l.profileFor(role), route: &sync.Map{}}
	c.timeout = c.sdk.timeout
	c.random = &random{source: l.env.Rand(fmt.Sprint("client/", c.name, "/", l.intN(1<<30)))}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	mux := remoting.NewMux(zerolog.Nop())
	remoting.Handle(mux, protocol.CheckTransactionState, remoting.NewLane("check", 2000, false),
		func(_ context.Context, call *remoting.Call, h *protocol.CheckTransactionStateHeader) (*protocol.Empty, error) {
			if onCheck := c.onCheck.Load(); onCheck != nil {
				(*onCheck)(call.RemoteAddr(), *h)
			}
			return nil, nil
		})
	cfg := remoting.DefaultClientConfig()
	cfg.Signer = l.env.Credentials.Signer()
	c.remoting = remoting.NewClient(cfg, mux, zerolog.Nop(), l.env.Dial(c.name))
	c.describe(time.Second) // until followRoute, it can only share the operator's route
	return c
}

func (c *client) alive() bool { return c.ctx.Err() == nil }

func (c *client) shutDown() {
	c.stopping.Store(true)
	c.cancel()
	c.remoting.Close()
}

// sleep reports whether the client is still running afterwards.
func (c *client) sleep(d time.Duration) bool {
	time.Sleep(d)
	return c.alive()
}

func (c *client) repeat(interval time.Duration, f func()) {
	for f(); c.sleep(interval); {
		f()
	}
}

// followRoute loads the topic route and keeps it current. As in Java, only a timer refreshes it, and no error does.
func (c *client) followRoute() {
	missing := func(broker string) bool { return c.readable(broker) == "" }
	for c.refreshRoute(); slices.ContainsFunc(c.env.Brokers, missing) && c.sleep(errorBackoff); {
		c.refreshRoute()
	}
	intervals := []time.Duration{1, 1, 2, 3, 10}
	if c.env.History.Mode.FailsOver() {
		intervals[1] = 30 // the default of the official clients, which a former master must bridge by relaying
	}
	interval := cmp.Or(c.sdk.routeRefresh, pick(c.random, intervals...)*time.Second)
	c.describe(interval)
	go c.repeat(interval, c.refreshRoute)
}

// describe tells the checker about the client.
func (c *client) describe(routeRefresh time.Duration) {
	d := history.Client{Library: c.sdk.name, GRPC: c.sdk.grpc, Path: c.path, Timeout: c.timeout, PollTimeout: c.sdk.pollTimeout,
		Backoff: c.sdk.backoff, RouteRefresh: routeRefresh, Heartbeat: c.sdk.heartbeat}
	if c.sdk.grpc {
		d.PollTimeout += maxInvisible // the messages of a lost response stay invisible
		d.Reconnect = maxReconnectDelay
	}
	if c.path == history.LocalProxy {
		d.Reconnect += 2 * keepAliveTime // until it leaves a silent host for another replica
	}
	c.env.History.Describe(c.name, d)
}

// refreshRoute queries the first NameServer that responds. A replica group that is not in the route keeps its addresses.
func (c *client) refreshRoute() {
	for _, addr := range c.nameServers() {
		var route protocol.TopicRoute
		if c.call(addr, protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.RouteHeader{Topic: c.topic})).decode(&route) {
			for _, broker := range route.BrokerDatas {
				c.route.Store(broker.BrokerName, broker.BrokerAddrs)
			}
			return
		}
	}
}

func (c *client) replicas(broker string) map[int64]string {
	value, _ := c.route.Load(broker)
	addrs, _ := value.(map[int64]string)
	return addrs
}

func (c *client) master(broker string) string { return c.replicas(broker)[0] }

// findMaster is master for a send or a pop. A Java client whose route has no master at all first refreshes it.
func (c *client) findMaster(broker string) string {
	hasMaster := func(broker string) bool { return c.master(broker) != "" }
	if (c.sdk.isJava4() || c.sdk == java5) && !slices.ContainsFunc(c.env.Brokers, hasMaster) {
		c.refreshRoute()
	}
	return c.master(broker)
}

// readable returns the master's address, or else a slave's. Java: findBrokerAddressInSubscribe.
func (c *client) readable(broker string) string {
	addrs, lowest := c.replicas(broker), int64(math.MaxInt64)
	for id := range addrs {
		lowest = min(lowest, id)
	}
	return addrs[lowest]
}

// keepRegistered sends heartbeats to the Brokers that the client uses.
func (c *client) keepRegistered(heartbeat protocol.Heartbeat) {
	heartbeat.ClientID = c.name
	req := jsonRequest(protocol.HeartBeat, heartbeat)
	c.heartbeat.Store(req)
	for _, broker := range c.env.Brokers {
		go c.repeat(c.sdk.heartbeat, func() {
			if c.sdk == generic {
				c.call(c.readable(broker), req)
				return
			}
			addrs := c.replicas(broker)
			for _, id := range slices.Sorted(maps.Keys(addrs)) {
				if id == 0 || heartbeat.ConsumerDataSet != nil {
					go c.call(addrs[id], req)
				}
			}
		})
	}
	if c.sdk != generic {
		c.sleep(firstHeartbeatWait)
	}
}

// greet sends a heartbeat on each new connection to a Broker, as Java 5.x does.
func (c *client) greet(addr string, peer remoting.Peer) {
	if req := c.heartbeat.Load(); req != nil && c.sdk == java5 && !slices.Contains(c.env.NameServers, addr) {
		if last, _ := c.peers.Swap(addr, peer.ID()); last != peer.ID() {
			go c.call(addr, req)
		}
	}
}

// oneway marks a request that the official clients send without waiting for a response.
func (c *client) oneway(req *protocol.Command) *protocol.Command {
	if c.sdk != generic {
		req.Flag |= protocol.FlagOneway
	}
	return req
}

func (c *client) call(addr string, req *protocol.Command) response { return c.poll(addr, req, 0) }

// poll sends a request that the server may park for the given time.
func (c *client) poll(addr string, req *protocol.Command, parked time.Duration) (r response) {
	start := c.env.History.Now()
	defer func() {
		r.addr, r.start = addr, start
		c.reportRecord(req, r)
	}()
	if addr == "" || !c.alive() {
		return failure(notSent, "no route")
	}
	timeout := c.timeout + parked
	if parked == c.sdk.suspend {
		timeout = c.sdk.pollTimeout
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	peer, err := c.remoting.Peer(ctx, addr)
	if err != nil {
		return failure(notSent, err.Error())
	}
	c.greet(addr, peer)
	own := c.sdk.shape(req)
	var resp *protocol.Command
	switch {
	case req.Flag&protocol.FlagOneway != 0:
		err = cmp.Or(peer.Oneway(own), errors.New("one-way"))
	case c.sdk == golang: // it keeps its connection after a timeout
		resp, err = peer.Call(ctx, own)
	case req.Code == protocol.SendMessage:
		// Java closes the connection that carried the send, and deduplication relies on it. Client.Call could pick a newer one.
		if resp, err = peer.Call(ctx, own); errors.Is(err, context.DeadlineExceeded) {
			_ = peer.Close()
		}
	default:
		resp, err = c.remoting.Call(ctx, addr, own)
	}
	if err != nil {
		return failure(noResponse, err.Error())
	}
	return response{Command: resp}
}

// retry repeats a request until it succeeds, or until giveUpAfter has passed.
func (c *client) retry(request func() response) response {
	for start := time.Now(); ; {
		if r := request(); r.ok() || time.Since(start) > giveUpAfter || !c.sleep(errorBackoff) {
			return r
		}
	}
}

// begin records the start of an operation. Its outcome is unknown until the caller passes the response to end.
func (c *client) begin(op *history.Op) (end func(response)) {
	op.Workload, op.Client = c.topic, c.name
	op.Start, op.End, op.Outcome = c.env.History.Now(), history.Never, history.Unknown
	index := c.env.History.Add(*op)
	return func(r response) {
		op.End, op.Wall, op.Outcome, op.Detail = c.env.History.Now(), c.env.Now(), r.outcome(), r.String()
		c.env.History.Update(index, *op)
	}
}

// do sends a request and records it.
func (c *client) do(op history.Op, addr string, req *protocol.Command) response {
	end := c.begin(&op)
	r := c.call(addr, req)
	end(r)
	return r
}

// insist repeats a request to the master of op.Queue until it succeeds, and records each attempt.
func (c *client) insist(op history.Op, req *protocol.Command) {
	for !c.do(op, c.master(op.Queue.Broker), req).ok() && c.sleep(errorBackoff) {
	}
}

// await records all attempts of retry as one operation, and reports whether it succeeded.
func (c *client) await(op history.Op, request func() response) bool {
	end := c.begin(&op)
	r := c.retry(request)
	end(r)
	return r.ok()
}

// observe records what a response has shown.
func (c *client) observe(op history.Op, r response) {
	op.Workload, op.Client, op.Outcome, op.Detail = c.topic, c.name, history.Succeeded, r.addr
	op.Start, op.End, op.Wall = r.start, c.env.History.Now(), c.env.Now()
	c.env.History.Add(op)
}

// record records an event within the application.
func (c *client) record(op history.Op) { c.observe(op, response{start: c.env.History.Now()}) }
