// SPDX-License-Identifier: Apache-2.0

// Package controller elects the masters of replica groups whose Brokers run with enableControllerMode. Its members
// replicate the groups' metadata with Raft, and serve the requests of Apache RocketMQ's controller.
//
// controller.go: the server's construction and lifecycle. The requests are listed in requests.go.
package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"rocketd/internal/auth"
	"rocketd/internal/auth/innerlink"
	"rocketd/internal/base/notify"
	"rocketd/internal/base/run"
	"rocketd/internal/base/vfs"
	"rocketd/internal/model/diagnostics"
	"rocketd/internal/raft/raftnode"
	"rocketd/remoting"
)

// Deps are the server's external dependencies.
type Deps struct {
	FS      vfs.FS // nil means vfs.OS
	Clock   clockwork.Clock
	Log     zerolog.Logger
	Metrics prometheus.Registerer // may be nil
	Listen  innerlink.Listen
	Dial    innerlink.Dial // nil means TCP
}

// Server is one member of a controller quorum.
type Server struct {
	fs         vfs.FS
	clock      clockwork.Clock
	log        zerolog.Logger
	sampledLog zerolog.Logger // for warnings that repeat with every scan
	listen     innerlink.Listen
	dial       innerlink.Dial
	quorum     quorum
	raftDir    string
	started    time.Time
	ready      chan struct{}

	cfg         atomic.Pointer[Config]
	configuring sync.Mutex // serializes configuration updates, including the file write

	deciding     sync.Mutex // serializes decisions, including their commit
	machine      *machine
	live         liveness
	disconnected notify.Signal // a Broker's connection has closed

	takeover atomic.Pointer[takeover]
	retired  bool // the sources of the takeover have been renamed; used only by scan

	links         *innerlink.Links
	mux           *remoting.Mux
	client        *remoting.Client // for notifications, and for requests to other members
	notifications chan notification
	metrics       *counters
	rejections    *diagnostics.Recorder
}

// New validates the configuration and reads the state that Apache RocketMQ has left. It starts and writes nothing.
func New(cfg Config, deps Deps) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{
		clock: deps.Clock, log: deps.Log.With().Str("part", "controller").Logger(), listen: deps.Listen, dial: deps.Dial, ready: make(chan struct{}),
		machine: &machine{clock: deps.Clock, recheck: notify.NewSignal(), elected: notify.NewSignal()},
		live:    liveness{groups: map[string]map[sessionKey]session{}}, disconnected: notify.NewSignal(),
		notifications: make(chan notification, maxPendingNotifications), metrics: newCounters(), fs: cmp.Or(deps.FS, vfs.OS),
	}
	if s.dial == nil {
		s.dial = new(net.Dialer).DialContext
	}
	s.sampledLog = s.log.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute})
	s.rejections = diagnostics.NewRecorder(s.clock, s.log)
	s.machine.Reset()
	s.quorum, _ = cfg.quorum() // Validate has checked it
	s.raftDir = filepath.Join(cfg.storePath(), "raft-"+strings.NewReplacer(":", "_", "/", "_", `\`, "_").Replace(s.quorum.self.id))
	cfg.KeepTLS(s.log)
	cfg.ApplyConnLimits()
	s.cfg.Store(&cfg)
	found, err := s.findTakeover()
	if err != nil {
		return nil, err
	}
	s.takeover.Store(&found)
	if deps.Metrics != nil {
		if err := s.registerMetrics(deps.Metrics); err != nil {
			return nil, err
		}
	}
	return s, s.secure(&cfg)
}

// secure sets up the Raft links, the request table and the client with the configured credentials.
func (s *Server) secure(cfg *Config) error {
	inner, err := auth.InnerKeys(cfg.InnerClientCredentials)
	if err != nil {
		return err
	}
	alternate, err := auth.AlternateKeys(cfg.InnerAlternateCredentials)
	if err != nil {
		return err
	}
	if s.links, err = innerlink.New(cfg.InnerConfig, cfg.TLSConfig, inner, s.log); err != nil {
		return err
	}
	s.links.AcceptAlternate(alternate)
	s.links.RecordRejections(s.rejections)
	s.links.Protect(innerlink.MainPort{ACL: cfg.ProtectsVoter(), Trust: cfg.Trust, Authenticated: cfg.Authenticated, Clock: s.clock})
	s.links = s.links.ForVoters(s.raftAddrs)
	audit := auth.NewAudit(s.log, s.clock, auth.DryRun{All: cfg.AuthenticationDryRun})
	client := remoting.DefaultClientConfig()
	client.TLS = cfg.TLSClient(s.log)
	var check auth.Check
	if cfg.AuthenticationEnabled || s.links.Enforcing() {
		if check, err = authenticator(cfg, audit, inner, alternate); err != nil {
			return err
		}
		// Without authentication anyone could register, receive a signed notification and replay it to a Broker.
		client.Signer = inner.Signer()
	}
	s.mux, s.client = s.requests(audit, check), remoting.NewClient(client, nil, s.log, s.dial)
	return nil
}

// Run serves until ctx ends, and returns nil then.
func (s *Server) Run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, s.client.Close()) }()
	cfg := s.config()
	_, number, _ := net.SplitHostPort(s.quorum.self.addr) // Validate has checked it
	l, err := s.listen("tcp", net.JoinHostPort(remoting.BareHost(cfg.BindAddress), number))
	if err != nil {
		return fmt.Errorf("the controller cannot listen on port %s: %w", number, err)
	}
	listenRaft, dialRaft := s.listen, s.dial
	if s.quorum.self.raftAddr == s.quorum.self.addr {
		port := &sharedPort{l, make(chan net.Conn, raftBacklog)}
		defer port.closeBacklog()
		l, listenRaft, dialRaft = port, port.listenRaft, markRaft(s.dial)
	}
	s.machine.voter, s.started = s.newVoter(listenRaft, dialRaft), s.clock.Now()
	connections := cfg.ServerConfig
	connections.TLS = cfg.TLSServer(s.log)
	server := remoting.NewServer(connections, s.mux, s.log, remoting.Hooks{OnClose: func(p remoting.Peer) {
		if s.live.disconnect(p.ID(), s.clock.Now()) {
			s.disconnected.Notify()
		}
	}})
	// The server stops last: the connections that it closes must not look like failed masters.
	g := run.NewGroup(ctx)
	g.Go(0, "controller.scan", s.scan)
	g.Go(1, "controller.raft", s.machine.voter.Run)
	for range notificationSenders {
		g.Go(1, "controller.notify", s.sendNotifications)
	}
	g.Go(2, "controller.server", func(ctx context.Context) error { return server.Serve(ctx, l) })
	g.Go(0, "controller.ready", func(ctx context.Context) error {
		select {
		case <-s.machine.voter.Opened():
			close(s.ready)
		case <-ctx.Done():
		}
		return nil
	})
	return g.Wait()
}

func (s *Server) newVoter(listen innerlink.Listen, dial innerlink.Dial) *raftnode.Node {
	var voters []raftnode.Voter
	for _, m := range s.quorum.members {
		voters = append(voters, m.voter())
	}
	slices.SortFunc(voters, func(a, b raftnode.Voter) int { return cmp.Compare(a.ID, b.ID) })
	return raftnode.New(raftnode.Config{
		Voters: voters, VotersKey: s.quorum.key, Protocol: fmt.Sprintf("rocketd controller 1 %q", s.quorum.name), Self: s.quorum.self.raftID,
		Bind: remoting.BareHost(s.config().BindAddress), FS: s.fs, Dir: s.raftDir, Machine: s.machine, Clock: s.clock, Log: s.log,
		Listen: s.links.Listen(listen), Dial: s.links.Dial(dial),
	})
}

// Ready is closed once the ports and the Raft files are open.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// CheckReady returns nil if the server is serving requests. It does not wait for a leader: the first election needs
// all members, and a StatefulSet starts the next one only when this one is ready.
func (s *Server) CheckReady() error {
	select {
	case <-s.ready:
		return nil
	default:
		return errors.New("the controller is starting")
	}
}

// config returns the current configuration, which the caller must not modify.
func (s *Server) config() *Config { return s.cfg.Load() }
