// SPDX-License-Identifier: Apache-2.0

// engine.go: applies the rules to a snapshot, confirms their findings, and lists causes before symptoms.

package doctor

import (
	"cmp"
	"net/url"
	"slices"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/tools/i18n"
)

// A rule produces the results of one type. docs/reference/findings.md is generated from its texts.
type rule struct {
	kind            string
	meaning, advice string
	checks          []check
}

// A check reads a snapshot, and sends no request. One that serves several rules sets the Kind of its results.
type check func(*Snapshot) []*Finding

func newRule(kind, meaning, advice string, checks ...check) rule {
	return rule{kind, meaning, advice, checks}
}

// each returns a function that makes one check of several tests, and applies them to each item of a snapshot.
func each[T any](items func(*Snapshot) []T, locate func(*Finding, T)) func(...func(*Snapshot, T) *Finding) check {
	return func(tests ...func(*Snapshot, T) *Finding) check {
		return func(s *Snapshot) (found []*Finding) {
			for _, item := range items(s) {
				for _, test := range tests {
					if f := test(s, item); f != nil {
						locate(f, item)
						found = append(found, f)
					}
				}
			}
			return found
		}
	}
}

var (
	nameServers   = each(func(s *Snapshot) []*NameServer { return s.NameServers }, func(f *Finding, ns *NameServer) { f.Subject = "NameServer " + ns.Addr })
	controllers   = each(func(s *Snapshot) []*Controller { return s.Controllers }, func(f *Finding, _ *Controller) { f.Subject = "Controller" })
	replicaGroups = each((*Snapshot).controlledGroups, func(f *Finding, g *ReplicaGroup) { f.Subject = g.Name })
	allBrokers    = each(func(s *Snapshot) []*Broker { return s.Brokers }, func(f *Finding, b *Broker) { f.Subject = b.Name })
	brokers       = each((*Snapshot).respondingBrokers, func(f *Finding, b *Broker) { f.Subject = b.Name })
	proxies       = each(func(s *Snapshot) []Proxy { return s.Proxies }, func(f *Finding, p Proxy) { f.Subject = "Proxy " + p.Addr })
	topics        = each(func(s *Snapshot) []*Topic { return s.Topics }, func(f *Finding, t *Topic) { f.Topic = t.Name })
	groups        = each(func(s *Snapshot) []*Group { return s.Groups }, func(f *Finding, g *Group) { f.Group = g })
	discards      = each(func(s *Snapshot) []Discards { return s.Discards }, locateRecord)
	anomalies     = each(func(s *Snapshot) []Discards { return s.sumByCause(anomaliesOf) }, locateRecord)
	transactions  = each((*Snapshot).recentTransactions, func(f *Finding, t diagnostics.Transactions) { f.Topic, f.detail = t.Topic, t.Group })

	// Only Review collects these items, so their tests must return no more than observations: alerts would miss a finding.
	samples = each(func(s *Snapshot) []*sample { return s.inspected.samples }, func(f *Finding, t *sample) { f.Topic = t.Name })
	readers = each((*Snapshot).sampleReaders, func(f *Finding, r reader) { f.Group, f.detail = r.group, r.Name })
)

func cluster(test func(*Snapshot) *Finding) check {
	return func(s *Snapshot) []*Finding { return []*Finding{test(s)} }
}

// locateRecord attributes a result to the group or the topic of a Broker's record, or else to the Broker.
func locateRecord(f *Finding, d Discards) {
	f.Subject, f.Group, f.detail, f.cause = cmp.Or(d.Group, d.Topic, d.Broker), d.group, d.Cause, d.Cause
	if d.group == nil {
		f.Topic = d.Topic
	}
}

// applyRules returns the results in the order of the rules, each with its type, subject, ID and page.
func (s *Snapshot) applyRules() (results []*Finding) {
	for _, r := range slices.Concat(criticalRules, warningRules, observationRules, noteRules) {
		for _, check := range r.checks {
			for _, f := range check(s) {
				if f != nil && cmp.Or(f.Kind, r.kind) == r.kind {
					f.Kind = r.kind
					s.complete(f)
					results = append(results, f)
				}
			}
		}
	}
	return results
}

func (s *Snapshot) complete(f *Finding) {
	subject, page := "NameServer", "brokers"
	switch {
	case f.Group != nil:
		subject, page = f.Group.Name, "group?name="+url.QueryEscape(f.Group.Name)
	case s.topics[f.Topic] != nil:
		subject, page = f.Topic, "topic?name="+url.QueryEscape(f.Topic)
	case f.Topic != "":
		subject, page = f.Topic, "topics"
	}
	f.Subject, f.Page = cmp.Or(f.Subject, subject), cmp.Or(f.Page, page)
	f.ID = cmp.Or(f.ID, findingID(f.Kind, f.Subject, f.detail))
}

func (s *Snapshot) evaluate(prev *Snapshot) {
	s.problemSince = map[string]time.Time{}
	results := s.applyRules()
	for _, f := range results {
		if f.Level != OK {
			s.report(f, prev)
		}
	}
	sortCausesFirst(s.Findings)
	s.Observed, s.Noted = s.belowWarning(results)
	s.Notes = Sentences(s.Noted)
}

// report adds a finding to the snapshot if the previous snapshot had the same problem, its grace period has passed, and
// it is not dismissed. Later findings with the same ID are ignored.
func (s *Snapshot) report(f *Finding, prev *Snapshot) {
	if _, duplicate := s.problemSince[f.ID]; duplicate {
		return
	}
	since, confirmed := prev.problemSince[f.ID]
	f.Since = earliest(earliest(f.Since, since), s.At)
	s.problemSince[f.ID] = f.Since
	switch d := s.dismissal(f.ID); {
	case d != nil && f.Level <= d.level && (!d.Until.IsZero() || !f.recurred.After(d.At)):
		d.Finding = f
	case s.At.Sub(f.Since) < f.grace:
	case !confirmed:
		s.Unconfirmed++
	default:
		s.Findings = append(s.Findings, *f)
		if f.Group != nil {
			f.Group.Level = max(f.Group.Level, f.Level)
		}
	}
}

// belowWarning selects the observations and the notes. It omits the symptoms of findings, also of dismissed ones.
func (s *Snapshot) belowWarning(results []*Finding) (observed, noted []Finding) {
	reported := map[[2]string]bool{}
	for _, f := range results {
		if f.Level != OK {
			reported[[2]string{f.Kind, f.Subject}] = true
		}
	}
	for _, f := range results {
		explained := slices.ContainsFunc(causesOf[f.Kind], func(cause string) bool { return reported[[2]string{cause, f.Subject}] })
		switch {
		case f.Level != OK, explained, s.dismissal(f.ID) != nil:
		case f.isNote:
			noted = append(noted, *f)
		default:
			observed = append(observed, *f)
		}
	}
	return observed, noted
}

// sortCausesFirst sorts by severity, except that a cause precedes all findings that are as severe as its symptom.
func sortCausesFirst(findings []Finding) {
	raised := map[[2]string]int{}
	for _, f := range findings {
		for _, cause := range causesOf[f.Kind] {
			key := [2]string{cause, f.Subject}
			raised[key] = max(raised[key], 2*int(f.Level)+1)
		}
	}
	rank := func(f Finding) int { return max(2*int(f.Level), raised[[2]string{f.Kind, f.Subject}]) }
	slices.SortStableFunc(findings, func(a, b Finding) int { return cmp.Compare(rank(b), rank(a)) })
}

// Verdict returns the headline of a diagnosis that has these observations, and no findings.
func (s *Snapshot) Verdict(observed []Finding) (headline i18n.Phrase, allClear bool) {
	switch {
	case s.Incomplete:
		return i18n.T("No findings, but the check is incomplete"), false
	case len(observed) > 0:
		return i18n.T("No findings, but {1} {1|observation|observations}", len(observed)), false
	}
	return i18n.T("Nothing is wrong"), true
}
