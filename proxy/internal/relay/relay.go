// SPDX-License-Identifier: Apache-2.0

// Package relay serves remoting clients on the Proxy's remotingListenPort. To them the Proxy is the NameServer and
// every Broker: topic routes contain only its address, and it forwards each request to the Broker that the request
// names. Java: RemotingProtocolServer. Deviations: LEDGER proxy-remoting, proxy-remoting-acl.
//
// relay.go: the server, and its sessions.
package relay

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"rocketd/internal/auth"
	"rocketd/internal/base/memlimit"
	"rocketd/internal/base/ttlcache"
	"rocketd/internal/clientrelay"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/remoting"
)

// Cluster provides the metadata of the NameServers, and connections to Brokers. Its results must not be modified.
type Cluster interface {
	Brokers(ctx context.Context) (map[string]protocol.BrokerData, error)
	// TopicRoute returns nil for an unknown topic. Unless reload is set, the route may be a few seconds old.
	TopicRoute(ctx context.Context, topic string, reload bool) (*protocol.TopicRoute, error)
	// BrokersChanged returns a channel that is closed when the result of Brokers changes.
	BrokersChanged() <-chan struct{}
	// Forward sends req through connect, and again after a failover if that cannot duplicate it.
	Forward(ctx context.Context, broker string, req *protocol.Command, connect func(context.Context) (addr string, call callFunc, err error)) (*protocol.Command, error)
	NewClient(callbacks *remoting.Mux) *remoting.Client
	// Peer returns the connection of such a client to a Broker.
	Peer(ctx context.Context, client *remoting.Client, broker, addr string) (remoting.Peer, error)
}

// callFunc sends a request over an open connection.
type callFunc = func(ctx context.Context, req *protocol.Command) (*protocol.Command, error)

// Broker is the Broker in this process.
type Broker interface {
	Handle(ctx context.Context, peer remoting.Peer, req *protocol.Command) (*protocol.Command, error)
	PeerClosed(peer remoting.Peer)
	Name() string
	IsMaster() bool
	AdvertisedAddr() string
	HostFor(client netip.Addr) string
}

// Config configures a Server.
type Config struct {
	Cluster Cluster
	Local   Broker             // nil in cluster mode
	Guard   func() *auth.Guard // returns nil if access control is disabled
	// CheckUsersLoaded returns an error if the guard has no users yet, and so rejects valid credentials.
	CheckUsersLoaded func(guard *auth.Guard) error
	// Qualifies reports whether a namespace is declared and has stored names of its own.
	Qualifies func(ctx context.Context, ns string) (bool, error)
	// CheckSend returns an error if the topic does not accept a message with these properties.
	CheckSend func(ctx context.Context, topic, properties string) error

	AccessHost string // the host in topic routes; if empty, the Broker's host or the one that the client connected to
	AccessPort string
	Limiter    *remoting.ConnLimiter
	Clock      clockwork.Clock
	Log        zerolog.Logger
	Rejections *diagnostics.Recorder
}

// Server relays the requests of the connections that are passed to Accept.
type Server struct {
	cfg      Config
	server   *remoting.Server
	listener *listener
	warnings zerolog.Logger // sampled

	sessions     sync.Map // *session by peer ID
	transactions *ttlcache.Cache[transaction, string]
	inFlight     atomic.Int64
	shared       *clientrelay.Relay

	draining   context.Context // canceled when shutdown begins
	beginDrain context.CancelFunc
}

// New returns a Server. Call Run to start serving.
func New(cfg Config) *Server {
	s := &Server{
		cfg: cfg, listener: &listener{conns: make(chan net.Conn), closed: make(chan struct{})},
		warnings:     cfg.Log.Sample(&zerolog.BurstSampler{Burst: 5, Period: time.Minute}),
		transactions: ttlcache.New[transaction, string](cfg.Clock, transactionTTL, maxTransactions),
	}
	s.shared = &clientrelay.Relay{Clock: cfg.Clock, Warnings: s.warnings, MaxReplayAge: maxReplayAge}
	s.draining, s.beginDrain = context.WithCancel(context.Background())
	server := remoting.DefaultServerConfig()
	server.ConnLimiter = cfg.Limiter
	server.MaxLongFrameBytes = memlimit.Fit(server.MaxLongFrameBytes, memlimit.LongFrames)
	server.MaxRequestMemoryBytes = memlimit.Fit(server.MaxRequestMemoryBytes, memlimit.Requests)
	server.MaxPendingBytes = memlimit.Fit(server.MaxPendingBytes, memlimit.PendingBytes)
	s.server = remoting.NewServer(server, s.requests(), cfg.Log, remoting.Hooks{OnOpen: s.open, OnClose: s.close, OnDrain: s.beginDrain})
	return s
}

// Metrics returns the metrics of the connections and requests.
func (s *Server) Metrics() prometheus.Collector { return s.server }

// Run serves clients until ctx is done.
func (s *Server) Run(ctx context.Context) error { return s.server.Serve(ctx, s.listener) }

// Accept takes over a connection, after any TLS handshake, and its slot in the connection limit.
func (s *Server) Accept(nc net.Conn, slot *remoting.ConnSlot) {
	select {
	case s.listener.conns <- slot.HandOver(nc):
	case <-s.listener.closed:
		_ = nc.Close() // nothing has been written yet
		slot.Release()
	}
}

func (s *Server) open(client remoting.Peer) {
	se := &session{
		Peer: client, server: s, state: s.shared.NewSession(client), watched: map[string]bool{},
		pins: ttlcache.New[string, string](s.cfg.Clock, pinTTL, maxPins),
	}
	se.ctx, se.cancel = context.WithCancel(context.Background())
	se.brokers = s.cfg.Cluster.NewClient(clientrelay.Callbacks(se, false, s.cfg.Clock, s.cfg.Log))
	s.sessions.Store(client.ID(), se)
}

// close removes a client from all Brokers, which then notify the rest of its groups.
func (s *Server) close(client remoting.Peer) {
	se, _ := s.sessions.LoadAndDelete(client.ID())
	se.(*session).cancel()
	se.(*session).state.Close()
	_ = se.(*session).brokers.Close() // never fails
	if s.cfg.Local != nil {
		s.cfg.Local.PeerClosed(se.(*session))
	}
}

func (s *Server) sessionOf(c *remoting.Call) *session {
	se, _ := s.sessions.Load(c.PeerID())
	return se.(*session)
}

// listener passes the connections of Accept to the remoting server.
type listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.conns:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *listener) Addr() net.Addr { return nil }
