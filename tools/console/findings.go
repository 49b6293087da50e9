// SPDX-License-Identifier: Apache-2.0

// findings.go: how pages show the doctor's findings, and dismissing a finding or decommissioning a Broker.

package console

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	maxCards      = 20 // findings shown on one page; a "Show all" link leads to the rest
	maxEqualShown = 5  // how many more findings of the same kind one card lists
)

// findingCard shows one finding in full, and further findings of the same kind and cause in one line each.
type findingCard struct {
	doctor.Finding
	Advice  cell   // the Remedy, with links to the console's forms
	Dismiss string // URL of the page that dismisses the finding; empty for a read-only user
	Equal   []findingCard
	More    *cell
}

// coverage lists what the doctor did and did not check, so that "nothing is wrong" does not mislead.
type coverage struct{ Checked, Unchecked []i18n.Phrase }

// findings returns the findings and observations that belong on a page.
func (rq *request) findings(belongs func(f *doctor.Finding) bool) (found []doctor.Finding) {
	for _, list := range [][]doctor.Finding{rq.cluster.Findings, rq.cluster.Observed} {
		for i := range list {
			if belongs(&list[i]) {
				found = append(found, list[i])
			}
		}
	}
	return found
}

// noteTable lists the first notes of each type, and names the rules for which the console has no evidence.
func (rq *request) noteTable() section {
	s := section{
		Title: i18n.T("Notes ({1})", len(rq.cluster.Noted)), Folded: true, Empty: i18n.T("none"),
		Lead:    i18n.T("Only mqadmin doctor samples messages and queries healthy consumers, for duplicates, order, delays, compression and replies."),
		Columns: []column{textColumn(i18n.T("Note")), textColumn(i18n.T("Details"))},
	}
	for _, equal := range doctor.GroupEqual(rq.cluster.Noted) {
		for _, f := range first(maxEqualShown, equal) {
			card := rq.findingCard(f)
			s.add(cell{Text: f.Subject, Note: f.What, Link: f.Page}, cell{Text: card.Evidence, Note: card.Advice.Text, More: card.Advice.More})
		}
	}
	return s
}

// findingCards returns a page's findings as cards, one for each kind and cause unless the page lists them singly.
func (rq *request) findingCards(p *page) (cards []findingCard) {
	if p.ungrouped {
		for _, f := range p.Findings {
			cards = append(cards, rq.findingCard(f))
		}
		return cards
	}
	groups := doctor.GroupEqual(p.Findings)
	for _, group := range first(maxCards, groups) {
		card := rq.findingCard(group[0])
		for _, f := range first(maxEqualShown, group[1:]) {
			card.Equal = append(card.Equal, rq.findingCard(f))
		}
		if more := len(group) - 1 - maxEqualShown; more > 0 {
			card.More = &cell{Text: i18n.T("and {1} more", more), Link: pageURL("./", "page", "0", "kind", card.Kind)}
		}
		cards = append(cards, card)
	}
	if len(groups) > maxCards {
		p.Actions = append(p.Actions, cell{Text: i18n.T("Show all {1}", len(rq.cluster.Findings)+len(rq.cluster.Observed)), Link: "./?page=0"})
	}
	return cards
}

// findingCard builds a finding's card, without a link to the current page or details that the user may not read.
func (rq *request) findingCard(f doctor.Finding) findingCard {
	if f.Page == strings.TrimSuffix(rq.currentURL(), "?") {
		f.Page = ""
	}
	switch {
	case f.Group != nil && rq.authorize(rq.viewer, remoting.OnGroup(f.Group.Name, protocol.Get)) != nil:
		f.Evidence = i18n.T("Details require the Get permission on this group.")
	case f.Topic != "" && rq.authorize(rq.viewer, remoting.OnTopic(f.Topic, protocol.Get)) != nil:
		f.Evidence = i18n.T("Details require the Get permission on this topic.")
	}
	card := findingCard{Finding: f, Advice: rq.adviceOf(f)}
	if f.Level != doctor.OK && rq.mayChange() && rq.path != "dismiss" && rq.path != "plan" {
		card.Dismiss = pageURL("dismiss", "id", f.ID)
	}
	return card
}

func (rq *request) findFinding(id string) (doctor.Finding, error) {
	if at := slices.IndexFunc(rq.cluster.Findings, func(f doctor.Finding) bool { return f.ID == id }); at >= 0 {
		return rq.cluster.Findings[at], nil
	}
	return doctor.Finding{}, reject(http.StatusNotFound, i18n.T("This finding is no longer reported."))
}

// missingBrokerID returns the ID of the finding whose dismissal decommissions b, or "" if b is still registered.
func (rq *request) missingBrokerID(b *doctor.Broker) string {
	if b.Err == nil || b.Registered.Equal(rq.cluster.At) {
		return ""
	}
	return "broker-unavailable/" + b.Name + "/" + b.Addr
}

// dismissalDurations are the choices for how long to dismiss a finding, in the format of time.ParseDuration.
var dismissalDurations = []option{{"1h", i18n.T("{1} h", 1)}, {"8h", i18n.T("{1} h", 8)}, {"168h", i18n.T("{1} days", 7)}, {"0", i18n.T("until undone")}}

func (rq *request) dismissPage() (*page, error) {
	f, err := rq.findFinding(rq.form.Get("id"))
	if err != nil {
		return nil, err
	}
	if !rq.mayChange() {
		return nil, errReadOnly()
	}
	form := planForm("dismiss", values("id", f.ID), field{Label: i18n.T("Duration"), Name: "duration", Value: "8h", Options: dismissalDurations})
	form.Cancel = "./"
	return &page{Title: i18n.T("Dismiss a finding"), Findings: []doctor.Finding{f}, Sections: []section{{Form: form}}}, nil
}

func (rq *request) planDismiss() (*plan, error) {
	if err := rq.authorize(rq.viewer, onCluster(protocol.Update)); err != nil {
		return nil, err
	}
	f, err := rq.findFinding(rq.form.Get("id"))
	if err != nil {
		return nil, err
	}
	chosen, ok := findOption(dismissalDurations, rq.form.Get("duration"))
	if !ok {
		return nil, errBadForm()
	}
	duration, _ := time.ParseDuration(chosen.Value) // cannot fail: the value is from dismissalDurations
	p := &plan{title: i18n.T("Dismiss the finding about {1} ({2})", f.Subject, chosen.Text), back: "./"}
	p.Findings, p.commands = []doctor.Finding{f}, []string{rq.command("doctor", "--dismiss", f.ID)}
	if duration > 0 {
		p.commands[0] = rq.command("doctor", "--dismiss", f.ID, "--duration", chosen.Value)
	}
	if slices.ContainsFunc(rq.cluster.Brokers, func(b *doctor.Broker) bool { return rq.missingBrokerID(b) == f.ID }) {
		if duration == 0 {
			p.title = i18n.T("Decommission {1}", f.Subject)
		}
		p.notice(doctor.Warning, i18n.T("The Broker, its topics and its lag are ignored until it registers again."))
	} else {
		p.notice(doctor.Warning, i18n.T("The finding is hidden for all users and for mqadmin doctor, unless it becomes more severe."))
	}
	p.execute = func(rq *request, o *outcome) error {
		rq.Warn = func(err error) { o.notice(doctor.Warning, err) }
		o.result, o.details = i18n.T("The finding is dismissed. You can undo this on the overview."), f.ID
		return doctor.Dismiss(&rq.Admin, f, rq.viewer.name, duration)
	}
	return p, nil
}

func (rq *request) planUndismiss() (*plan, error) {
	id := rq.form.Get("id")
	if err := rq.authorize(rq.viewer, onCluster(protocol.Update)); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(rq.cluster.Dismissed, func(d doctor.Dismissal) bool { return d.ID == id }) {
		return nil, reject(http.StatusNotFound, i18n.T("This finding is not dismissed."))
	}
	p := &plan{title: i18n.T("Report {1} again", id), back: "./", commands: []string{rq.command("doctor", "--undismiss", id)}}
	p.execute = func(rq *request, o *outcome) error {
		rq.Warn = func(err error) { o.notice(doctor.Warning, err) }
		o.result = i18n.T("The change was applied.")
		return doctor.Undismiss(&rq.Admin, id)
	}
	return p, nil
}

// dismissedTable lists the dismissals, first those whose finding occurs now.
func (rq *request) dismissedTable() section {
	all := rq.cluster.Dismissed
	s := section{Title: i18n.T("Dismissed findings ({1})", len(all)), Folded: true, Columns: []column{
		textColumn(i18n.T("Finding")), textColumn(i18n.T("Dismissed by")), textColumn(i18n.T("Until")),
	}}
	var occurring, others []row
	for _, d := range all {
		until := text(i18n.T("until undone"))
		if !d.Until.IsZero() {
			until = text(d.Until)
		}
		if rq.mayChange() {
			until.More = []cell{{Text: i18n.T("Undo…"), Plan: values("change", "undismiss", "id", d.ID)}}
		}
		r := row{Cells: []cell{text(d.ID), {Text: d.By, Note: d.At}, until}}
		if f := d.Finding; f != nil {
			r.Cells[0] = cell{Text: f.Subject, Note: f.What, Link: f.Page}
			occurring = append(occurring, r)
		} else {
			others = append(others, r)
		}
	}
	if s.Rows = first(pageRows, append(occurring, others...)); len(all) > pageRows {
		s.Links = []cell{text(i18n.T("and {1} more", len(all)-pageRows))}
	}
	return s
}
