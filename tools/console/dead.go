// SPDX-License-Identifier: Apache-2.0

// dead.go: the pages that list dead letters.

package console

import (
	"cmp"
	"slices"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) deadLetterSummary() *page {
	s := section{Empty: i18n.T("No dead letters."), Columns: []column{textColumn(i18n.T("Group")), numberColumn(i18n.T("New")), numberColumn(i18n.T("All")), numberColumn(i18n.T("Newest"))}}
	fresh := func(g *doctor.Group) int64 { n, _, _ := g.DeadLetters(); return n }
	groups := slices.DeleteFunc(slices.Clone(rq.cluster.Groups), func(g *doctor.Group) bool { return rq.cluster.Topic(message.DLQTopic(g.Name)) == nil })
	slices.SortStableFunc(groups, func(a, b *doctor.Group) int { return cmp.Compare(fresh(b), fresh(a)) })
	for _, g := range paged(rq, &s, groups) {
		n, all, newest := g.DeadLetters()
		name := cell{Text: g.Name, Link: pageURL("dead", "group", g.Name)}
		if n > 0 {
			name.Level = doctor.Warning
		}
		s.add(name, sum(n, g.Silent), sum(all, g.Silent), rq.age(newest.UnixMilli()))
	}
	for _, b := range rq.cluster.AllServing() {
		rq.failed(b.Name, b.Err)
	}
	return &page{Nav: "dead", Live: true, Title: i18n.T("Dead letters"), Lead: i18n.T("Messages that a consumer group failed to consume after all retries."), Sections: []section{s}}
}

// deadQueues queries the current state of the dead-letter queues of the group in the form.
func (rq *request) deadQueues() (g *doctor.Group, queues []adminclient.DeadLetters, err error) {
	if g, err = rq.findGroup(rq.form.Get("group")); err != nil {
		return nil, nil, err
	}
	for _, p := range rq.cluster.Parts(message.DLQTopic(g.Name)) {
		if d, err := rq.DeadLettersAt(p.Broker.Holder, g.Name); !rq.failed(p.Broker.Name, err) {
			queues = append(queues, d)
			if sent := rq.resent.get(adminclient.QueueText(d.Queue)); len(sent.offsets) > 0 && rq.queueReplaced(sent.queue, d) {
				rq.resent.remove(adminclient.QueueText(d.Queue))
			}
		}
	}
	return g, queues, nil
}

// deadRanges returns the offset ranges of the dead letters to list: the unseen ones, or all if the form has "all".
func (rq *request) deadRanges(queues []adminclient.DeadLetters) (ranges []*queueRange) {
	for _, d := range queues {
		r := &queueRange{addr: d.Addr, mq: d.Queue, from: d.Seen, end: d.End}
		if rq.form.Has("all") {
			r.from = d.First
		}
		ranges = append(ranges, r)
	}
	return ranges
}

func (rq *request) dead() (*page, error) {
	if rq.form.Get("group") == "" {
		return rq.deadLetterSummary(), nil
	}
	g, queues, err := rq.deadQueues()
	if err != nil {
		return nil, err
	}
	c, fields, criteriaErr := rq.formCriteria(true)
	fresh, all, _ := (&doctor.Group{Dead: queues}).DeadLetters()
	p := &page{Nav: "dead", Title: i18n.T("Dead letters of {1}", g.Name), Lead: i18n.T("{1} new of {2}", fresh, all)}
	other := cell{Text: i18n.T("Show all {1}", all), Link: pageURL("dead", "group", g.Name, "all", "1")}
	if rq.failures != nil {
		p.Lead, other.Text = unknown.Text, i18n.T("All")
	}
	if rq.form.Has("all") {
		other = cell{Text: i18n.T("Show only new"), Link: pageURL("dead", "group", g.Name)}
	}
	p.Actions = append([]cell{other}, rq.exportLinks("dead", rq.form)...)
	topic := message.DLQTopic(g.Name)
	for _, part := range rq.cluster.Parts(topic) {
		if part.Perm&protocol.PermRead == 0 {
			p.add(section{Lead: i18n.T("The dead-letter topic on {1} is not readable. This command makes it readable:", part.Broker.Name),
				Code: i18n.Lines(rq.command("updateTopicPerm", "-b", part.Broker.Addr, "-t", topic, "-p", "6"))})
		}
	}
	filter := &form{Action: "dead", Hidden: values("group", g.Name, "all", rq.form.Get("all")), Fields: fields, Buttons: []button{{Text: i18n.T("Filter")}}}
	if p.add(section{Form: filter}); criteriaErr != nil {
		rq.showError(p, filter, criteriaErr)
		return p, nil
	}
	s := rq.deadTable(g.Name, queues, c)
	if rq.mayChange() && len(s.Rows) > 0 {
		scope := field{Label: i18n.T("Scope"), Name: "which", Options: []option{{"picked", i18n.T("selected messages")}}}
		if c == (criteria{}) { // offer "all new" only without a filter, because it would ignore the filter
			scope.Options = append(scope.Options, option{"new", i18n.T("all {1} new", fresh)})
		}
		s.Form = planForm("", values("group", g.Name), scope,
			field{Label: i18n.T("Recipients"), Name: "to", Options: []option{{"group", i18n.T("this group only")}, {"topic", i18n.T("every group of the topic")}}})
		s.Form.Buttons = []button{{i18n.T("Resend…"), "resend"}, {i18n.T("Mark as seen…"), "seen"}}
	}
	p.add(s)
	return p, nil
}

// deadTable lists the matching dead letters of all Brokers, oldest first.
func (rq *request) deadTable(group string, queues []adminclient.DeadLetters, c criteria) section {
	s := section{Empty: i18n.T("Nothing to show."), Columns: []column{
		textColumn(i18n.T("Message")), textColumn(i18n.T("Dead since")), textColumn(i18n.T("Topic")), numberColumn(i18n.T("Attempts")), textColumn(i18n.T("Keys")), textColumn(i18n.T("State")),
	}}
	render := func(m *adminclient.Message) row {
		d := queues[slices.IndexFunc(queues, func(d adminclient.DeadLetters) bool { return d.Queue.BrokerName == m.Holder.Name })]
		r, state := row{Expand: rq.contentURL(m), Picked: m.QueueOffset >= d.Seen}, i18n.T("seen")
		if r.Picked && rq.resentOffsets(d)[m.QueueOffset] {
			r.Picked, state = false, i18n.T("resent")
		} else if r.Picked {
			state = i18n.T("new")
		}
		if rq.mayChange() {
			r.Pick = formatPosition(d.Queue, m.QueueOffset)
		}
		id := messageLink(m)
		id.Note = rq.excerpt(m)
		stored := cell{Text: time.UnixMilli(m.StoreTimestampMs), Note: d.Queue.BrokerName}
		r.Cells = []cell{id, stored, topicLink(originTopic(m, group)), text(m.ReconsumeTimes), text(m.Keys()), text(state)}
		return r
	}
	s.Rows, s.Links = (&scanner{request: rq, criteria: c, ranges: rq.deadRanges(queues), direction: oldestFirst, maxRows: pageRows, render: render}).run()
	return s
}
