// SPDX-License-Identifier: Apache-2.0

// addresses.go: checks that the addresses that Brokers advertise accept connections, and lead to those Brokers.

package doctor

import (
	"context"
	"net"
	"strconv"
	"time"

	"github.com/jonboulle/clockwork"

	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

const (
	dialTimeout = time.Second
	// vipDialInterval is the pause between two checks of a VIP port. Few clients use it, and firewalls often drop it.
	vipDialInterval = 10 * time.Minute
)

// dialer is an adminclient.Caller that can connect without sending a request, as remoting.Client does.
type dialer interface {
	Peer(ctx context.Context, addr string) (remoting.Peer, error)
}

// reachability is the result of connecting to a Broker's advertised addresses.
type reachability struct {
	err        error  // for the advertised address of a Broker that responds within the process
	closedVIP  string // the address of the VIP channel, if it accepts no connection
	vipDialled time.Time
}

// dialAddresses connects to the Brokers that have responded. The console calls its own Broker within the process, so a
// response does not prove that its address works. The other Brokers already have a connection, which is reused.
func (l *collector) dialAddresses(caller adminclient.Caller) {
	d, ok := caller.(dialer)
	if !ok {
		return
	}
	before := map[string]reachability{}
	for _, b := range l.prev.Brokers {
		before[b.Addr] = b.reach
	}
	adminclient.Each(l.Brokers, func(_ int, b *Broker) {
		if b.Err != nil || b.report == nil {
			return
		}
		ctx, cancel := clockwork.WithTimeout(l.Ctx, l.Clock, dialTimeout)
		defer cancel()
		b.reach = before[b.Addr]
		if _, b.reach.err = d.Peer(ctx, b.Addr); b.reach.err != nil || !b.report.VIPChannel || l.At.Sub(b.reach.vipDialled) < vipDialInterval {
			return
		}
		host, port, _ := net.SplitHostPort(b.Addr)
		number, _ := strconv.Atoi(port)
		b.reach.closedVIP, b.reach.vipDialled = net.JoinHostPort(host, strconv.Itoa(number-2)), l.At
		if conn, err := d.Peer(ctx, b.reach.closedVIP); err == nil {
			b.reach.closedVIP = ""
			conn.Close()
		}
	})
}

func addressRemedy() i18n.Phrase {
	return i18n.T("If the Broker is running, set brokerIP1, or brokerAddr behind a port mapping, to an address that clients can reach, and open its port in the firewall.")
}

func (b *Broker) explainVIP() (why explanation, closed bool) {
	why.cause = i18n.T("The VIP channel port {1} is unreachable, which clients with vipChannelEnabled=true need.", b.reach.closedVIP)
	why.advice = i18n.T("Open the port, or set vipChannelEnabled=false.")
	return why, b.reach.closedVIP != ""
}

// hasClients reports whether clients evidently reach a Broker.
func (s *Snapshot) hasClients(b *Broker) bool {
	in, _ := b.Rates()
	for _, g := range s.Groups {
		if g.Via == b && g.Online != nil {
			return true
		}
	}
	return in > 0
}

// addressUnreachable only warns about an address that the console cannot reach: clients outside its container may.
func addressUnreachable(s *Snapshot, b *Broker) *Finding {
	f := &Finding{detail: b.Addr, ServerSide: true, Remedy: addressRemedy(), Command: i18n.Command("clusterList")}
	switch {
	case b.report != nil && b.report.Name != "" && b.report.Name != b.Name:
		f.Level, f.cause, f.Since, f.grace = Critical, "other", s.At.Add(-b.registeredFor), s.limits.Restart
		f.What, f.Evidence = i18n.T("advertises the address of another Broker"), i18n.T("At {1}, {2} responds.", b.Addr, b.report.Name)
	case b.reach.err != nil && !s.hasClients(b):
		f.Level, f.What = Warning, i18n.T("is running, but its advertised address is unreachable")
		f.Evidence = i18n.T("The console cannot connect to {1}, and no client is active: {2}", b.Addr, b.reach.err)
	default:
		return nil
	}
	return f
}

func (s *Snapshot) describeAddresses() {
	if names := namesWhere(s.Brokers, func(b *Broker) (string, bool) { return b.Addr, b.reach.err != nil && s.hasClients(b) }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Advertised addresses that are unreachable from here, although their Brokers have clients: {1}", names))
	}
	if names := namesWhere(s.Brokers, func(b *Broker) (string, bool) { return b.reach.closedVIP, b.reach.closedVIP != "" }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Clients with vipChannelEnabled=true, the default before 4.5, whose port is unreachable from here: {1}", names))
	}
}
