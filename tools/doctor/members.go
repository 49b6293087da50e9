// SPDX-License-Identifier: Apache-2.0

// members.go: which NameServers and Brokers the cluster should have, including those that are missing.

package doctor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/tools/adminclient"
)

// NameServer is one of the NameServers that the doctor was given.
type NameServer struct {
	Addr string
	Err  error // why the NameServer could not be queried

	errSince time.Time // since when the NameServer has been down; zero if unknown
	info     *diagnostics.ClusterInfo

	lacksNamespaces bool // set only while a namespace is declared
}

func (ns *NameServer) uptime() time.Duration {
	if ns.info.Report == nil {
		return 0
	}
	return millis(ns.info.Report.UptimeMs)
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// membership is a Broker's registration history, as rocketd NameServers record it. Java NameServers record none.
type membership struct {
	lost          bool          // the Broker disappeared without unregistering, so this is no clean restart
	joined        time.Time     // when the Broker's current registration began, by a NameServer's clock
	rejoined      bool          // the Broker had been registered earlier and has come back
	registeredFor time.Duration // how long the current registration has lasted
	nonEmptyMs    int64         // a time before this registration at which the Broker had messages, or 0
}

// queryNameServers queries each NameServer for its Brokers.
func (l *collector) queryNameServers() {
	for _, addr := range slices.Compact(slices.Sorted(slices.Values(l.Names))) {
		l.NameServers = append(l.NameServers, &NameServer{Addr: addr})
	}
	adminclient.Each(l.NameServers, func(_ int, ns *NameServer) {
		ns.info, ns.Err = adminclient.Decode[diagnostics.ClusterInfo](l.CallServer(ns.Addr, withReport(protocol.GetBrokerClusterInfo)))
	})
	l.NamesErr = adminclient.ErrNoNames()
	for _, ns := range l.NameServers {
		if l.NamesErr != nil {
			l.NamesErr = ns.Err
		}
		if ns.Err == nil && ns.info.Report != nil {
			l.noRetryRoute = append(l.noRetryRoute, ns.info.Report.NoRetryRoute...)
			for _, r := range ns.info.Report.NoRoute {
				l.noRoute = append(l.noRoute, rejection{Rejection: r})
			}
		}
	}
	slices.SortFunc(l.noRoute, compareRejections)
}

// KnownGroups returns the replica groups of a cluster that any NameServer has on record, unless they are decommissioned.
// It queries only NameServers, and fails if none responds.
func KnownGroups(a adminclient.Admin, cluster string) (names []string, err error) {
	s := listMembers(a)
	for _, b := range s.Brokers {
		if b.Cluster == cluster {
			names = append(names, b.Name)
		}
	}
	return slices.Compact(names), s.NamesErr
}

// AbsentBrokers returns the Brokers that a NameServer has on record, and that are neither registered nor decommissioned.
func AbsentBrokers(a adminclient.Admin) []*Broker {
	s := listMembers(a)
	return where(s.Brokers, func(b *Broker) bool { return !b.Registered.Equal(s.At) })
}

// listMembers returns a snapshot with only the NameServers and the list of Brokers.
func listMembers(a adminclient.Admin) *Snapshot {
	a.Client = &adminclient.Impatient{Caller: a.Client}
	l := &collector{Admin: a, prev: &Snapshot{}, Snapshot: &Snapshot{At: a.Clock.Now()}}
	l.queryNameServers()
	l.readDismissals()
	l.listBrokers()
	return l.Snapshot
}

// responding returns the NameServers that could be queried.
func (s *Snapshot) responding() []*NameServer {
	return slices.DeleteFunc(slices.Clone(s.NameServers), func(ns *NameServer) bool { return ns.Err != nil })
}

// dateNameServerErrors determines since when each unreachable NameServer has been down, from the previous snapshot or
// from the Brokers' failed registrations. Without either, the time stays unknown.
func (l *collector) dateNameServerErrors() {
	for _, ns := range l.NameServers {
		if ns.Err == nil {
			continue
		}
		if i := slices.IndexFunc(l.prev.NameServers, func(old *NameServer) bool { return old.Addr == ns.Addr }); i >= 0 {
			if ns.errSince = l.prev.NameServers[i].errSince; l.prev.NameServers[i].Err == nil {
				ns.errSince = l.At
			}
			continue
		}
		for _, b := range l.Brokers {
			if b.report == nil {
				continue
			}
			if ms, known := b.report.NameServers[ns.Addr]; known {
				ns.errSince = earliest(ns.errSince, l.At.Add(-millis(ms)))
			}
		}
	}
}

// earliest returns the earlier of two times, ignoring a zero time.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

type brokerKey struct{ name, addr string }

// listBrokers lists the Brokers that are registered with any NameServer, and those that are missing.
func (l *collector) listBrokers() {
	all := map[brokerKey]*Broker{}
	for _, ns := range l.responding() {
		for name, data := range ns.info.BrokerAddrTable {
			for id, addr := range data.BrokerAddrs {
				// NameServers can briefly disagree during an election
				if key := (brokerKey{name, addr}); all[key] == nil {
					all[key] = &Broker{Name: name, Addr: addr, Cluster: data.Cluster, ID: id, Registered: l.At}
				}
			}
		}
	}
	l.addRemembered(all)
	l.addFromPrevious(all)
	type slot struct {
		name string
		id   int64
	}
	taken := map[slot]bool{}
	for _, b := range all {
		taken[slot{b.Name, b.ID}] = taken[slot{b.Name, b.ID}] || b.Registered.Equal(l.At)
	}
	for _, b := range all {
		b.diskMargin = l.limits.DiskMargin
		if !b.Registered.Equal(l.At) && taken[slot{b.Name, b.ID}] {
			b.ID = Replaced
		}
	}
	l.Brokers = slices.SortedFunc(maps.Values(all), func(a, b *Broker) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Addr, b.Addr))
	})
	l.dropDecommissioned()
}

// addRemembered adds the missing Brokers: those that a NameServer has on record, but none lists as registered.
func (l *collector) addRemembered(all map[brokerKey]*Broker) {
	var absent []diagnostics.Member
	registered := map[brokerKey]bool{} // keyed by registered address, which may differ from the advertised one
	for _, ns := range l.responding() {
		if ns.info.Report == nil {
			continue
		}
		for _, m := range ns.info.Report.Members {
			if m.State != diagnostics.Registered {
				absent = append(absent, m)
				continue
			}
			registered[brokerKey{m.Name, m.Addr}] = true
			if b := all[brokerKey{m.Name, ns.info.BrokerAddrTable[m.Name].BrokerAddrs[m.ID]}]; b != nil && millis(m.ForMs) >= b.registeredFor {
				b.membership = membership{joined: time.UnixMilli(m.JoinedMs), rejoined: m.Rejoined, registeredFor: millis(m.ForMs), nonEmptyMs: m.FormerNonEmptyMs}
			}
		}
	}
	for _, m := range absent {
		key := brokerKey{m.Name, m.Addr}
		b := all[key]
		if registered[key] || b != nil && b.Registered.Equal(l.At) {
			continue
		}
		if b == nil {
			b = &Broker{Name: m.Name, Addr: m.Addr, Cluster: m.Cluster, ID: m.ID}
			all[key] = b
		}
		b.Registered = earliest(b.Registered, l.At.Add(-millis(max(m.ForMs, 1))))
		b.lost = b.lost || m.State == diagnostics.Lost
		if joined := time.UnixMilli(m.JoinedMs); joined.After(b.joined) {
			b.joined = joined
		}
	}
}

// addFromPrevious carries over the previous snapshot's state of each Broker. It also keeps a Broker that the NameServers
// have forgotten, as Java's do at once, unless its replica group has as many members as before.
func (l *collector) addFromPrevious(all map[brokerKey]*Broker) {
	missing := map[string]int{}
	for _, old := range l.prev.Brokers {
		missing[old.Name]++
	}
	for key := range all {
		missing[key.name]--
	}
	for _, old := range l.prev.Brokers {
		key := brokerKey{old.Name, old.Addr}
		b := all[key]
		switch {
		case b == nil && (missing[old.Name] <= 0 || l.At.Sub(old.Registered) > History):
			continue
		case b == nil:
			missing[old.Name]--
			b = &Broker{Holder: old.Holder, Cluster: old.Cluster, ID: old.ID, Registered: earliest(old.Registered, l.At.Add(-1)), membership: old.membership}
			all[key] = b
		case !b.Registered.Equal(l.At) && old.Registered.Before(l.prev.At): // still missing: keep the earliest time
			b.Registered, b.lost = earliest(b.Registered, old.Registered), b.lost || old.lost
		}
		b.ErrSince, b.freeBytes, b.Undecided, b.undecidedAt = old.ErrSince, old.freeBytes, old.Undecided, old.undecidedAt
		b.undecidedErr = old.undecidedErr
	}
}

// restarting reports whether a Broker is absent, but was not seen to crash and may still return in time.
func (s *Snapshot) restarting(b *Broker) bool {
	return !b.Registered.Equal(s.At) && !b.lost && s.At.Sub(b.Registered) < s.limits.Restart
}

func (s *Snapshot) replicaRestarting(name string) bool {
	return slices.ContainsFunc(s.replicas[name], s.restarting)
}

// replicaRejoined reports whether a Broker of this name has just returned, so that slaves and consumers may not have
// reconnected yet.
func (s *Snapshot) replicaRejoined(name string) bool {
	return slices.ContainsFunc(s.replicas[name], func(b *Broker) bool {
		return b.rejoined && b.Registered.Equal(s.At) && b.registeredFor < s.limits.Restart
	})
}

// recentlyRestarted reports whether a Broker of the group is restarting or has just returned.
func (s *Snapshot) recentlyRestarted(g *Group) bool {
	return slices.ContainsFunc(g.Brokers, func(b *Broker) bool { return s.replicaRestarting(b.Name) || s.replicaRejoined(b.Name) })
}
