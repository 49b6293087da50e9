// SPDX-License-Identifier: Apache-2.0

// timeline.go: the message trace (tools/messagetrack), in full or with one line for each message and group.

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

// isHeld reports whether a record is a delayed, scheduled or half message in a system topic.
func isHeld(m *adminclient.Message) bool { return realTopic(m) != m.Topic }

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

func (rq *request) traceTable(trace messagetrack.Trace) section {
	s := section{Title: i18n.T("Message trace"), Columns: []column{textColumn(i18n.T("Time")), textColumn(i18n.T("Source")), textColumn(i18n.T("Event"))}}
	s.Lead = trace.Advice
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
		state := outcomeCell(o)
		state.More = append(state.More, rq.pendingActions(o.Held)...)
		s.add(text(i18n.T("now")), source(o.Group, trace.Message.Holder.Name), state)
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

// traceSummary returns a table with one row for each message and group, oldest first. A row expands to its full trace.
func (rq *request) traceSummary(p *page, answer messagetrack.Result) section {
	for _, note := range answer.Notes {
		p.notice(doctor.Warning, note)
	}
	s := section{Title: i18n.T("Messages"), Compact: true, Empty: i18n.T("No message was found."), Columns: []column{
		textColumn(i18n.T("Message")), textColumn(i18n.T("Stored")), textColumn(i18n.T("Topic")), textColumn(i18n.T("Tag")),
		textColumn(i18n.T("Group")), textColumn(i18n.T("State")),
	}}
	for _, trace := range answer.Traces {
		m := trace.Message
		for _, o := range trace.Outcomes {
			group, details := dash, messageValues(m)
			if o.Group != "" {
				group = groupLink(o.Group)
				details.Set("group", o.Group)
			}
			state := cell{Text: o.Line(), Level: o.Level, More: rq.pendingActions(o.Held)}
			cells := []cell{messageLink(m), text(i18n.Instant(trace.ArrivedMs())), rq.topicCell(m), text(m.Tags()), group, state}
			s.Rows = append(s.Rows, row{Expand: "trace?" + details.Encode(), Cells: cells})
		}
	}
	return s
}

// traceDetails is the page that an expanded row of traceSummary shows.
func (rq *request) traceDetails(group string) (*page, error) {
	m, err := rq.formMessage()
	if err != nil {
		return nil, err
	}
	p := &page{Nav: "messages", Title: i18n.T("Message {1}", m.ID()), Lead: placeOf(m)}
	p.add(rq.traceTable(rq.tracer().FollowFor(m, group)))
	p.add(rq.contentSections(m)...)
	return p, nil
}

// trace answers for one group, or for all if the form names none. A single message is shown in full.
func (rq *request) trace() (*page, error) {
	p := &page{Nav: "messages", Title: i18n.T("Trace a message"), Lead: i18n.T("What became of a message for each group, and why.")}
	group, key := rq.form.Get("group"), strings.TrimSpace(rq.form.Get("key"))
	if group != "" {
		if _, err := rq.findGroup(group); err != nil {
			return nil, err
		}
		p.Nav, p.Lead, p.Actions = "groups", i18n.T("What became of a message for the group {1}, and why.", group), []cell{groupLink(group)}
	}
	if rq.form.Has("id") {
		return rq.traceDetails(group)
	}
	p.add(section{Form: &form{
		Action: "trace", Hidden: values("group", group), Buttons: []button{{Text: i18n.T("Search")}},
		Fields: []field{{Label: i18n.T("ID or key"), Name: "key", Value: key, Required: true}, rq.topicField()},
	}})
	if key == "" {
		return p, nil
	}
	rq.failUnknownBrokers()
	answer := rq.tracer().Find(messagetrack.Query{ID: key, Key: key, Topic: strings.TrimSpace(rq.form.Get("topic")), Group: group})
	s := rq.traceSummary(p, answer)
	if answer.Missing != nil {
		s = section{Columns: []column{textColumn(i18n.T("Message trace"))}}
		s.add(outcomeCell(*answer.Missing))
	} else if len(answer.Traces) == 1 {
		m := answer.Traces[0].Message
		s = rq.traceTable(answer.Traces[0])
		if s.Lead != nil {
			p.notice(doctor.OK, s.Lead)
		}
		s.Lead, s.Links = placeOf(m), []cell{messageLink(m)}
	}
	p.add(s)
	return p, nil
}
