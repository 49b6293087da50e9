// SPDX-License-Identifier: Apache-2.0

// server.go: the accept loop and graceful shutdown. Java: NettyRemotingServer.

package remoting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"rocketd/internal/base/run"
	"rocketd/internal/model/diagnostics"
)

// Server serves one mux on any number of listeners.
type Server struct {
	*shared
	cfg  ServerConfig
	open atomic.Int64 // number of open connections on all listeners

	reading atomic.Int32 // number of listeners that have not begun to drain

	collector prometheus.Collector
}

// NewServer returns a server that Serve starts.
func NewServer(cfg ServerConfig, mux *Mux, log zerolog.Logger, hooks Hooks) *Server {
	if cfg.ConnLimiter == nil {
		cfg.ApplyConnLimits()
	}
	s := &Server{cfg: cfg}
	s.shared = &shared{
		mux:    mux,
		log:    log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second}),
		limits: cfg.limits(),
		long:   newLongFrames(cfg.MaxLongFrameBytes),
		memory: memory{limit: cfg.MaxRequestMemoryBytes},
		hooks: Hooks{
			OnOpen: hooks.OnOpen, OnDrain: hooks.OnDrain, OnRetain: hooks.OnRetain,
			OnClose: func(p Peer) {
				if c := p.(*conn); c.retained {
					s.open.Add(-1)
				} else {
					s.release(c.slot)
				}
				if hooks.OnClose != nil {
					hooks.OnClose(p)
				}
			},
		},
	}
	s.rejections = cmp.Or(mux.rejections, diagnostics.NewRecorder(clockwork.NewRealClock(), log)).WithLog(log)
	s.collector = s.newCollector()
	return s
}

// Connections is the number of connections that are open now.
func (s *Server) Connections() int { return int(s.open.Load()) }

// Serve accepts connections from l until ctx ends or l fails, then drains and closes the connections that came from l.
// If l is a Retainer, it may keep them open. Serve owns l, and returns nil if ctx ended it.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	s.reading.Add(1)
	w := newMonitor()
	go w.run(s.limits)
	defer w.halt()
	unhook := context.AfterFunc(ctx, func() { _ = l.Close() }) // closing the listener unblocks Accept
	err := s.accept(ctx, l, w)
	unhook()
	_ = l.Close() // it may be closed already
	if r, ok := l.(Retainer); ok && r.Retains() {
		w.retainer = r
	}
	s.shutdown(w)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// accept runs until the listener fails.
func (s *Server) accept(ctx context.Context, l net.Listener, w *monitor) error {
	backoff := run.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		nc, err := l.Accept()
		switch {
		case err == nil:
			backoff.Reset()
			s.admit(nc, w)
			continue
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept on %s: %w", addrText(l.Addr()), err)
		}
		// Out of file descriptors, or the connection was aborted before the accept. Both are temporary.
		pause := backoff.Next()
		s.log.Warn().Err(err).Stringer("listener", l.Addr()).Dur("pause", pause).Msg("failed to accept a connection; retrying")
		if errors.Is(err, syscall.EMFILE) {
			e := diagnostics.Connection(l.Addr(), "", diagnostics.CauseConnLimit, "the process has reached its limit of open files (ulimit -n)", nil)
			e.Logged = true
			s.rejections.Record(e)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// admit starts serving a connection, or closes it if a connection limit is reached.
func (s *Server) admit(nc net.Conn, w *monitor) {
	if r, ok := nc.(*retainedConn); ok {
		s.resume(r, w)
		return
	}
	var slot *ConnSlot
	var err error
	if h, ok := nc.(*handedOver); ok {
		nc, slot = h.Conn, h.slot
	} else if slot, err = s.cfg.ConnLimiter.Acquire(nc); err != nil {
		s.reject(nc, addrText(nc.RemoteAddr()), diagnostics.CauseConnLimit, err.Error(), nil)
		_ = nc.Close() // nothing has been written yet
		return
	}
	s.open.Add(1)
	s.counts.opened.Add(1)
	w.opening.Add(1)
	w.lastAccept = time.Now()
	go func() {
		c := s.handshake(nc, slot, w)
		if c == nil {
			s.release(slot)
		}
		w.opening.Done() // shutdown no longer has to wait for this handshake
		if c != nil {
			c.run()
		}
	}()
}

// release frees a connection's slot in the limiter and decrements the count of open connections.
func (s *Server) release(slot *ConnSlot) {
	slot.Release()
	s.open.Add(-1)
}

// shutdown closes the connections of one listener: it sends GO_AWAY if configured, stops reading, waits for in-flight
// requests, and drops those that exceed the drain timeout.
func (s *Server) shutdown(w *monitor) {
	w.awaitHandshakes()
	w.stopAccepting()
	if s.cfg.GracefulShutdown && w.retainer == nil {
		s.goAway.Store(true)
		w.awaitEmpty(time.Duration(s.cfg.ShutdownWaitSeconds) * time.Second)
	}
	for _, c := range w.all() {
		c.drain()
	}
	if s.reading.Add(-1) == 0 && s.hooks.OnDrain != nil {
		s.hooks.OnDrain()
	}
	grace := time.Duration(s.cfg.DrainTimeoutMs) * time.Millisecond
	if w.awaitDrained(grace) {
		return
	}
	closed := 0
	for _, c := range w.all() {
		if c.shut() {
			closed++
		}
	}
	if closed > 0 {
		s.log.Warn().Int("connections", closed).Dur("waited", grace).Msg("drain timeout: closing connections with requests still in flight")
	}
	// The handlers' contexts are now canceled. A handler that ignores this is left running.
	if !w.awaitEmpty(max(grace, time.Second) + s.limits.linger) {
		s.log.Error().Int("connections", len(w.all())).Msg("request handlers are still running at shutdown, after their connections were closed")
	}
}
