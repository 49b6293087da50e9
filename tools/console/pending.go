// SPDX-License-Identifier: Apache-2.0

// pending.go: the page of messages that are not deliverable yet: delayed, scheduled (timer) and half messages.

package console

import (
	"cmp"
	"strings"

	"rocketd/protocol"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) pending() (*page, error) {
	c, fields, err := rq.searchCriteria(false)
	filter := &form{Action: "waiting", Buttons: []button{{Text: i18n.T("Filter")}}, Fields: fields}
	p := &page{Nav: "waiting", Title: i18n.T("Pending messages"), Findings: rq.findings(func(f *doctor.Finding) bool { return f.Page == "waiting" })}
	if p.add(section{Form: filter}); err != nil {
		rq.showError(p, filter, err)
		return p, nil
	}
	brokers := rq.cluster.AllServing()
	all, undecided, failed := make([]*pendingMessages, len(brokers)), make([][]*adminclient.Undecided, len(brokers)), make([]bool, len(brokers))
	adminclient.Each(brokers, func(i int, b *doctor.Broker) {
		w := newPendingMessages(c)
		err := rq.readTransactions(b, w)
		if err == nil {
			undecided[i], err = rq.SumTransactions(b.Holder, w.transactions)
		}
		rq.failed(b.Name, err)
		all[i], failed[i] = w, rq.failed(b.Name, cmp.Or(b.Err, rq.readLevels(b, w), rq.readTimers(b, w)))
	})
	var total pendingMessages
	var unreachable, partial []string
	for i, w := range all {
		if total.merge(w); failed[i] {
			unreachable = append(unreachable, brokers[i].Name)
		} else if w.partial {
			partial = append(partial, brokers[i].Name)
		}
	}
	if partial != nil {
		p.notice(doctor.Warning, i18n.T("{1} has too many pending messages to read, so some may be missing here. A search by key on the Messages page finds them.",
			strings.Join(partial, ", ")))
	}
	p.add(dueTable(total, unreachable), rq.producerGroupTable(brokers, undecided))
	if open := pendingTable(i18n.T("Half messages")); len(total.open) > 0 {
		if open.Rows = rowsOf(first(pageRows, soonest(total.open))); len(total.open) > pageRows {
			open.Links = []cell{text(i18n.T("and {1} more", len(total.open)-pageRows))}
		}
		open.Lead = i18n.T("A transaction can be committed or rolled back here after its first check.")
		p.add(open)
	}
	next := pendingTable(i18n.T("Next to be delivered"))
	if next.Rows = rowsOf(paged(rq, &next, soonest(total.next))); len(next.Rows) > 0 && c == (criteria{}) {
		next.Lead = i18n.T("At most {1} messages are listed, and only the first {2} of each delay level.", maxListedPending, nextOfLevel)
	} else if len(total.next) > maxListedPending {
		next.Lead = i18n.T("At most {1} messages are listed.", maxListedPending)
	}
	p.add(append(rq.discardedPending(), next)...)
	return p, nil
}

func (w *pendingMessages) merge(other *pendingMessages) {
	for bucket := range w.levels {
		w.levels[bucket] += other.levels[bucket]
		w.timers[bucket] += other.timers[bucket]
	}
	w.next, w.open, w.partial = append(w.next, other.next...), append(w.open, other.open...), w.partial || other.partial
}

// pendingInSearch lists the first pending messages that match a search of their topic, on the search's first page.
func (rq *request) pendingInSearch(c criteria) section {
	const shown = 10
	s := pendingTable(i18n.T("Pending messages"))
	if c.topic.System || rq.form.Has("after") {
		return s
	}
	all := make([]*pendingMessages, len(c.topic.Parts))
	adminclient.Each(c.topic.Parts, func(i int, p doctor.Part) {
		all[i] = newPendingMessages(c)
		for _, read := range []func(*doctor.Broker, *pendingMessages) error{rq.readTransactions, rq.readLevels, rq.readTimers} {
			if err := read(p.Broker, all[i]); adminclient.CodeOf(err) != protocol.NoPermission { // a topic's reader need not read system topics
				rq.failed(p.Broker.Name, err)
			}
		}
	})
	var total pendingMessages
	for _, w := range all {
		total.merge(w)
	}
	s.Rows = rowsOf(append(first(shown, soonest(total.open)), first(shown, soonest(total.next))...))
	s.Lead = i18n.T("They are not in the topic yet, so an export omits them.")
	if total.partial || len(s.Rows) < len(total.open)+len(total.next) {
		s.Links = []cell{{Text: i18n.T("Show more"), Link: pageURL("waiting", "topic", c.topic.Name, "tag", c.tag, "text", c.text)}}
	}
	return s
}

func dueTable(total pendingMessages, unreachable []string) section {
	s := section{Title: i18n.T("Due within"), Columns: []column{textColumn(i18n.T("Type"))}}
	levels, timers := []cell{text(i18n.T("delayed or retry"))}, []cell{text(i18n.T("scheduled"))}
	for bucket := range total.levels {
		heading := numberColumn(i18n.T("later"))
		if bucket < len(dueWithin) {
			heading.Label = []i18n.Phrase{i18n.T("{1} min", 1), i18n.T("{1} min", 5), i18n.T("{1} h", 1), i18n.T("{1} h", 24)}[bucket]
		}
		s.Columns = append(s.Columns, heading)
		levels, timers = append(levels, sum(total.levels[bucket], unreachable)), append(timers, sum(total.timers[bucket], unreachable))
	}
	s.add(levels...)
	s.add(timers...)
	return s
}

// producerGroupTable sums the transactions of each Broker by producer group.
func (rq *request) producerGroupTable(brokers []*doctor.Broker, undecided [][]*adminclient.Undecided) section {
	s := section{Title: i18n.T("Unresolved transactions"), Empty: i18n.T("Nothing to show."), Columns: []column{
		textColumn(i18n.T("Producer group")), textColumn(i18n.T("Broker")), numberColumn(i18n.T("Messages")), numberColumn(i18n.T("Oldest")),
		numberColumn(i18n.T("Producers")),
	}}
	for i, groups := range undecided {
		if more := len(groups) - pageRows; more > 0 {
			s.Links = append(s.Links, text(i18n.T("{1}: {2}", brokers[i].Name, i18n.T("and {1} more", more))))
		}
		for _, u := range first(pageRows, groups) {
			producers := text(u.Producers)
			if u.Producers == 0 {
				producers = cell{Text: i18n.T("none"), Level: doctor.Critical}
			}
			s.add(text(u.Group), text(brokers[i].Name), text(u.Count), rq.age(u.OldestMs), producers)
		}
	}
	return s
}
