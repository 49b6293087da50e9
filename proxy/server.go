// SPDX-License-Identifier: Apache-2.0

// Package proxy implements the gRPC Proxy for RocketMQ 5 clients. It translates each call into remoting requests for
// the Brokers, to which each gRPC client appears as an ordinary peer. Java: the proxy module.
//
// server.go: sets up, runs and stops the gRPC server.
package proxy

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/tap"

	"rocketd/internal/auth"
	"rocketd/internal/base/memlimit"
	"rocketd/internal/base/run"
	"rocketd/internal/base/ttlcache"
	"rocketd/internal/model/diagnostics"
	"rocketd/proxy/internal/backend"
	"rocketd/proxy/internal/relay"
	"rocketd/proxy/internal/traces"
	"rocketd/proxy/internal/transport"
	"rocketd/proxy/internal/watch"
)

// Deps holds the dependencies of a Server.
type Deps struct {
	Brokers Brokers
	Guard   func() *auth.Guard // access control is disabled if Guard is nil or returns nil
	Clock   clockwork.Clock
	Log     zerolog.Logger

	// OnRejected receives the sends and receives that the Proxy rejects itself as denied or invalid. It may be nil. A
	// rocketd Broker does not need it: an embedded Proxy shares its record of rejections.
	OnRejected func(topic, group string, denied bool, reason string)

	// Topics changes the topics of the Broker in this process. It may be nil.
	Topics Topics
	Traces TraceSettings
}

// Server is the gRPC server of the Proxy. Serve it only with Run: its handlers rely on its interceptors.
type Server struct {
	v2.UnimplementedMessagingServiceServer
	Deps
	cfg           *Config
	delayLevels   delayLevels
	clients       clients
	failedBrokers *ttlcache.Cache[string, struct{}] // names of Brokers that recently failed a send
	grpc          func() *grpc.Server               // creates the server on first use, so that New starts no goroutines
	transport     *transport.Transport
	relay         *relay.Server // for remoting clients; may be nil
	rejections    *diagnostics.Recorder
	traces        *traces.Recorder

	sends, receives roundRobin
	placements      placements
	watches         watch.Table
	liteAdds        *rate.Limiter  // limits new lite subscriptions
	warnings        zerolog.Logger // rate limited, for events that a client can repeat

	decompressions *semaphore.Weighted // limits the bodies being decompressed, which no backlog counts yet

	tasks         sync.WaitGroup  // work that outlives the call that started it
	shutdown      context.Context // canceled when shutdown begins
	beginShutdown context.CancelFunc
	stopped       chan struct{}
}

// Shutdown stages, in order.
const (
	stageServing = iota
	stageRenewal
)

const (
	requestOverhead  = 1 << 20 // allowance for the parts of a request other than the message body
	readBuffer       = 8 << 10 // bytes per connection, a quarter of gRPC's default: TLS connections never free it
	flowWindow       = 1 << 20 // fixed flow control window, as in Java; dynamic sizing costs a ping on most requests
	maxCalls         = 20_000  // concurrent calls per connection, as for parked remoting requests
	connIdleTimeout  = 2 * time.Minute
	drainTimeout     = 5 * time.Second
	handshakeTimeout = 10 * time.Second // shutdown waits for unfinished handshakes; gRPC's default is two minutes
	maxMetadata      = 64 << 10         // limit on a call's headers, in bytes; gRPC's default is 16 MiB
)

// streamWindow returns how many bytes a client may send on a call before the Proxy reads them.
func streamWindow() int32 {
	const minWindow = 64 << 10 // gRPC ignores lower values
	return max(memlimit.Fit[int32](flowWindow, memlimit.StreamWindow), minWindow)
}

// wall is the real clock, for call deadlines, which a test's fake clock must not affect.
var wall = clockwork.NewRealClock()

// New returns a Server. Call Run to start serving.
func New(cfg Config, deps Deps) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	limiter, err := cfg.connLimiter()
	if err != nil {
		return nil, err
	}
	tls, err := cfg.tlsServer(&deps)
	if err != nil {
		return nil, err
	}
	s := &Server{
		Deps: deps, cfg: &cfg, clients: clients{known: map[clientKey]*client{}}, stopped: make(chan struct{}),
		failedBrokers: ttlcache.New[string, struct{}](wall, avoidFailedBrokerFor, maxFailedBrokers), liteAdds: cfg.liteLimiter(),
		warnings: deps.Log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Minute}), placements: newPlacements(),
	}
	s.shutdown, s.beginShutdown = context.WithCancel(context.Background())
	s.delayLevels, _ = cfg.delayLevels() // Validate has reported the error
	s.decompressions = semaphore.NewWeighted(int64(runtime.GOMAXPROCS(0)))
	s.rejections = s.newRecorder()
	s.traces = s.newTraces()
	s.relay = s.newRelay(limiter)
	s.transport = transport.New(transport.Config{
		TLS: tls, Limiter: limiter, MaxUnreadBytes: cfg.MaxUnreadBytes, MaxRequestBytes: int64(cfg.maxBodyBytes() + requestOverhead),
		OnEvict: s.onEvict, OnCall: s.beginCall, OnRemoting: s.acceptRemoting, Clock: wall, Rejections: s.rejections,
		LimitLargeRequests: memlimit.Bytes() > 0, StreamWindowBytes: int64(streamWindow()),
	})
	s.grpc = sync.OnceValue(s.newGRPCServer)
	return s, nil
}

// newGRPCServer returns a server whose stream workers are already running, so the caller must stop it.
func (s *Server) newGRPCServer() *grpc.Server {
	minPingInterval := max(time.Duration(s.cfg.PermitKeepAliveMs)*time.Millisecond, 1) // gRPC takes 0 for 5 minutes
	pingAfter := time.Duration(s.cfg.KeepAliveMs) * time.Millisecond                   // keepalive pings detect half-open connections
	server := grpc.NewServer(append(s.transport.ServerOptions(),
		grpc.MaxConcurrentStreams(maxCalls),
		grpc.ReadBufferSize(readBuffer),
		grpc.StaticStreamWindowSize(streamWindow()), grpc.StaticConnWindowSize(flowWindow),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: s.cfg.PermitKeepAliveWithoutCalls}),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: connIdleTimeout, Time: pingAfter, Timeout: pingAfter / 3}),
		grpc.ConnectionTimeout(handshakeTimeout), grpc.MaxHeaderListSize(maxMetadata),
		grpc.ChainUnaryInterceptor(s.interceptUnary), grpc.ChainStreamInterceptor(s.interceptStream),
	)...)
	s.transport.Register(server, v2.MessagingService_ServiceDesc, s)
	s.transport.Register(server, grpc_health_v1.Health_ServiceDesc, health.NewServer())
	reflection.Register(server)
	return server
}

// Run serves clients on l until ctx is done. Open receive calls then get an empty response.
func (s *Server) Run(ctx context.Context, l net.Listener) error {
	g := run.NewGroup(ctx)
	g.Go(stageServing, "grpc", func(ctx context.Context) error {
		defer s.grpc().Stop() // ends the stream workers if Serve has failed
		defer context.AfterFunc(ctx, s.stop)()
		err := s.grpc().Serve(l)
		if ctx.Err() != nil {
			<-s.stopped
			return nil
		}
		return err
	})
	if s.relay != nil {
		g.Go(stageServing, "remoting", s.relay.Run)
	}
	g.Go(stageRenewal, "renewal", s.renewLoop)
	if cluster, ok := s.Brokers.(*Cluster); ok {
		g.Go(stageRenewal, "rejections", func(ctx context.Context) error { return s.reportToBrokers(ctx, cluster.backend) })
	}
	g.Go(stageRenewal, "traces", s.traces.Run)
	g.Go(stageRenewal, "connections", s.transport.Run)
	return errors.Join(g.Wait(), s.Brokers.Close())
}

// beginCall identifies the caller, and makes shutdown cancel health watches.
func (s *Server) beginCall(ctx context.Context, call *tap.Info) (context.Context, error) {
	ctx = withCaller(ctx, call.Header)
	if call.FullMethodName != grpc_health_v1.Health_Watch_FullMethodName {
		return ctx, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	unwatch := context.AfterFunc(s.shutdown, cancel)
	context.AfterFunc(ctx, func() { unwatch() })
	return ctx, nil
}

// stop ends long polls and streams, waits up to drainTimeout for responses to be written, and closes connections.
func (s *Server) stop() {
	defer close(s.stopped)
	s.beginShutdown()
	force := wall.AfterFunc(drainTimeout, s.grpc().Stop)
	defer force.Stop()
	s.grpc().GracefulStop()
	s.tasks.Wait()
}

// detach returns a context for a Broker request that must be made even if the call in ctx has ended.
func (s *Server) detach(ctx context.Context) (context.Context, context.CancelFunc) {
	return clockwork.WithTimeout(context.WithoutCancel(ctx), s.Clock, backend.Timeout)
}

// background runs a Broker request asynchronously. Shutdown waits for it to finish.
func (s *Server) background(ctx context.Context, do func(ctx context.Context)) {
	s.tasks.Go(func() {
		ctx, cancel := s.detach(ctx)
		defer cancel()
		do(ctx)
	})
}
