// SPDX-License-Identifier: Apache-2.0

// proxies.go: the Proxies in cluster mode, which the Brokers know from their heartbeats.

package doctor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/i18n"
)

// Proxy is a Proxy in cluster mode. An embedded one is a part of its Broker.
type Proxy struct {
	Addr     string
	Online   bool
	Stopped  bool      // it has shut down gracefully
	LastSeen time.Time // its last heartbeat to any Broker
}

// listProxies omits the Proxies that have shut down, as in a rollout or a scale-down, except for the last of all.
func (s *Snapshot) listProxies(prev *Snapshot) {
	latest := map[string]Proxy{}
	var newest time.Time
	for _, b := range s.respondingBrokers() {
		for _, p := range cmp.Or(b.report, &diagnostics.BrokerReport{}).Proxies {
			if seen := s.ago(p.LastMs); seen.After(latest[p.Addr].LastSeen) {
				latest[p.Addr] = Proxy{p.Addr, p.State == diagnostics.Registered, p.State == diagnostics.Stopped, seen}
				if seen.After(newest) {
					newest = seen
				}
			}
		}
	}
	if len(latest) == 0 { // Brokers forget the Proxies when they restart
		for _, p := range where(prev.Proxies, func(p Proxy) bool { return !p.Online && s.At.Sub(p.LastSeen) < History }) {
			if latest[p.Addr] = p; p.Stopped {
				newest = p.LastSeen
			}
		}
	}
	for _, addr := range slices.Sorted(maps.Keys(latest)) {
		p, d := latest[addr], s.dismissal("proxy-unavailable/"+addr)
		decommissioned := d != nil && !p.Online && d.At.After(p.LastSeen)
		if !decommissioned && (!p.Stopped || p.LastSeen.Equal(newest)) {
			s.Proxies = append(s.Proxies, p)
		}
	}
}

func (s *Snapshot) onlineProxies() int {
	return len(where(s.Proxies, func(p Proxy) bool { return p.Online }))
}

func proxyDown(s *Snapshot, p Proxy) *Finding {
	if p.Online || (p.Stopped && s.onlineProxies() > 0) {
		return nil
	}
	f := &Finding{
		Level: Warning, ID: "proxy-unavailable/" + p.Addr, Since: p.LastSeen, recurred: p.LastSeen, ServerSide: true, What: i18n.T("sends no heartbeats"),
		Evidence: i18n.T("Its last heartbeat was at {1}. Proxies online: {2}.", p.LastSeen, s.onlineProxies()),
		Remedy:   i18n.T("Start the Proxy, or check its log and the network. If it was decommissioned, dismiss this finding."),
	}
	if p.Stopped {
		f.What, f.grace = i18n.T("has shut down"), s.limits.Restart
	} else if s.onlineProxies() == 0 {
		f.Level = Critical
	}
	return f
}
