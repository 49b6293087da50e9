// SPDX-License-Identifier: Apache-2.0

// coverage.go: lists what a diagnosis checked and what it could not check, so that "no findings" does not mislead.

package doctor

import (
	"slices"

	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
)

// maxNamed is how many names one sentence lists before it ends with "N more".
const maxNamed = 5

func abbreviate(names i18n.List) i18n.List {
	if len(names) <= maxNamed {
		return names
	}
	return append(slices.Clone(names[:maxNamed]), i18n.T("{1} more", len(names)-maxNamed))
}

// namesWhere returns the abbreviated names of the matching items, or nil.
func namesWhere[T any](items []T, name func(T) (string, bool)) (names i18n.List) {
	for _, item := range items {
		if text, matches := name(item); matches {
			names = append(names, text)
		}
	}
	return abbreviate(names)
}

func (s *Snapshot) describeCoverage() {
	s.Checked = []i18n.Phrase{
		i18n.T("{1} {1|NameServer|NameServers}: reachability", len(s.responding())),
		i18n.T("{1} {1|Broker|Brokers}: reachability, replication, disk", len(s.respondingBrokers())),
		i18n.T("{1} {1|topic|topics}: permissions", len(where(s.Topics, func(t *Topic) bool { return !t.System }))),
		i18n.T("{1} consumer {1|group|groups}: lag, subscriptions", len(s.Groups)),
	}
	if n := s.onlineProxies(); n > 0 {
		s.Checked = append(s.Checked, i18n.T("{1} {1|Proxy|Proxies}: heartbeats", n))
	} else if len(s.Proxies) > 0 {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("Proxies in cluster mode: none is online"))
	}
	s.describeAddresses()
	s.describeControllerCoverage()
	s.describeServerGaps()
	s.describeGroupGaps()
	s.describeFailedQueries()
}

// describeFailedQueries lists as unchecked the queries that reachable Brokers rejected, usually because of ACLs.
func (s *Snapshot) describeFailedQueries() {
	responds := func(b *Broker) bool { return b != nil && b.Err == nil }
	if names := namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, g.Unasked && slices.ContainsFunc(g.Brokers, responds) }); names != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("Consumers that could not be listed, in these groups: {1}", names))
	}
	unread := namesWhere(s.Groups, func(g *Group) (string, bool) {
		return g.Name, slices.ContainsFunc(g.Silent, func(name string) bool { return responds(s.serving[name]) })
	})
	if unread != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Dead letters that could not be read: {1}", unread))
	}
	if names := namesWhere(s.Brokers, func(b *Broker) (string, bool) { return b.Name, responds(b) && b.consume.groupsErr != nil }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Group settings that could not be read: {1}", names))
	}
	if names := namesWhere(s.AllServing(), func(b *Broker) (string, bool) { return b.Name, responds(b) && b.undecidedErr != nil }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Transactions that could not be read: {1}", names))
	}
	if names := namesWhere(s.Brokers, func(b *Broker) (string, bool) { return b.Name, b.namespacesUnread() }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Namespaces that could not be read: {1}", names))
	}
	if slices.ContainsFunc(s.noRoute, func(r rejection) bool { return r.Topic == "" && millis(r.LastMs) <= s.limits.FailureWindow }) {
		s.Unchecked = append(s.Unchecked, i18n.T("Some missing topics: clients request more of them than a NameServer records"))
	}
}

func (s *Snapshot) describeServerGaps() {
	down := namesWhere(s.NameServers, func(ns *NameServer) (string, bool) {
		return ns.Addr, ns.Err != nil && s.dismissal("nameserver-down/"+ns.Addr) == nil
	})
	if down != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("NameServers that did not respond: {1}", down))
	}
	if names := namesWhere(s.Brokers, func(b *Broker) (string, bool) { return b.Name + " " + b.Addr, b.Err != nil && !s.restarting(b) }); names != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("Brokers that could not be queried: {1}", names))
	}
	if names := namesWhere(s.Brokers, func(b *Broker) (string, bool) { return b.Name + " " + b.Addr, s.restarting(b) }); names != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("Brokers that may be restarting, and are reported after {1}: {2}", s.limits.Restart, names))
	}
	if names := namesWhere(s.AllServing(), func(b *Broker) (string, bool) { return b.Name, b.Err == nil && s.replicaRejoined(b.Name) }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Whether slaves and consumers have reconnected to Brokers that have just restarted: {1}", names))
	}
	responding := s.responding()
	if len(responding) > 0 && !slices.ContainsFunc(responding, func(ns *NameServer) bool { return ns.info.Report != nil }) {
		s.Unchecked = append(s.Unchecked, i18n.T("Brokers that failed before the first check, and requests for missing topics: Java NameServers do not record them"))
	}
	if names := namesWhere(s.AllServing(), func(b *Broker) (string, bool) { return b.Name, b.Err == nil && b.report == nil }); names != nil {
		s.Unchecked = append(s.Unchecked,
			i18n.T("Rejected requests and unacknowledged messages on Brokers that do not record them, such as Java Brokers: {1}", names))
	}
	unscrubbed := namesWhere(s.Brokers, func(b *Broker) (string, bool) {
		return b.Name + " " + b.Addr, b.Integrity() != nil && b.Integrity().ScrubOff
	})
	if unscrubbed != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Damage in files that nobody reads, on Brokers with scrubMBPerSecond=0: {1}", unscrubbed))
	}
	unread := namesWhere(s.Brokers, func(b *Broker) (string, bool) {
		return b.Name, b.ID == adminclient.MasterID && b.Err == nil && b.hasUsers && !b.accountsRead
	})
	if unread != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Users and ACLs that could not be read: {1}", unread))
	}
}

func (s *Snapshot) describeGroupGaps() {
	if names := namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, s.undecided(g) }); names != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("Groups whose consumer offset is not advancing, which may be a slow job, infrequent commits or the start of a stall: {1}", names))
	}
	if names := namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, g.storesOwnOffsets() }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("The lag of broadcasting groups, whose consumers store their own offsets: {1}", names))
		s.Incomplete = s.Incomplete || slices.ContainsFunc(s.Groups, func(g *Group) bool { return g.Broadcasts() && !g.reported.listsQueues && g.Via.report == nil })
	}
	if names := namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, g.lagUnknown }); names != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("The lag of groups that have not committed an offset on some Brokers: {1}", names))
	}
	if names := namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, g.seen.Partial }); names != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("Queues and filters beyond the limit of one check, in these groups: {1}", names))
	}
	if names := namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, g.reported.timedOut }); names != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Subscriptions and listeners of groups whose consumers did not respond: {1}", names))
	}
	unqueried := namesWhere(s.Groups, func(g *Group) (string, bool) {
		_, needed := s.queryInterval(g)
		return g.Name, needed && g.reported.at.IsZero()
	})
	if unqueried != nil {
		s.Unchecked = append(s.Unchecked, i18n.T("Subscriptions and listeners of groups whose consumers have not been queried yet: {1}", unqueried))
	}
	if names := namesWhere(s.Groups, func(g *Group) (string, bool) { return g.Name, g.Lag > 0 && !g.agesRead }); names != nil {
		s.Incomplete, s.Unchecked = true, append(s.Unchecked, i18n.T("The age of waiting messages in these groups: {1}", names))
	}
}
