// SPDX-License-Identifier: Apache-2.0

// client.go: outbound connections, one per address. Java: NettyRemotingClient.

package remoting

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"rocketd/internal/base/certs"
	"rocketd/protocol"
)

// Client sends requests to servers by address. It connects and reconnects on demand, and multiplexes all concurrent
// calls to an address over one connection.
type Client struct {
	*shared
	dial        func(ctx context.Context, network, addr string) (net.Conn, error)
	dialTimeout time.Duration
	tls         *certs.Client   // TLS settings; nil for plaintext
	ctx         context.Context // context for dialing, canceled by Close
	cancel      context.CancelFunc

	mu      sync.Mutex
	links   map[string]*link // connections by address; guarded by mu
	monitor *monitor         // enforces timeouts; created on the first call; guarded by mu
	closed  bool             // guarded by mu
	dials   sync.WaitGroup
}

// link is a connection or a dial in progress. conn and err are set before ready is closed.
type link struct {
	ready chan struct{}
	conn  *conn
	err   error
}

// NewClient returns a client. mux handles requests that servers send; if it is nil, they are rejected with
// RequestCodeNotSupported. A nil dial means TCP.
func NewClient(cfg ClientConfig, mux *Mux, log zerolog.Logger, dial func(ctx context.Context, network, addr string) (net.Conn, error)) *Client {
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	if mux == nil {
		mux = NewMux(log)
	}
	c := &Client{
		dial:        dial,
		dialTimeout: time.Duration(cfg.ConnectTimeoutMs) * time.Millisecond,
		tls:         cfg.TLS,
		links:       make(map[string]*link),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.shared = &shared{
		mux:    mux,
		log:    log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second}),
		limits: cfg.limits(),
		long:   clientFrames(),
		hooks:  Hooks{OnClose: c.evict},

		extraFields: zoneFields(),
		signer:      cfg.Signer,
		memory:      memory{limit: DefaultServerConfig().MaxRequestMemoryBytes},
	}
	return c
}

// Call sends a request to addr and waits for the response; DefaultCallTimeout applies if ctx has no deadline. After a
// GO_AWAY response it retries once on a new connection, as the Java client does.
func (c *Client) Call(ctx context.Context, addr string, req *protocol.Command) (*protocol.Command, error) {
	if _, ok := ctx.Deadline(); !ok {
		bounded, cancel := context.WithTimeout(ctx, DefaultCallTimeout)
		defer cancel()
		ctx = bounded
	}
	nc, err := c.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	resp, err := nc.Call(ctx, req)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		c.evict(nc) // reconnect after a timeout: TCP takes minutes to detect a network partition or to recover from one
		return nil, err
	case err != nil || resp.Code != protocol.GoAway:
		return resp, err
	}
	c.evict(nc)
	if nc, err = c.connect(ctx, addr); err != nil {
		return nil, err
	}
	return nc.Call(ctx, req)
}

// Oneway sends a one-way request to addr.
func (c *Client) Oneway(ctx context.Context, addr string, req *protocol.Command) error {
	nc, err := c.connect(ctx, addr)
	if err != nil {
		return err
	}
	return nc.Oneway(req)
}

// Peer returns the connection to addr, and opens one if there is none.
func (c *Client) Peer(ctx context.Context, addr string) (Peer, error) {
	nc, err := c.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	return nc, nil
}

// connect returns an open connection to addr.
func (c *Client) connect(ctx context.Context, addr string) (*conn, error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClientClosed
	}
	l := c.links[addr]
	if l == nil || l.broken() {
		l = &link{ready: make(chan struct{})}
		c.links[addr] = l
		if c.monitor == nil {
			c.monitor = newMonitor()
			go c.monitor.run(c.limits)
		}
		c.dials.Add(1)
		go c.open(addr, l, c.monitor)
	}
	c.mu.Unlock()
	select {
	case <-l.ready:
		return l.conn, l.err
	case <-ctx.Done():
		return nil, fmt.Errorf("connect to %s: %w", addr, ctx.Err())
	}
}

// broken reports whether the dial has failed or the connection has closed.
func (l *link) broken() bool {
	select {
	case <-l.ready:
	default:
		return false
	}
	if l.err != nil {
		return true
	}
	select {
	case <-l.conn.done:
		return true
	default:
		return false
	}
}

// open dials for a link. The dial outlives the call that started it, because other calls may wait for it too.
func (c *Client) open(addr string, l *link, w *monitor) {
	defer c.dials.Done()
	defer close(l.ready)
	ctx, cancel := context.WithTimeout(c.ctx, c.dialTimeout)
	defer cancel()
	nc, err := c.dial(ctx, "tcp", addr)
	if err == nil && c.tls != nil {
		nc, err = c.tls.Handshake(ctx, nc)
	}
	if err != nil {
		l.err = fmt.Errorf("connect to %s: %w", addr, err)
		return
	}
	if l.conn = newConn(c.shared, nc, nil, w); l.conn == nil {
		_ = nc.Close() // the client was closed meanwhile
		l.err = ErrClientClosed
		return
	}
	go l.conn.run()
}

// evict stops using a connection for new calls. Calls in flight on it continue.
func (c *Client) evict(p Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, l := range c.links {
		select {
		case <-l.ready:
			if l.conn == p {
				delete(c.links, addr)
			}
		default:
		}
	}
}

// Close ends all connections and waits for their goroutines. Waiting calls fail with ErrClosed.
func (c *Client) Close() error {
	c.cancel()
	c.mu.Lock()
	w, wasClosed := c.monitor, c.closed
	c.closed = true
	c.mu.Unlock()
	if wasClosed || w == nil {
		return nil
	}
	w.stopAccepting()
	for _, nc := range w.all() {
		nc.shut()
	}
	c.dials.Wait()
	if !w.awaitEmpty(DefaultCallTimeout) {
		c.log.Error().Int("connections", len(w.all())).Msg("request handlers are still running after the remoting client was closed")
	}
	w.halt()
	return nil
}
