// SPDX-License-Identifier: Apache-2.0

// ports.go: the request ports and their connections stay open while a Broker restarts in its new role. Requests wait in the
// socket buffers meanwhile.

package switchover

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/rs/zerolog"

	"rocketd/internal/run"
)

// maxRestart is how long a port stays open without a Broker. It is below the 3 s after which a producer gives up, so that
// the producer can still try another replica group.
const maxRestart = 2 * time.Second

// Ports are the open listeners of a replica. They outlive the Brokers of all epochs.
type Ports struct {
	listen func(network, addr string) (net.Listener, error)
	clock  clockwork.Clock
	log    zerolog.Logger

	mu   sync.Mutex
	open []*port
	late []*lateClose
}

type lateClose struct {
	timer clockwork.Timer
	close func()
}

type port struct {
	net.Listener
	addr     string
	accepted chan acceptResult
	closed   chan struct{}

	// Guarded by Ports.mu.
	retained []net.Conn
	expiry   clockwork.Timer // closes the port; nil while a Broker listens
}

type acceptResult struct {
	nc  net.Conn
	err error
}

// NewPorts returns Ports that bind their addresses with listen.
func NewPorts(listen func(network, addr string) (net.Listener, error), clock clockwork.Clock, log zerolog.Logger) *Ports {
	return &Ports{listen: listen, clock: clock, log: log}
}

// Listen returns a remoting.Retainer for one Broker. restarts reports whether another Broker will follow at once.
func (ps *Ports) Listen(addr string, restarts func() bool) (net.Listener, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	l := &listener{ports: ps, restarts: restarts, stopped: make(chan struct{})}
	for _, p := range ps.open {
		if p.addr == addr && p.expiry != nil {
			p.expiry.Stop()
			l.port, p.expiry = p, nil
			return l, nil
		}
	}
	bound, err := ps.listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	l.port = &port{Listener: bound, addr: addr, accepted: make(chan acceptResult), closed: make(chan struct{})}
	ps.open = append(ps.open, l.port)
	run.Spawn("accept", l.port.accept)
	return l, nil
}

// CloseLater closes a stopped Broker's client when the next Broker has had time to start and to find its master.
func (ps *Ports) CloseLater(client io.Closer) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	l := new(lateClose)
	l.close = func() {
		_ = client.Close() // it has no requests left
		ps.mu.Lock()
		defer ps.mu.Unlock()
		ps.late = slices.DeleteFunc(ps.late, func(other *lateClose) bool { return other == l })
	}
	l.timer = ps.clock.AfterFunc(maxRestart+MaxHold, l.close)
	ps.late = append(ps.late, l)
}

// Close closes all ports, and the connections that no Broker serves or uses.
func (ps *Ports) Close() {
	ps.mu.Lock()
	for len(ps.open) > 0 {
		ps.closeLocked(ps.open[0])
	}
	late := slices.Clone(ps.late)
	ps.mu.Unlock()
	for _, l := range late {
		l.timer.Stop()
		l.close()
	}
}

func (ps *Ports) closeLocked(p *port) {
	for i := range ps.open {
		if ps.open[i] != p {
			continue
		}
		ps.open = append(ps.open[:i], ps.open[i+1:]...)
		if p.expiry != nil {
			p.expiry.Stop()
		}
		close(p.closed)
		_ = p.Close() // nothing is lost if this fails
		for _, nc := range p.retained {
			_ = nc.Close()
		}
		p.retained = nil
		return
	}
}

func (p *port) accept() {
	for {
		nc, err := p.Accept()
		select {
		case p.accepted <- acceptResult{nc, err}:
		case <-p.closed:
			if err == nil {
				_ = nc.Close() // nothing has been read
			}
			return
		}
		if errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

// listener is one Broker's use of a port.
type listener struct {
	ports    *Ports
	port     *port
	restarts func() bool
	stopped  chan struct{}
	once     sync.Once
	retains  bool // set by Close
}

func (l *listener) Addr() net.Addr { return l.port.Addr() }

// Accept returns the connections of the previous Broker first.
func (l *listener) Accept() (nc net.Conn, err error) {
	p := l.port
	l.ports.mu.Lock()
	if len(p.retained) > 0 && p.expiry == nil {
		nc, p.retained = p.retained[0], p.retained[1:]
	}
	l.ports.mu.Unlock()
	if nc != nil {
		return nc, nil
	}
	select {
	case r := <-p.accepted:
		return r.nc, r.err
	case <-l.stopped:
	case <-p.closed:
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.once.Do(func() {
		defer close(l.stopped)
		l.retains = l.restarts()
		ps, p := l.ports, l.port
		ps.mu.Lock()
		defer ps.mu.Unlock()
		if !l.retains {
			ps.closeLocked(p)
			return
		}
		var expiry clockwork.Timer
		expiry = ps.clock.AfterFunc(maxRestart, func() {
			ps.mu.Lock()
			defer ps.mu.Unlock()
			if p.expiry == expiry {
				ps.log.Warn().Str("address", p.addr).Dur("limit", maxRestart).Msg("the change of this Broker's role is slow; closing the port and its connections until it is complete")
				ps.closeLocked(p)
			}
		})
		p.expiry = expiry
	})
	return nil
}

func (l *listener) Retains() bool { return l.retains }

func (l *listener) Retain(nc net.Conn) {
	l.ports.mu.Lock()
	defer l.ports.mu.Unlock()
	select {
	case <-l.port.closed:
		_ = nc.Close() // all responses have been written
	default:
		l.port.retained = append(l.port.retained, nc)
	}
}
