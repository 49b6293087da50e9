// SPDX-License-Identifier: Apache-2.0

// proxies.go: the rejections that separate Proxies report to a Broker with REPORT_REJECTIONS(9466). The doctor cannot
// query a Proxy, because Proxies do not register with the NameServers.

package diagnostics

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rocketd/internal/model/failure"
	"rocketd/protocol"
)

const (
	// MaxProxyEntries limits the entries of one Proxy's report.
	MaxProxyEntries = 100
	maxProxies      = 64
	maxAgeMs        = 1 << 40 // of a reported entry; a larger age could overflow a time.Duration
)

// ProxyReport is the body of REPORT_REJECTIONS. It replaces the previous report of the same Proxy.
type ProxyReport struct {
	Port       uint16      `json:"port"` // grpcServerPort, which distinguishes the Proxies of one host
	Rejections []Rejection `json:"rejections"`
	State      string      `json:"state,omitempty"` // Registered or Stopped
}

type proxyReport struct {
	entries  []Rejection
	received time.Time
}

type proxyReports struct {
	mu     sync.Mutex
	byAddr map[string]proxyReport
}

// fixedText matches the parts of a Proxy's remark that are kept although anyone may have sent them: the name of the gRPC
// status at its start, and the keys that it names.
var fixedText = regexp.MustCompile(`^[A-Z_]{1,50}:|tls\.server\.(mode=(enforcing|disabled)|need\.client\.auth|trustCertPath|certPath)|` +
	`proxyProtocolTrustedAddresses|maxMessageSize|grpcMaxUnreadBytes|serverMax(ConnectionsPerAddress|Connections|FrameBytes|RequestMemoryBytes)`)

// AcceptProxyReport stores the entries of the Proxy at addr. Without access control any client can send a report, so one
// that is not authenticated leaves no more text than a rejected request can: valid names, but no remark and no user.
func (r *Recorder) AcceptProxyReport(addr string, authenticated bool, entries []Rejection) error {
	var kept []Rejection
	for _, e := range entries[:min(len(entries), MaxProxyEntries)] {
		_, notPort := strconv.ParseUint(e.Subject, 10, 16)
		if !slices.Contains(kinds, e.Kind) || !slices.Contains(causes, e.Cause) || slices.ContainsFunc([]string{e.Request, e.Topic, e.Group}, isInvalid) ||
			e.Subject != "" && notPort != nil || min(e.Count, e.Seconds, e.LastMs) < 0 || e.FirstMs < e.LastMs || e.FirstMs > maxAgeMs {
			continue
		}
		clients := e.Clients[:min(len(e.Clients), maxClients)]
		e.Proxy, e.Remark, e.Clients = addr, redact(e.Remark, nil), nil
		if e.Denial = e.Denial.sanitized(); !authenticated || isInvalid(e.Denial.User) {
			e.Denial.User = ""
		}
		if isInvalid(string(e.Failure)) {
			e.Failure = failure.Unspecified
		}
		if !authenticated && e.Remark != "" {
			e.Remark = strings.Join(append(fixedText.FindAllString(e.Remark, 2), "(see the Proxy's log)"), " ")
		}
		for _, client := range clients {
			at := strings.LastIndexByte(client, '@')
			user := client[:max(at, 0)]
			if name := clientName("["+client[at+1:]+"]:0", keepIf(authenticated && !isInvalid(user), user)); name != "" {
				e.Clients = append(e.Clients, name)
			}
		}
		kept = append(kept, e)
	}
	p, now := &r.proxies, r.clock.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sweep(now)
	if len(entries) == 0 { // a heartbeat
		delete(p.byAddr, addr)
		return nil
	}
	if _, known := p.byAddr[addr]; !known && len(p.byAddr) >= maxProxies {
		return protocol.Errorf(protocol.SystemBusy, "this Broker already keeps the rejections of %d Proxies", maxProxies)
	}
	p.byAddr[addr] = proxyReport{kept, now}
	return nil
}

// sweep drops old reports. The caller holds mu.
func (p *proxyReports) sweep(now time.Time) {
	if p.byAddr == nil {
		p.byAddr = map[string]proxyReport{}
	}
	maps.DeleteFunc(p.byAddr, func(_ string, r proxyReport) bool { return now.Sub(r.received) > KeepRejections })
}

func (p *proxyReports) report(now time.Time) (all []Rejection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sweep(now)
	for _, r := range p.byAddr {
		for _, e := range r.entries {
			ageMs := now.Sub(r.received).Milliseconds()
			e.FirstMs, e.LastMs = e.FirstMs+ageMs, e.LastMs+ageMs
			all = append(all, e)
		}
	}
	return all
}
