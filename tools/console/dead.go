// SPDX-License-Identifier: Apache-2.0

// dead.go: the pages that list dead letters.

package console

import (
	"cmp"
	"slices"
	"time"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) deadLetterSummary() *page {
	s := section{Empty: i18n.T("No dead letters."), Columns: []column{
		textColumn(i18n.T("Group")), numberColumn(i18n.T("New")), numberColumn(i18n.T("Redriven")), numberColumn(i18n.T("Discarded")),
		numberColumn(i18n.T("Newest")),
	}}
	groups := slices.DeleteFunc(slices.Clone(rq.cluster.Groups), func(g *doctor.Group) bool { return rq.cluster.Topic(message.DLQTopic(g.Name)) == nil })
	slices.SortStableFunc(groups, func(a, b *doctor.Group) int { return cmp.Compare(countStates(b.Dead).New, countStates(a.Dead).New) })
	for _, g := range paged(rq, &s, groups) {
		counts := countStates(g.Dead)
		_, _, newest := g.DeadLetters()
		name := cell{Text: g.Name, Link: pageURL("dead", "group", g.Name)}
		if counts.New > 0 {
			name.Level = doctor.Warning
		}
		s.add(name, sum(counts.New, g.Silent), sum(counts.Redriven, g.Silent), sum(counts.Discarded, g.Silent), rq.age(newest.UnixMilli()))
	}
	for _, b := range rq.cluster.AllServing() {
		rq.failed(b.Name, b.Err)
	}
	lead := i18n.T("Messages that a consumer group failed to consume after all retries.")
	return &page{Nav: "dead", Live: true, Title: i18n.T("Dead letters"), Lead: lead, Sections: []section{s}}
}

func countStates(queues []adminclient.DeadLetters) (counts deadletter.Counts) {
	for _, d := range queues {
		counts.Add(d.Counts)
	}
	return counts
}

func (rq *request) dead() (*page, error) {
	if rq.form.Get("group") == "" {
		return rq.deadLetterSummary(), nil
	}
	g, queues, err := rq.deadQueues()
	if err != nil {
		return nil, err
	}
	f, filterErr := rq.formDeadFilter()
	counts := countStates(queues)
	p := &page{Nav: "dead", Title: i18n.T("Dead letters of {1}", g.Name), Actions: rq.exportLinks("dead", rq.form)}
	p.Lead = i18n.T("{1} new of {2}, {3} redriven, {4} discarded", counts.New, counts.New+counts.Redriven+counts.Discarded, counts.Redriven, counts.Discarded)
	if rq.failures != nil {
		p.Lead = unknown.Text
	}
	topic := message.DLQTopic(g.Name)
	for _, part := range rq.cluster.Parts(topic) {
		if part.Perm&protocol.PermRead == 0 {
			p.add(section{Lead: i18n.T("The dead-letter topic on {1} is not readable. This command makes it readable:", part.Broker.Name),
				Code: i18n.Lines(rq.command("updateTopicPerm", "-b", part.Broker.Addr, "-t", topic, "-p", "6"))})
		}
	}
	filter := &form{Action: "dead", Hidden: values("group", g.Name), Fields: f.fields, Buttons: []button{{Text: i18n.T("Filter")}}}
	if p.add(section{Form: filter}); filterErr != nil {
		rq.showError(p, filter, filterErr)
		return p, nil
	}
	changeable, stateless := splitStateless(queues)
	if rq.mayChange() && stateless != nil {
		p.notice(doctor.Warning, cannotRedrive(stateless))
	}
	mayChange := rq.mayChange() && changeable != nil
	s := rq.deadTable(rq.newDeadScan(g.Name, queues, f), mayChange)
	// A change needs no permission to read the messages, and also affects those that this page has not reached.
	if mayChange && (len(s.Rows) > 0 || len(s.Links) > 0 || rq.failures != nil) {
		s.Form = deadForm(g.Name, f)
	}
	p.add(s)
	return p, nil
}

// splitStateless returns the queues whose dead letters can be changed, and the Brokers of the others that are not empty.
func splitStateless(queues []adminclient.DeadLetters) (changeable []adminclient.DeadLetters, stateless []string) {
	for _, d := range queues {
		if !d.Stateless {
			changeable = append(changeable, d)
		} else if d.End > d.First {
			stateless = append(stateless, d.Holder.Name)
		}
	}
	return changeable, stateless
}

func cannotRedrive(brokers []string) i18n.Phrase {
	return i18n.T("Apache RocketMQ and rocketd 0.3.0 cannot redrive or discard dead letters. Upgrade {1}, or open a message and deliver it to one consumer.",
		shortList(brokers))
}

func deadForm(group string, f deadFilter) *form {
	scope := field{Label: i18n.T("Scope"), Name: "which", Options: []option{{"picked", i18n.T("selected messages")}}}
	if f.text == "" {
		scope.Options = append(scope.Options, option{wholeFilter, i18n.T("all that match the filter")})
	}
	consumer := field{Label: i18n.T("Consumers"), Name: "consumer", Options: []option{
		{"", i18n.T("detect their kind")}, {string(deadletter.Remoting), "remoting"}, {string(deadletter.GRPC), "gRPC / POP"},
	}}
	change := planForm("", f.query(group), scope, field{Label: i18n.T("Limit per second"), Name: "rate", Type: "number"}, consumer)
	change.Buttons = []button{{i18n.T("Redrive…"), "redrive"}}
	if slices.Contains(f.States, deadletter.New) {
		change.Buttons = append(change.Buttons, button{i18n.T("Discard…"), "discard"})
	}
	return change
}

// deadTable lists the matching dead letters of all Brokers, oldest first.
func (rq *request) deadTable(scan *deadScan, pickable bool) section {
	s := section{Empty: i18n.T("Nothing to show."), Columns: []column{
		textColumn(i18n.T("Message")), textColumn(i18n.T("Dead since")), textColumn(i18n.T("Topic")), textColumn(i18n.T("Keys")),
		textColumn(i18n.T("State")),
	}}
	render := func(m *adminclient.Message) row {
		r, id := row{Expand: rq.contentURL(m)}, messageLink(m)
		if id.Note = rq.excerpt(m); pickable {
			r.Pick = formatPosition(protocol.MessageQueue{BrokerName: m.Holder.Name}, m.QueueOffset)
		}
		stored := cell{Text: time.UnixMilli(m.StoreTimestampMs), Note: m.Holder.Name}
		r.Cells = []cell{id, stored, topicLink(originTopic(m, scan.group)), text(m.Keys()), text(stateNames[scan.state(m)])}
		return r
	}
	s.Rows, s.Links = (&scanner{request: rq, criteria: scan.criteria(), ranges: scan.ranges, direction: oldestFirst, maxRows: pageRows, render: render}).run()
	return s
}
