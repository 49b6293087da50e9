// SPDX-License-Identifier: Apache-2.0

// timeline.go: the message trace (tools/messagetrack), and the page that traces a message for one consumer group.

package console

import (
	"cmp"
	"strings"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
	"rocketd/tools/messagetrack"
)

// What pages need to know about a stored record.
var (
	realTopic, originTopic = messagetrack.RealTopic, messagetrack.OriginTopic
	positionOf             = messagetrack.Position
	dueMs, delayOfLevel    = messagetrack.SlotMs, diagnostics.DelayOfLevel
)

// readersOf returns the topic's consumer groups that the user may read, highest lag first.
func (rq *request) readersOf(topic string) (readers []*doctor.Reading) {
	for _, r := range cmp.Or(rq.cluster.Topic(topic), &doctor.Topic{}).Readers {
		if len(readers) < pageRows && rq.authorize(rq.viewer, remoting.OnGroup(r.Group.Name, protocol.Get)) == nil {
			readers = append(readers, r)
		}
	}
	return readers
}

func (rq *request) tracer() *messagetrack.Tracer {
	return messagetrack.New(messagetrack.Deps{
		Admin: rq.Admin, Cluster: rq.cluster, Decompress: rq.decompress, SearchTime: searchTime, HideProperties: !rq.cfg.ConsoleBodies,
		Allowed: func(need protocol.Need) bool { return rq.authorize(rq.viewer, need) == nil },
		Failed:  func(broker string, err error) { rq.failed(broker, err) },
	})
}

func (rq *request) timeline(m *adminclient.Message) section { return traceTable(rq.tracer().Follow(m)) }

func traceTable(trace messagetrack.Trace) section {
	s := section{Title: i18n.T("Message trace"), Columns: []column{textColumn(i18n.T("Time")), textColumn(i18n.T("Source")), textColumn(i18n.T("Event"))}}
	source := func(group, other string) cell {
		if group != "" {
			return groupLink(group)
		}
		return text(other)
	}
	for _, e := range trace.Events {
		what := cell{Text: e.What, Level: e.Level, Note: e.Note}
		if e.DeadLetter {
			what.Link = pageURL("dead", "group", e.Group, "all", "1")
		}
		s.add(text(i18n.Instant(e.Ms)), source(e.Group, e.Source), what)
	}
	for _, o := range trace.Outcomes {
		s.add(text(i18n.T("now")), source(o.Group, trace.Message.Holder.Name), outcomeCell(o))
	}
	return s
}

func outcomeCell(o messagetrack.Outcome) cell {
	c := cell{Text: o.Summary, Level: o.Level}
	for _, line := range o.Details {
		c.More = append(c.More, text(line))
	}
	for _, f := range o.Findings {
		c.More = append(c.More, cell{Text: i18n.T("{1}: {2}", f.Subject, f.What), Level: f.Level, Link: f.Page})
	}
	return c
}

func (rq *request) trace() (*page, error) {
	g, err := rq.findGroup(rq.form.Get("group"))
	if err != nil {
		return nil, err
	}
	key := strings.TrimSpace(rq.form.Get("key"))
	p := &page{Nav: "groups", Title: i18n.T("Trace a message"), Lead: i18n.T("What became of a message for the group {1}, and why.", g.Name), Actions: []cell{groupLink(g.Name)}}
	p.add(section{Form: &form{
		Action: "trace", Hidden: values("group", g.Name), Buttons: []button{{Text: i18n.T("Search")}},
		Fields: []field{{Label: i18n.T("ID or key"), Name: "key", Value: key, Required: true}, rq.topicField()},
	}})
	if key == "" {
		return p, nil
	}
	rq.failUnknownBrokers()
	answer := rq.tracer().Find(messagetrack.Query{ID: key, Key: key, Topic: strings.TrimSpace(rq.form.Get("topic")), Group: g.Name})
	for _, note := range answer.Notes {
		p.notice(doctor.Warning, note)
	}
	if answer.Missing != nil {
		s := section{Columns: []column{textColumn(i18n.T("Message trace"))}}
		s.add(outcomeCell(*answer.Missing))
		p.add(s)
	}
	for _, trace := range answer.Traces {
		s := traceTable(trace)
		s.Lead, s.Links = i18n.List{trace.Topic, positionOf(trace.Message)}, []cell{messageLink(trace.Message)}
		p.add(s)
	}
	return p, nil
}
