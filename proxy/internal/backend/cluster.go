// SPDX-License-Identifier: Apache-2.0

// Package backend connects the gRPC Proxy to Brokers: the Broker in the same process (Local), or all Brokers of a
// cluster (Cluster). Both follow the contract of proxy.Brokers. Java: ServiceManagerFactory.
//
// cluster.go: forwards requests to rocketd and Java Brokers over the remoting protocol. Each gRPC client gets its own
// connections, so that a Broker sees it like any remoting client.
package backend

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/auth"
	"rocketd/internal/base/certs"
	"rocketd/internal/base/notify"
	"rocketd/internal/base/run"
	"rocketd/internal/base/ttlcache"
	"rocketd/internal/model/failure"
	"rocketd/internal/model/rpc"
	"rocketd/protocol"
	"rocketd/remoting"
)

// Timeout is the timeout of a request to a Broker or NameServer, excluding long polling time.
const Timeout = 3 * time.Second

// maxCallbacks limits the Broker-to-client requests in progress for one client.
const maxCallbacks = 256

// popGrace is how long a stopping Proxy still waits for a POP. The Broker keeps an abandoned one until its connection closes,
// and the messages that it takes meanwhile stay invisible. A busy consumer's POP completes within this time.
const popGrace = time.Second

// immediatePopTimeout gives a POP without long polling as much time as the longest one with default settings. A Broker that
// has stalled still serves it, and after a timeout its messages would stay invisible.
const immediatePopTimeout = 20*time.Second + Timeout

type shutdownKey struct{}

// WithShutdown returns a context whose POP requests, which outlive it, are aborted popGrace after shutdown is canceled.
func WithShutdown(ctx, shutdown context.Context) context.Context {
	return context.WithValue(ctx, shutdownKey{}, shutdown)
}

var wall = clockwork.NewRealClock()

// Config configures the connections to NameServers and remote Brokers.
type Config struct {
	NameServers  func() []string
	TLS          *certs.Client                                                     // TLS settings; nil for plaintext
	Guard        func() *auth.Guard                                                // returns the guard that signs requests, or nil
	IsClientCall func(ctx context.Context) bool                                    // reports whether a request is made for a client rather than by the Proxy
	Dial         func(ctx context.Context, network, addr string) (net.Conn, error) // nil means TCP
	Log          zerolog.Logger
}

// Cluster reaches all Brokers that are registered with the NameServers.
type Cluster struct {
	local Broker // the Broker in this process; nil in cluster mode

	cfg    Config
	shared *remoting.Client // connections for metadata queries and for clients that have sent no heartbeat

	mu        sync.Mutex
	perClient map[uint64]*remoting.Client // each gRPC client's own connections, by peer id

	preferred atomic.Pointer[nameServerConn] // the NameServer that responded last
	brokers   *loadingCache[struct{}]        // only decides when known is updated
	topics    *loadingCache[[]Part]
	groups    *loadingCache[*protocol.GroupConfig]
	routes    *loadingCache[*protocol.TopicRoute]

	namespaces namespaceCache

	known      knownBrokers
	lastRoutes *ttlcache.Cache[string, *protocol.TopicRoute] // the last result of fetchRoute, however old
	poller     poller
	closed     context.Context // canceled by Close
	markClosed context.CancelFunc
}

// NewCluster returns a Cluster, which connects on first use.
func NewCluster(cfg Config) *Cluster {
	cl := &Cluster{
		cfg: cfg, perClient: map[uint64]*remoting.Client{}, brokers: newLoadingCache[struct{}](wall),
		topics: newLoadingCache[[]Part](wall), groups: newLoadingCache[*protocol.GroupConfig](wall),
		routes: newLoadingCache[*protocol.TopicRoute](wall), lastRoutes: ttlcache.New[string, *protocol.TopicRoute](wall, cacheTTL, maxCacheEntries),
		known: knownBrokers{groups: map[string]*replicaGroup{}}, poller: poller{wake: notify.NewSignal()},
	}
	cl.namespaces.loads = newLoadingCacheWithTTL[*Namespaces](wall, namespacesTTL)
	cl.closed, cl.markClosed = context.WithCancel(context.Background())
	cl.shared = cl.NewClient(nil)
	return cl
}

// NewClient returns a client for NameServers and Brokers. callbacks serves their requests, and may be nil.
func (cl *Cluster) NewClient(callbacks *remoting.Mux) *remoting.Client {
	return cl.NewSigningClient(callbacks, nil)
}

// NewSigningClient is NewClient with a signer for all requests, which may be nil.
func (cl *Cluster) NewSigningClient(callbacks *remoting.Mux, signer remoting.Signer) *remoting.Client {
	cfg := remoting.DefaultClientConfig()
	cfg.TLS, cfg.Signer = cl.cfg.TLS, signer
	return remoting.NewClient(cfg, callbacks, cl.cfg.Log, cl.dial)
}

func (cl *Cluster) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	dial := cl.cfg.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	nc, err := dial(ctx, network, addr)
	if err != nil { // Call also dials, after GO_AWAY
		return nil, rpc.NotSentError{Err: err}
	}
	return nc, nil
}

// Close closes all connections.
func (cl *Cluster) Close() error {
	cl.markClosed()
	cl.mu.Lock()
	clients := slices.Collect(maps.Values(cl.perClient))
	clear(cl.perClient)
	cl.mu.Unlock()
	err := cl.shared.Close()
	for _, client := range clients {
		err = errors.Join(err, client.Close())
	}
	return err
}

// Handle sends a client's request to the master of a Broker name.
func (cl *Cluster) Handle(ctx context.Context, broker string, peer remoting.Peer, req *protocol.Command) (*protocol.Command, error) {
	return cl.Forward(ctx, broker, req, func(ctx context.Context) (string, CallFunc, error) {
		addr, err := cl.addrOf(ctx, broker)
		if err != nil {
			return "", nil, err
		}
		return cl.connect(ctx, broker, addr, peer, req.Code)
	})
}

// connect opens the connection for a client's request to the Broker at addr.
func (cl *Cluster) connect(ctx context.Context, broker, addr string, peer remoting.Peer, code int32) (string, CallFunc, error) {
	client := cl.clientFor(peer, code == protocol.HeartBeat || code == protocol.LiteSubscriptionCtl)
	conn, err := cl.Peer(ctx, client, broker, addr)
	return addr, func(ctx context.Context, original *protocol.Command) (*protocol.Command, error) {
		req := *original
		req.Fields = slices.Clone(req.Fields)
		rpc.SetBrokerName(&req, broker)
		if cl.cfg.IsClientCall(ctx) {
			req.SetField(protocol.ExtForClient, "true")
		} else {
			req.SetField(failure.RequestedField, "true")
		}
		ctx, cancel := requestContext(ctx, &req, func() {
			if client != cl.shared {
				_ = conn.Close() // makes the Broker drop the POP
			}
		})
		defer cancel()
		return client.Call(ctx, addr, cl.sign(ctx, &req, peer.RemoteAddr()))
	}, err
}

// sign signs a request on behalf of the client at address from, if access control is configured.
func (cl *Cluster) sign(ctx context.Context, req *protocol.Command, from string) *protocol.Command {
	if guard := cl.cfg.Guard(); guard != nil {
		return guard.Sign(ctx, req, from)
	}
	return req
}

// requestContext adds the request's timeout to ctx. A POP continues when its client disconnects, so that the Proxy
// receives the popped messages and can return them. abandoned is called if a shutdown has ended the POP.
func requestContext(ctx context.Context, req *protocol.Command, abandoned func()) (context.Context, context.CancelFunc) {
	if req.Code == protocol.Notification {
		return clockwork.WithTimeout(ctx, wall, time.Duration(rpc.IntField(req, "pollTime"))*time.Millisecond+Timeout)
	}
	popsBroadcast := req.Code == protocol.PopBroadcast && rpc.IntField(req, "maxMsgNums") > 0
	if req.Code != protocol.PopMessage && req.Code != protocol.PopLiteMessage && !popsBroadcast {
		return clockwork.WithTimeout(ctx, wall, Timeout)
	}
	var h protocol.PopHeader // lite and broadcast pops have the same required fields
	if protocol.CodecOf[protocol.PopHeader]("rmq").Decode(req.Fields, &h) != nil {
		return context.WithCancel(ctx)
	}
	timeout := time.Duration(h.PollMs)*time.Millisecond + Timeout
	if h.PollMs == 0 {
		timeout = immediatePopTimeout
	}
	detached, cancel := clockwork.WithTimeout(context.WithoutCancel(ctx), wall, timeout)
	unwatchMaster := context.AfterFunc(ctx, func() {
		if errors.Is(context.Cause(ctx), errMasterReplaced) {
			cancel()
		}
	})
	shutdown, ok := ctx.Value(shutdownKey{}).(context.Context)
	if !ok {
		shutdown = context.Background()
	}
	unwatchShutdown := context.AfterFunc(shutdown, func() {
		if run.Sleep(detached, wall, popGrace); detached.Err() == nil {
			cancel()
			abandoned()
		}
	})
	return detached, func() {
		unwatchMaster()
		unwatchShutdown()
		cancel()
	}
}

// clientFor returns the Broker connections of a client: shared ones until it registers with a Broker, then its own.
func (cl *Cluster) clientFor(peer remoting.Peer, registers bool) *remoting.Client {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if registers && cl.perClient[peer.ID()] == nil {
		cl.perClient[peer.ID()] = cl.NewClient(callbacksTo(peer, cl.cfg.Log))
	}
	return cmp.Or(cl.perClient[peer.ID()], cl.shared)
}

// PeerClosed closes the connections of a client.
func (cl *Cluster) PeerClosed(peer remoting.Peer) {
	cl.mu.Lock()
	client := cl.perClient[peer.ID()]
	delete(cl.perClient, peer.ID())
	cl.mu.Unlock()
	if client != nil {
		_ = client.Close()
	}
}

// callbacksTo returns the handlers that forward Broker-to-client requests to peer.
func callbacksTo(peer remoting.Peer, log zerolog.Logger) *remoting.Mux {
	mux, lane := remoting.NewMux(log), remoting.NewLane("callbacks", maxCallbacks, false)
	forward := func(ctx context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
		resp, err := peer.Call(ctx, c.Request())
		if err != nil {
			return nil, err
		}
		c.SetStatus(resp.Code, resp.Remark)
		c.SetBody(resp.Body)
		return nil, nil
	}
	remoting.Handle(mux, protocol.GetConsumerRunningInfo, lane, forward)
	remoting.Handle(mux, protocol.ConsumeMessageDirectly, lane, forward)
	forwardOneway := func(_ context.Context, c *remoting.Call, _ *protocol.Empty) (*protocol.Empty, error) {
		req := *c.Request()
		req.Body = bytes.Clone(req.Body)
		return nil, peer.Oneway(&req)
	}
	remoting.Handle(mux, protocol.CheckTransactionState, lane, forwardOneway)
	remoting.Handle(mux, protocol.NotifyUnsubscribeLite, lane, forwardOneway)
	return mux
}
