// SPDX-License-Identifier: Apache-2.0

// knownproxies.go: the Proxies in cluster mode that have sent heartbeats to a Broker, so that the doctor can report
// one that is missing.

package diagnostics

import (
	"slices"
	"sync"
	"time"
)

const (
	// ProxyHeartbeatInterval is the pause between two reports of a Proxy.
	ProxyHeartbeatInterval = 5 * time.Second
	// proxyTimeout allows for two lost heartbeats, and for an unresponsive Broker that delays each round.
	proxyTimeout    = 30 * time.Second
	keepProxies     = 24 * time.Hour
	maxKnownProxies = 256
)

// Proxy is a Proxy in cluster mode, as one Broker knows it.
type Proxy struct {
	Addr   string `json:"addr"`
	State  string `json:"state"`  // Registered, Stopped or Lost
	LastMs int64  `json:"lastMs"` // age of its last heartbeat
}

type knownProxy struct {
	addr        string
	first, last time.Time
	stopped     bool
	isSuccessor bool // it has replaced an absent Proxy, and cannot replace another
}

func (p *knownProxy) state(now time.Time) string {
	switch {
	case p.stopped:
		return Stopped
	case now.Sub(p.last) > proxyTimeout:
		return Lost
	}
	return Registered
}

// succeeds allows for a rollout, which starts the new Proxy before it kills the old one.
func (p *knownProxy) succeeds(old *knownProxy) bool {
	const overlap = 5 * time.Minute
	inRollout := old.last.Sub(p.first) < overlap && p.first.Sub(old.first) > overlap
	return p.first.After(old.last) || (inRollout && p.last.After(old.last))
}

type knownProxies struct {
	mu  sync.Mutex
	all []*knownProxy // ordered by their last heartbeat
}

// ProxyHeartbeat records the State of a ProxyReport. A full table drops the Proxy with the oldest heartbeat.
func (r *Recorder) ProxyHeartbeat(addr, state string) {
	k, now := &r.knownProxies, r.clock.Now()
	k.mu.Lock()
	defer k.mu.Unlock()
	p := &knownProxy{addr: addr, first: now}
	if i := slices.IndexFunc(k.all, func(known *knownProxy) bool { return known.addr == addr }); i >= 0 {
		p = k.all[i]
		k.all = slices.Delete(k.all, i, i+1)
	}
	p.last, p.stopped = now, state == Stopped
	k.all = append(k.all[max(len(k.all)+1-maxKnownProxies, 0):], p)
}

// Proxies returns the known Proxies. A new one replaces a lost one, as a new pod does.
func (r *Recorder) Proxies() (report []Proxy) {
	k, now := &r.knownProxies, r.clock.Now()
	k.mu.Lock()
	defer k.mu.Unlock()
	var kept []*knownProxy
	for _, p := range k.all {
		successor := slices.IndexFunc(k.all, func(other *knownProxy) bool { return !other.isSuccessor && other.succeeds(p) })
		if p.state(now) == Lost && successor >= 0 {
			k.all[successor].isSuccessor = true
		} else if now.Sub(p.last) <= keepProxies {
			kept = append(kept, p)
			report = append(report, Proxy{p.addr, p.state(now), now.Sub(p.last).Milliseconds()})
		}
	}
	k.all = kept
	return report
}
