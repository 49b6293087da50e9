// SPDX-License-Identifier: Apache-2.0

// deadfilter.go: selects dead letters for a list or an export. The Brokers evaluate the filter, so that both have the
// dead letters that a change with this filter affects.

package console

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"rocketd/internal/model/deadletter"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const allStates = "all"

var stateNames = map[deadletter.State]i18n.Phrase{
	deadletter.New: i18n.T("new"), deadletter.Redriven: i18n.T("redriven"), deadletter.Discarded: i18n.T("discarded"),
}

// deadFilter is the filter of the page of a group's dead letters.
type deadFilter struct {
	deadletter.Selection
	text   string // a part of the body, by which no Broker can select
	fields []field
}

// formDeadFilter also returns the fields if a value is invalid.
func (rq *request) formDeadFilter() (f deadFilter, err error) {
	c, fields, err := rq.formCriteria(true)
	f.Selection = deadletter.Selection{Topic: strings.TrimSpace(rq.form.Get("topic")), Key: c.key, Tag: c.tag, BeginMs: c.fromMs, EndMs: c.toMs}
	id := field{Label: i18n.T("Message ID"), Name: "id", Value: strings.TrimSpace(rq.form.Get("id"))}
	if id.Value != "" {
		f.IDs = []string{id.Value}
	}
	state := field{Label: i18n.T("State"), Name: "state", Value: cmp.Or(rq.form.Get("state"), string(deadletter.New))}
	if rq.form.Has("all") {
		state.Value = allStates
	}
	for _, s := range deadletter.States {
		state.Options = append(state.Options, option{string(s), stateNames[s]})
		if state.Value == allStates || state.Value == string(s) {
			f.States = append(f.States, s)
		}
	}
	state.Options = append(state.Options, option{allStates, i18n.T("All")})
	if f.States == nil {
		err = inField("state", errBadForm())
	}
	topic := rq.topicField()
	fields[0].Label = i18n.T("Key")
	f.text, f.fields = c.text, append([]field{state, topic, id}, fields...)
	return f, err
}

// query returns the parameters of the page that has this filter.
func (f deadFilter) query(group string) url.Values {
	pairs := []string{"group", group}
	for _, field := range f.fields {
		pairs = append(pairs, field.Name, field.Value)
	}
	return values(pairs...)
}

// deadQueues queries the current state of the dead-letter queues of the group in the form.
func (rq *request) deadQueues() (g *doctor.Group, queues []adminclient.DeadLetters, err error) {
	if g, err = rq.findGroup(rq.form.Get("group")); err != nil {
		return nil, nil, err
	}
	for _, p := range rq.cluster.Parts(message.DLQTopic(g.Name)) {
		if d, err := doctor.ReadDeadLetters(&rq.Admin, p.Broker, g.Name); !rq.failed(p.Broker.Name, err) {
			queues = append(queues, d)
		}
	}
	return g, queues, nil
}

// deadScan applies a filter to the messages that a scanner or an export reads from a group's dead-letter queues.
type deadScan struct {
	*request
	group   string
	filter  deadFilter
	ranges  []*queueRange
	windows map[string]*deadWindow // by Broker name. Only the reader of its queue uses each
}

// deadWindow has the selected dead letters among the offsets [from, next) of one queue.
type deadWindow struct {
	adminclient.DeadLetters
	from, next int64
	states     map[int64]deadletter.State
}

func (rq *request) newDeadScan(group string, queues []adminclient.DeadLetters, f deadFilter) *deadScan {
	s := &deadScan{request: rq, group: group, filter: f, windows: map[string]*deadWindow{}}
	for _, d := range queues {
		mq := protocol.MessageQueue{Topic: message.DLQTopic(group), BrokerName: d.Holder.Name}
		r := &queueRange{addr: d.Holder.Addr, mq: mq, from: d.First, end: d.End}
		if slices.Equal(f.States, []deadletter.State{deadletter.New}) {
			r.from = d.FirstNew
		}
		s.ranges, s.windows[d.Holder.Name] = append(s.ranges, r), &deadWindow{DeadLetters: d}
	}
	return s
}

func (s *deadScan) criteria() criteria {
	return criteria{text: s.filter.text, fromMs: s.filter.BeginMs, toMs: s.filter.EndMs, dead: s}
}

// state returns the state of a dead letter, or "" if the filter does not select it.
func (s *deadScan) state(m *adminclient.Message) deadletter.State {
	w := s.windows[m.Holder.Name]
	if w.Stateless {
		return s.statelessState(w.FirstNew, m)
	}
	if m.QueueOffset < w.from || m.QueueOffset >= w.next {
		w.from, w.next, w.states = m.QueueOffset, w.End, map[int64]deadletter.State{}
		resp, err := s.QueryDeadLetters(w.Holder, s.group, deadletter.Request{Selection: s.filter.Selection, From: w.from, Limit: 2 * pageRows, List: true})
		if s.failed(w.Holder.Name, err) {
			return ""
		}
		if !resp.Done {
			w.next = resp.Next
		}
		for _, l := range resp.Letters {
			w.states[l.Offset] = l.State
		}
	}
	return w.states[m.QueueOffset]
}

func (s *deadScan) statelessState(firstNew int64, m *adminclient.Message) deadletter.State {
	f, state := s.filter, deadletter.New
	if m.QueueOffset < firstNew {
		state = deadletter.Discarded
	}
	hasID := f.IDs == nil || s.matches(criteria{key: f.IDs[0]}, m)
	hasTopic := f.Topic == "" || f.Topic == originTopic(m, s.group)
	if hasID && hasTopic && slices.Contains(f.States, state) && s.matches(criteria{key: f.Key, tag: f.Tag}, m) {
		return state
	}
	return ""
}
