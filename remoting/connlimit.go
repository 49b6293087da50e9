// SPDX-License-Identifier: Apache-2.0

// connlimit.go: connection limits, in total and per client address. All client ports of a server share one limiter, whatever
// their protocol. Apache RocketMQ has no connection limit.

package remoting

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
)

// ErrTooManyConnections is wrapped by the errors that a ConnLimiter returns when a limit is reached.
var ErrTooManyConnections = errors.New("too many connections")

// ConnLimiter counts client connections and enforces the connection limits.
type ConnLimiter struct {
	rules    atomic.Pointer[connLimits]
	rejected atomic.Uint64

	mu        sync.Mutex
	total     int32 // without the untrusted connections, so that they cannot displace others
	untrusted int32
	byAddress map[netip.Addr]int32
}

type connLimits struct {
	max, maxPerAddress   int32
	unlimited, balancers Networks
	trust                *Trust
	authenticated        bool
}

func (c *ServerConfig) connLimits() (*connLimits, error) {
	unlimited, unlimitedErr := ParseNetworks("serverUnlimitedAddresses", c.UnlimitedAddresses)
	balancers, balancersErr := ParseNetworks("proxyProtocolTrustedAddresses", c.ProxyProtocolTrustedAddresses)
	err := errors.Join(unlimitedErr, balancersErr)
	if c.MaxConnectionsPerAddress < 0 {
		err = errors.Join(err, fmt.Errorf("serverMaxConnectionsPerAddress must be 0 or more, not %d", c.MaxConnectionsPerAddress))
	}
	return &connLimits{c.MaxConnections, c.MaxConnectionsPerAddress, unlimited, balancers, c.Trust, c.Authenticated}, err
}

// ApplyConnLimits applies the connection limits to c.ConnLimiter, creating the limiter if needed. Open connections stay open.
func (c *ServerConfig) ApplyConnLimits() {
	if c.ConnLimiter == nil {
		c.ConnLimiter = &ConnLimiter{byAddress: map[netip.Addr]int32{}}
	}
	if c.Trust == nil {
		c.Trust, _ = NewTrust(c.TrustedNetworks) // the configuration was validated before
	}
	rules, _ := c.connLimits() // the configuration was validated before, so this cannot fail
	c.ConnLimiter.rules.Store(rules)
}

// Unlimited reports whether an address is in serverUnlimitedAddresses.
func (d *ConnLimiter) Unlimited(addr netip.Addr) bool { return d.rules.Load().unlimited.Has(addr) }

// ConnSlot is one connection's slot in a ConnLimiter.
type ConnSlot struct {
	Remote string // "ip:port" of the client

	limiter   *ConnLimiter
	counted   netip.Addr // address for the per-address limit; unset until a load balancer sends it
	forwarded bool       // the connection began with a PROXY protocol header from a trusted load balancer
	checked   bool       // Identify has run
	untrusted error      // the error for a client outside the trusted networks
}

// Acquire takes a slot for a newly accepted connection without blocking. On success the caller must call Release.
func (d *ConnLimiter) Acquire(nc net.Conn) (*ConnSlot, error) {
	p := &ConnSlot{Remote: addrText(nc.RemoteAddr()), limiter: d}
	rules, addr := d.rules.Load(), AddrPort(p.Remote).Addr()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.total >= rules.max && !rules.unlimited.Has(addr) {
		d.rejected.Add(1)
		return nil, fmt.Errorf("%w: serverMaxConnections=%d", ErrTooManyConnections, rules.max)
	}
	if !rules.balancers.Has(addr) {
		if err := p.count(addr); err != nil {
			return nil, err
		}
	}
	d.total++
	return p, nil
}

// count charges the connection to a client address. The caller holds the limiter's lock.
func (p *ConnSlot) count(addr netip.Addr) error {
	d, rules := p.limiter, p.limiter.rules.Load()
	if rules.maxPerAddress > 0 && d.byAddress[addr] >= rules.maxPerAddress && !rules.unlimited.Has(addr) {
		d.rejected.Add(1)
		return fmt.Errorf("%w from %s: serverMaxConnectionsPerAddress=%d", ErrTooManyConnections, addr, rules.maxPerAddress)
	}
	d.byAddress[addr]++
	p.counted = addr
	return nil
}

// Identify reads the PROXY protocol header of a trusted load balancer, within the deadline of nc, and applies the
// per-address limit and trustedNetworks to the client. It reads nothing from other peers. If there is no header, it
// returns the client's bytes that it has consumed. The caller must then consult Untrusted. An error that wraps
// ErrUntrusted means that too many untrusted clients are connected.
func (p *ConnSlot) Identify(nc net.Conn) (first []byte, err error) {
	if p.checked {
		return nil, nil
	}
	p.checked = true
	if !p.counted.IsValid() {
		if first, err = p.identifyForwarded(nc); err != nil {
			return nil, err
		}
	}
	d, rules := p.limiter, p.limiter.rules.Load()
	untrusted := rules.trust.Check(p.Remote, rules.authenticated)
	if untrusted == nil {
		return first, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.untrusted >= maxUntrustedConns {
		return nil, untrusted
	}
	d.total--
	d.untrusted++
	p.untrusted = untrusted
	return first, nil
}

// Untrusted returns nil if the client may be served. Otherwise the client may only get this error, and must be
// disconnected after UntrustedLifetime.
func (p *ConnSlot) Untrusted() error { return p.untrusted }

func (p *ConnSlot) identifyForwarded(nc net.Conn) (first []byte, err error) {
	client, first, err := readForwarded(nc)
	if err != nil {
		return nil, err
	}
	p.forwarded = first == nil
	// From a remote load balancer, a loopback client address means the load balancer's own host.
	if client.IsValid() && (!client.Addr().IsLoopback() || AddrPort(p.Remote).Addr().IsLoopback()) {
		p.Remote = client.String()
	}
	p.limiter.mu.Lock()
	defer p.limiter.mu.Unlock()
	return first, p.count(AddrPort(p.Remote).Addr())
}

// HandOver returns nc for the listener of a Server, on a port where another protocol's server has already acquired and
// identified this slot. The Server takes over the slot instead of acquiring one.
func (p *ConnSlot) HandOver(nc net.Conn) net.Conn { return &handedOver{nc, p} }

type handedOver struct {
	net.Conn
	slot *ConnSlot
}

// Release frees the slot.
func (p *ConnSlot) Release() {
	d := p.limiter
	d.mu.Lock()
	defer d.mu.Unlock()
	if p.untrusted != nil {
		d.untrusted--
	} else {
		d.total--
	}
	if d.byAddress[p.counted]--; d.byAddress[p.counted] <= 0 {
		delete(d.byAddress, p.counted)
	}
}
