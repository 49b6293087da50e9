// SPDX-License-Identifier: Apache-2.0

// trace.go: the history of one message. Its copies in system, retry and dead-letter topics have the same UNIQ_KEY and
// provide most events; clients with tracing enabled add when and where they consumed it.

package messagetrack

import (
	"cmp"
	"slices"
	"strings"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

// origin is the record from which a trace starts.
type origin struct {
	m        *adminclient.Message
	topic    string // the topic that the producer sent to
	owner    string // if m is a retry or dead letter whose original was not found: its group
	complete bool   // false if m is not in topic, and the search there has failed
}

// Follow traces a record of any topic for all groups.
func (t *Tracer) Follow(m *adminclient.Message) Trace { return t.FollowFor(m, "") }

// FollowFor traces a record of any topic for one group, or for all if group is empty.
func (t *Tracer) FollowFor(m *adminclient.Message, group string) Trace {
	return t.trace(t.originOf(m), group)
}

// ownerOf returns the group whose retry or dead letter a record is, or "".
func (t *Tracer) ownerOf(m *adminclient.Message) string {
	topic := RealTopic(m)
	if group, dead := strings.CutPrefix(topic, message.DLQPrefix); dead {
		return group
	}
	name, retry := strings.CutPrefix(topic, message.RetryPrefix)
	if owner := message.RetryOwner(topic, m.Properties); owner != "" || !retry {
		return owner
	}
	for _, r := range cmp.Or(t.Cluster.Topic(topic), &doctor.Topic{}).Readers {
		if strings.HasPrefix(name, r.Group.Name) { // the name of a POP retry topic continues with the topic
			return r.Group.Name
		}
	}
	return cmp.Or(property(m, message.PropOriginGroup), name)
}

// originOf finds the message in its own topic, given a half, delayed or scheduled record, a retry or a dead letter.
func (t *Tracer) originOf(m *adminclient.Message) origin {
	o := origin{m: m, topic: RealTopic(m), owner: t.ownerOf(m), complete: true}
	if o.owner != "" {
		o.topic = OriginTopic(m, o.owner)
	}
	if o.topic == m.Topic {
		return o
	}
	if o.complete = m.UniqKey() != "" && t.mayRead(o.topic); o.complete {
		var stored []*adminclient.Message
		if stored, o.complete = t.records(o.topic, adminclient.IndexedIDs, m.ID(), m.Holder); len(stored) > 0 {
			at := slices.IndexFunc(stored, func(s *adminclient.Message) bool { return s.MsgID == property(m, message.PropOriginMessageID) })
			o.m, o.owner = stored[max(at, 0)], ""
		}
	}
	return o
}

// groupsOf returns the named group, or else the topic's groups that the user may read, highest lag first.
func (t *Tracer) groupsOf(topic, named string) (groups []string, omitted int) {
	if named != "" {
		return []string{named}, 0
	}
	for _, r := range cmp.Or(t.Cluster.Topic(topic), &doctor.Topic{}).Readers {
		if len(groups) < maxListed && t.allowed(remoting.OnGroup(r.Group.Name, protocol.Get)) {
			groups = append(groups, r.Group.Name)
		} else {
			omitted++
		}
	}
	return groups, omitted
}

// history is what the groups of one message share.
type history struct {
	origin
	held     []*adminclient.Message // its records in holdingTopics, including the retries of all groups
	others   []*adminclient.Message // other records with its ID in its topic: duplicates and resends
	searched bool                   // all queries for those have succeeded
	reported []adminclient.TraceEvent
}

func (t *Tracer) trace(o origin, group string) Trace {
	m, h := o.m, &history{origin: o, searched: true}
	names, omitted := t.groupsOf(o.topic, cmp.Or(group, o.owner))
	pending := RealTopic(m) != m.Topic && o.owner == ""
	if pending {
		names = nil
	}
	// Offsets are read before the copies: a consumer sends a failed message back before it commits the offset.
	groups := make([]*groupTrace, len(names))
	adminclient.Each(names, func(i int, name string) { groups[i] = t.newGroupTrace(h, name) })
	for _, topic := range append(slices.Clone(holdingTopics), o.topic) {
		var found []*adminclient.Message
		complete := t.mayRead(topic)
		if complete {
			found, complete = t.records(topic, adminclient.IndexedIDs, m.ID(), m.Holder)
		}
		if found = slices.DeleteFunc(found, func(c *adminclient.Message) bool { return same(c, m) }); topic == o.topic {
			h.others = found
		} else {
			h.held, h.searched = append(h.held, found...), h.searched && (complete || t.Cluster.Topic(topic) == nil)
		}
	}
	if RealTopic(m) != m.Topic {
		h.held = append(h.held, m)
	}
	slices.SortFunc(h.held, byStoreTime)
	h.reported = t.clientReports(m)
	trace := Trace{Message: m, Topic: o.topic, Events: t.events(h), Outcomes: make([]Outcome, len(groups)), first: m}
	if held := h.waitingFor(h.topic); len(held) > 0 && byStoreTime(held[0], m) < 0 {
		trace.first = held[0]
	}
	trace.Advice = t.traceAdvice(h)
	adminclient.Each(groups, func(i int, g *groupTrace) {
		trace.Outcomes[i] = g.outcome()
		trace.Outcomes[i].Group = g.name
	})
	for _, g := range groups {
		trace.Events = append(trace.Events, g.events...)
	}
	trace.Events = slices.DeleteFunc(trace.Events, func(e Event) bool { return group != "" && e.Group != "" && e.Group != group })
	slices.SortStableFunc(trace.Events[1:], func(a, b Event) int { return cmp.Compare(a.Ms, b.Ms) })
	switch {
	case pending:
		trace.Outcomes = []Outcome{t.pendingOutcome(h)}
	case omitted > 0:
		trace.Outcomes = append(trace.Outcomes, outcome(Unknown, doctor.OK, i18n.T("{1} more {1|group is|groups are} not shown", omitted)))
	case len(groups) == 0:
		trace.Outcomes = []Outcome{outcome(Stored, doctor.OK, i18n.T("Stored, but no consumer group reads {1}", o.topic))}
	}
	return trace
}

// waitingFor returns the held records that are destined for one of the topics.
func (h *history) waitingFor(topics ...string) []*adminclient.Message {
	return slices.DeleteFunc(slices.Clone(h.held), func(m *adminclient.Message) bool { return !slices.Contains(topics, RealTopic(m)) })
}

// events returns the send, and the events that do not depend on a group's retries and offsets.
func (t *Tracer) events(h *history) []Event {
	m := h.m
	events := []Event{{Ms: m.BornTimestampMs, Source: m.BornHost.Addr().String(), What: i18n.T("sent")}}
	add := func(m *adminclient.Message, level doctor.Level, what i18n.Phrase) {
		events = append(events, Event{Ms: m.StoreTimestampMs, Source: m.Holder.Name, What: what, Level: level})
	}
	var checked *adminclient.Message
	for _, held := range h.waitingFor(h.topic) {
		switch {
		case isRecall(held):
			add(held, doctor.Warning, i18n.T("recall requested"))
		case held.Topic == message.TransCheckMaxTimeTopic:
			add(held, doctor.Critical, i18n.T("moved to {1}", held.Topic))
		case held.Topic == message.HalfTopic && property(held, message.PropTransactionChecks) != "":
			checked = held
		case held.Topic == message.HalfTopic && property(held, message.PropTranPreparedOffset) == "":
			add(held, doctor.OK, i18n.T("stored as a half message"))
		case held.Topic != message.HalfTopic && property(held, message.PropTimerRollTimes) == "":
			add(held, doctor.OK, i18n.T("held in {1} until its delivery time", held.Topic))
		}
	}
	if checked != nil {
		add(checked, doctor.OK, i18n.T("transaction check {1}", h.attemptedChecks()))
		if checked.QueueID == message.SlowHalfQueue {
			events[len(events)-1].Note = i18n.T("later checks have a backoff, and leave no record")
		}
	}
	if m.Topic == h.topic {
		add(m, doctor.OK, i18n.T("stored in {1}, {2}", m.Topic, Position(m)))
		events[len(events)-1].Note = t.storeNote(m)
	}
	for _, other := range h.others {
		if property(other, message.PropResendID) != "" {
			add(other, doctor.OK, i18n.T("resent to {1}, {2}", other.Topic, Position(other)))
		} else {
			add(other, doctor.OK, i18n.T("a message with the same ID was stored at {1}", Position(other)))
		}
	}
	return addReported(events, h.reported)
}

// storeNote says how many slaves have a record, and whether the Broker may have dropped duplicates of it.
func (t *Tracer) storeNote(m *adminclient.Message) any {
	var notes i18n.List
	b := t.Cluster.Serving(m.Holder.Name)
	if b.Slaves != nil {
		copies := slices.DeleteFunc(slices.Clone(b.Slaves.HAConnectionInfo), func(c protocol.HAConnection) bool { return c.SlaveAckOffset < m.PhyOffset+int64(m.StoreSize) })
		notes = append(notes, i18n.T("replicated to {1} {1|slave|slaves}", len(copies)))
	}
	if b.Number("dedupDuplicates") > 0 {
		topic, err := adminclient.Decode[protocol.TopicConfig](t.Admin.CallBroker(b.Addr, adminclient.Request(protocol.GetTopicConfig, protocol.GetTopicConfigHeader{Topic: m.Topic})))
		if err == nil {
			if seconds := number(cmp.Or(topic.Attributes["duplicate.window.seconds"], t.brokers[b.Name]().config["duplicateWindowSeconds"])); seconds > 0 {
				notes = append(notes, i18n.T("deduplication drops retries with this ID for {1} s", seconds))
			}
		}
	}
	if notes == nil {
		return nil
	}
	return notes
}
