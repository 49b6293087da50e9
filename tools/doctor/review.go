// SPDX-License-Identifier: Apache-2.0

// review.go: adds the evidence that is too expensive for every snapshot, such as message samples, and applies the rules to it.

package doctor

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/jonboulle/clockwork"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/i18n"
	"rocketd/tools/resources"
)

const (
	maxReviewedTopics = 256 // topics whose newest message one review queries
	maxReviewedGroups = 64  // groups whose settings and consumers one review queries, highest lag first
	maxDeliveryLines  = 20
)

// Review has the observations and notes about a cluster, a consumer group or a topic, including those of its snapshot.
type Review struct {
	Observed, Noted []Finding

	Headline     i18n.Phrase   // replaces the all-clear if there are Observations
	Observations []i18n.Phrase // the sentences of Observed
	Remarks      []i18n.Phrase // the sentences of Noted
	Delivery     []i18n.Phrase // how the named group, or the groups of the named topic, get their messages
	Flow         []i18n.Phrase // what was checked in addition to Snapshot.Checked
	Unchecked    []i18n.Phrase // what could not be checked, in addition to Snapshot.Unchecked

	Holders map[protocol.MessageQueue]string // the consumer of the named group that holds each queue
}

// inspection is the evidence that Review adds to a snapshot.
type inspection struct {
	name      string // the group or topic; empty for the cluster
	groups    map[*Group]*inspectedGroup
	arrivals  map[string]arrivals    // by topic
	delayed   map[string]i18n.Phrase // describes a message of each topic that is not due yet
	samples   []*sample              // each has messages
	producers map[string]bool        // the connected producer groups; nil if unknown. A gRPC producer has one named after each topic.
	tracing   bool                   // a client's producer of message traces is connected

	halfMessages map[string]int // by idle topic
	balances     map[*Group]*Balance
}

type inspectedGroup struct {
	reports  consumerReports
	settings *protocol.GroupConfig // nil if the query has failed
}

func (s *Snapshot) reportsOf(g *Group) *consumerReports {
	if more := s.inspected.groups[g]; more != nil {
		return &more.reports
	}
	return &g.reported
}

// settingsOf returns the defaults if the group's settings were not read.
func (s *Snapshot) settingsOf(g *Group) *protocol.GroupConfig {
	if more := s.inspected.groups[g]; more != nil && more.settings != nil {
		return more.settings
	}
	return defaultSettings
}

var defaultSettings = protocol.NewGroupConfig("")

// reviewer fills in the inspection of its own copy of a snapshot.
type reviewer struct {
	*Snapshot
	admin      adminclient.Admin
	unexamined int // groups beyond the limits
	unsampled  int // topics beyond the limits, or whose messages could not be read

	replies func() (storedMs map[string]int64, completeMs int64) // calls readReplies once
}

// Review examines a consumer group, a topic, or the whole cluster if name is empty.
func (s *Snapshot) Review(a adminclient.Admin, name string) Review {
	a.Client, a.UnpackBytes = &adminclient.Impatient{Caller: a.Client}, 0
	r := &reviewer{Snapshot: new(*s), admin: a}
	r.inspected = inspection{name: name, groups: map[*Group]*inspectedGroup{}, arrivals: map[string]arrivals{}, delayed: map[string]i18n.Phrase{}}
	r.replies = sync.OnceValues(r.readReplies)
	r.listProducers()
	r.examineGroups()
	r.sampleTopics()
	r.searchHistory()
	r.findDelayed()
	r.countHalfMessages()
	r.readBalances()

	result := Review{Flow: r.describeRejections(), Holders: map[protocol.MessageQueue]string{}}
	result.Observed, result.Noted = r.belowWarning(r.applyRules())
	if name != "" {
		result.Observed, result.Noted, result.Delivery = r.selectAbout(name, result.Observed), r.selectAbout(name, result.Noted), r.describeDelivery()
	}
	result.Observations, result.Remarks = Sentences(result.Observed), Sentences(result.Noted)
	if result.Observed != nil {
		result.Headline, _ = r.Verdict(result.Observed)
	}
	if n := len(r.inspected.samples); n > 0 {
		result.Flow = append(result.Flow, i18n.T("The newest messages of {1} {1|topic|topics}", n))
	}
	if r.unexamined+r.unsampled > 0 {
		result.Unchecked = append(result.Unchecked,
			i18n.T("The delivery of {1} {1|group|groups} and {2} {2|topic|topics} was not examined in full. Name one to check it.", r.unexamined, r.unsampled))
	}
	for _, m := range r.reportsOf(cmp.Or(r.groups[name], &Group{})).members {
		for mq := range m.MQTable {
			result.Holders[mq] = m.id
		}
	}
	return result
}

func (r *reviewer) listProducers() {
	serving, connected := r.AllServing(), map[string]bool{}
	tables, errs := make([]*protocol.ProducerTable, len(serving)), make([]error, len(serving))
	adminclient.Each(serving, func(i int, b *Broker) {
		if errs[i] = b.Err; b.Err == nil {
			tables[i], errs[i] = r.admin.ProducersAt(b.Addr)
		}
	})
	if errors.Join(errs...) != nil {
		return
	}
	for _, table := range tables {
		for name, clients := range table.Data {
			switch {
			case len(clients) == 0, name == "CLIENT_INNER_PRODUCER":
			case strings.HasPrefix(name, "_INNER_TRACE_PRODUCER"):
				r.inspected.tracing = true
			default:
				connected[name] = true
			}
		}
	}
	r.inspected.producers = connected
}

// examineGroups reads the settings of the connected groups, and queries the consumers that the snapshot has left out.
func (r *reviewer) examineGroups() {
	name, examined := r.inspected.name, r.inspected.groups
	clients, queried := map[string]*clientState{}, 0
	for _, g := range r.Groups {
		switch selected := name == "" || name == g.Name || g.reads(name); {
		case !selected, g.Online == nil, r.RouteTo(g) != "":
		case len(examined) == maxReviewedGroups, g.reported.at.IsZero() && queried >= maxQueriedConsumers:
			r.unexamined++
		default:
			if examined[g] = (&inspectedGroup{reports: g.reported}); g.reported.at.IsZero() {
				queried += g.Consumers()
			}
			for _, id := range g.clientIDs() {
				clients[id] = &clientState{turn: make(chan struct{}, 1)}
			}
		}
	}
	a := r.admin
	ctx, cancel := clockwork.WithTimeout(a.Ctx, a.Clock, a.Timeout)
	defer cancel()
	a.Ctx = ctx
	adminclient.Each(slices.Collect(maps.Keys(examined)), func(_ int, g *Group) {
		request := adminclient.Request(protocol.GetSubscriptionGroupConfig, protocol.GetGroupConfigHeader{Group: g.Name})
		if cfg, err := adminclient.Decode[protocol.GroupConfig](r.admin.CallBroker(g.Via.Addr, request)); err == nil {
			examined[g].settings = cfg
		}
		if g.reported.at.IsZero() {
			examined[g].reports = r.collectReports(&a, g, clients)
		}
	})
}

// describeDelivery lists measurements, without judging them.
func (s *Snapshot) describeDelivery() (lines []i18n.Phrase) {
	for _, g := range where(s.Groups, func(g *Group) bool { return s.inspected.groups[g] != nil }) {
		lines = append(lines, i18n.T("{1}: {2}", g.Name, join(g.describeLag(), s.describeCapacity(g), s.describeShares(g))))
		if g.storesOwnOffsets() {
			lines = append(lines, i18n.T("A broadcasting consumer without its local offset file starts at the latest message."))
		}
		changed := resources.GroupDifferences(comparedSettings(defaultSettings), comparedSettings(s.settingsOf(g)))
		for _, m := range s.reportsOf(g).members {
			for key, value := range m.Properties {
				if usual := javaDefaults[key]; m.Pushes() && usual != "" && value != "" && string(value) != usual {
					changed = append(changed, key+"="+string(value))
				}
			}
			if m.Properties["autoCommit"] == "true" && !m.Pushes() {
				lines = append(lines, i18n.T("{1} has autoCommit=true: it commits polled messages whether or not the application has processed them.", m.id))
			}
		}
		if slices.Sort(changed); changed != nil {
			lines = append(lines, i18n.T("{1}: settings that differ from the defaults: {2}.", g.Name, strings.Join(slices.Compact(changed), ", ")))
		}
	}
	for _, t := range s.inspected.samples {
		hosts := ranked(tally(t.messages, func(m *sampled) string { return m.BornHost.Addr().String() }))
		origin := i18n.T("The newest {1} {1|message|messages} of {2} came from {3}, with the tags {4}.", len(t.messages), t.Name, hosts, tagsOf(t.messages))
		delays := i18n.T("{1} were delayed. The median time from send to queue is {2} ms.", len(where(t.messages, (*sampled).delayed)), medianTransitMs(t.messages))
		lines = append(lines, join(origin, delays, t.describeDelays(), t.describeQueues()))
	}
	return lines[:min(len(lines), maxDeliveryLines)]
}
