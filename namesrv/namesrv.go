// SPDX-License-Identifier: Apache-2.0

// Package namesrv is the NameServer: Brokers register their topics, and clients query topic routes. The routes are kept
// only in memory; each Broker repeats its registration every 30 seconds.
//
// namesrv.go: the server's construction and lifecycle. The requests are listed in requests.go.
package namesrv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"rocketd/internal/base/jsontable"
	"rocketd/internal/base/run"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/remoting"
)

// Deps are the server's external dependencies.
type Deps struct {
	FS      vfs.FS
	Clock   clockwork.Clock
	Log     zerolog.Logger
	Metrics prometheus.Registerer // registry for Prometheus metrics; may be nil
	Listen  func(network, addr string) (net.Listener, error)
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error) // opens connections to Brokers; nil means TCP

	// Intercept runs before each handler (see remoting.WithInterceptor). Call.Needs gives it the required permissions.
	// It may be nil.
	Intercept func(ctx context.Context, c *remoting.Call) error
}

// Server is one NameServer.
type Server struct {
	fs      vfs.FS
	clock   clockwork.Clock
	log     zerolog.Logger
	listen  func(network, addr string) (net.Listener, error)
	metrics prometheus.Registerer

	cfg         atomic.Pointer[Config] // the current configuration, replaced atomically on each update
	configuring sync.Mutex             // serializes configuration updates, including the file write

	registry *registry
	client   *remoting.Client // sends notifications to Brokers
	kv       *kvStore
	mux      *remoting.Mux
	started  time.Time
	warmUp   warmUp

	knownBrokersFile *jsontable.File
	noRoute          diagnostics.Rejections // counts route queries for unknown topics, for mqadmin doctor
	noRetryRoute     diagnostics.Rejections // route queries of consumers that no Broker has registered
	rejections       *diagnostics.Recorder

	addr  string // where Run listens; written before ready is closed
	ready chan struct{}
}

// New validates the configuration and loads kvConfig.json. It starts nothing.
func New(cfg Config, deps Deps) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{
		fs:       deps.FS,
		clock:    deps.Clock,
		log:      deps.Log.With().Str("part", "namesrv").Logger(),
		listen:   deps.Listen,
		metrics:  deps.Metrics,
		registry: newRegistry(func() int64 { return deps.Clock.Now().UnixMilli() }),
		started:  deps.Clock.Now(),
		ready:    make(chan struct{}),
	}
	s.rejections = diagnostics.NewRecorder(s.clock, s.log)
	cfg.KeepTLS(s.log)
	cfg.ApplyConnLimits()
	s.cfg.Store(&cfg)
	kv, err := openKV(&jsontable.File{Path: cfg.KVConfigPath, FS: s.fs, Clock: s.clock, Log: s.log, Dispensable: true})
	if err != nil {
		return nil, err
	}
	s.kv = kv
	s.knownBrokersFile = &jsontable.File{Path: knownBrokersPath(cfg.KVConfigPath), FS: s.fs, Clock: s.clock, Log: s.log, Dispensable: true}
	expected, err := s.registry.known.load(s.knownBrokersFile, s.nowMs())
	if err != nil {
		s.log.Warn().Err(err).Msg("failed to read the saved list of known Brokers; the NameServer starts with an empty list")
	}
	s.warmUp.expect(expected)
	s.mux = s.requests(deps.Intercept)
	client := remoting.DefaultClientConfig()
	client.Signer = cfg.signer()
	client.TLS = cfg.TLSClient(s.log)
	s.client = remoting.NewClient(client, nil, s.log, deps.Dial)
	return s, nil
}

// Run serves until ctx ends, and returns nil then.
func (s *Server) Run(ctx context.Context) error {
	cfg := s.config()
	addr := net.JoinHostPort(remoting.BareHost(cfg.BindAddress), strconv.Itoa(int(cfg.ListenPort)))
	l, err := s.listen("tcp", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("the address %s is already in use: is another name server running?", addr)
	}
	if err != nil {
		return fmt.Errorf("listen on %s: %w", addr, err)
	}
	connections := cfg.ServerConfig
	connections.TLS = cfg.TLSServer(s.log)
	server := remoting.NewServer(connections, s.mux, s.log, remoting.Hooks{OnClose: func(peer remoting.Peer) {
		// The shutdown disconnects running Brokers. They stay in the last routes, and the next start waits for them.
		if ctx.Err() == nil {
			s.peerClosed(peer)
		}
	}})
	if err := s.registerMetrics(server); err != nil {
		return errors.Join(err, l.Close())
	}
	g := run.NewGroup(ctx)
	g.Go(0, "namesrv.server", func(ctx context.Context) error { return server.Serve(ctx, l) })
	g.Go(1, "namesrv.expire", s.expireLoop)
	g.Go(1, "namesrv.members", s.notifyMembers)
	g.Go(1, "namesrv.knownBrokers", s.saveKnownBrokers)
	g.Go(1, "namesrv.warmUp", s.endWarmUp)
	s.addr = l.Addr().String()
	close(s.ready)
	return g.Wait()
}

// Ready is closed once the server is listening.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Addr is where the server listens. It is known once Ready is closed.
func (s *Server) Addr() string { return s.addr }

// Rejections returns the server's record of rejections, which its Raft voters share.
func (s *Server) Rejections() *diagnostics.Recorder { return s.rejections }

// Handle serves one in-process request. peer may be nil.
func (s *Server) Handle(ctx context.Context, peer remoting.Peer, cmd *protocol.Command) (*protocol.Command, error) {
	return s.mux.Handle(ctx, peer, cmd)
}

// config returns the current configuration, which the caller must not modify.
func (s *Server) config() *Config { return s.cfg.Load() }

func (s *Server) nowMs() int64 { return s.clock.Now().UnixMilli() }

// CheckReady returns nil if the server is serving requests and has complete topic routes, and otherwise the reason why not.
func (s *Server) CheckReady() error {
	select {
	case <-s.ready:
	default:
		return errors.New("the name server is starting")
	}
	if err := s.checkWarm(); err != nil {
		return fmt.Errorf("the name server rejects route queries: %w", err)
	}
	return nil
}
