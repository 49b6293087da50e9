// SPDX-License-Identifier: Apache-2.0

// group.go: the state of a stored message for one consumer group, from the group's retries, its offset, its
// subscriptions and the Broker's record of discards.

package messagetrack

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/internal/model/diagnostics"
	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

const (
	// maxClockSkew is allowed for when the age of a discard is compared with a message's store time.
	maxClockSkew = time.Minute
)

// groupTrace follows one message for one group.
type groupTrace struct {
	*Tracer
	*history
	name   string
	group  *doctor.Group // nil if no Broker knows the group
	at     position
	events []Event
}

// position is a group's progress in the queue of a record.
type position struct {
	err               error
	hasOffset         bool
	next, pulled, end int64 // the committed offset, the first undelivered one, and the end of the queue
	redeliverMs       int64 // if the record is popped and not acknowledged: when it is delivered again
	reportsPops       bool  // the Broker has reported redeliverMs, which a Java Broker does not

	isLite     bool     // the offsets are those of the record's lite topic
	liteOffset int64    // the record's offset there
	lite       *Outcome // set if the lite topic is deleted or not subscribed to
}

func (t *Tracer) newGroupTrace(h *history, name string) *groupTrace {
	g := &groupTrace{Tracer: t, history: h, name: name, group: t.Cluster.Group(name)}
	if g.group != nil && h.m.Topic == h.topic {
		g.at = g.positionOf(h.m)
	}
	return g
}

func (g *groupTrace) positionOf(m *adminclient.Message) (p position) {
	if g.group.ReadsLiteParent() {
		if p = g.litePosition(m); p.isLite {
			return p
		}
	}
	stats, err := g.Admin.ConsumeStatsAt(m.Holder.Addr, g.name, m.Topic)
	if err != nil {
		return position{err: err}
	}
	at, listed := stats.OffsetTable[QueueOf(m)]
	req := adminclient.Request(protocol.QueryConsumerOffset, protocol.QueryConsumerOffsetHeader{ConsumerGroup: g.name, Topic: m.Topic, QueueID: m.QueueID, SetZeroIfNotFound: new(false)})
	req.SetField(diagnostics.Field, strconv.FormatInt(m.QueueOffset, 10))
	resp, err := g.Admin.CallBroker(m.Holder.Addr, req)
	if p = (position{pulled: at.PullOffset, end: at.BrokerOffset}); err != nil {
		if adminclient.CodeOf(err) != protocol.QueryNotFound {
			p.err = err
		}
		return p
	}
	offset, _ := resp.Field("offset")
	redeliver, reportsPops := resp.Field(diagnostics.Field)
	p.hasOffset, p.next, p.redeliverMs, p.reportsPops = true, number(offset), number(redeliver), reportsPops
	if !listed {
		p.end = p.next
	}
	return p
}

// outcome returns the state of the group's latest copy of the message.
func (g *groupTrace) outcome() Outcome {
	if g.group == nil {
		o := outcome(NotSubscribed, doctor.Critical, i18n.T("Not consumed: no reachable Broker knows the group {1}", g.name),
			i18n.T("Check the group's name and namespace, and that its consumers reach the Broker."))
		if o.Findings = g.findings(g.name); slices.ContainsFunc(o.Findings, func(f doctor.Finding) bool { return f.Subject == g.name }) {
			o.Details = nil // the finding has the cause
		}
		return o
	}
	last, complete := g.followRetries()
	var o Outcome
	switch {
	case last == nil:
		o = outcome(Unknown, doctor.Warning, i18n.T("Unknown: the original message was not found, only a copy for the group {1}", g.owner))
	case last.Topic == message.DLQTopic(g.name):
		o = g.deadLetterOutcome(last)
	case last.Topic != RealTopic(last):
		o = g.scheduledOutcome(last, Retrying, i18n.T("Not consumed: it has failed, and waits for retry {1}", last.ReconsumeTimes))
		o.Level = max(o.Level, doctor.Warning)
	case last.Topic == g.topic:
		o = g.progress(last, g.at, complete)
	default:
		if o = g.progress(last, g.positionOf(last), complete); o.State == Waiting && last.ReconsumeTimes > 0 {
			o.State, o.Level = Retrying, max(o.Level, doctor.Warning)
		}
		o.Retry = last
		g.noteStrandedRedrive(&o)
		o.add(i18n.T("This refers to its latest copy: retry {1} in {2}, {3}.", last.ReconsumeTimes, last.Topic, Position(last)))
	}
	return o
}

// followRetries adds the events of the group's retries, dead letters and redrives, and returns the latest record.
func (g *groupTrace) followRetries() (last *adminclient.Message, complete bool) {
	topics := groupTopics(g.name, g.topic)
	copies := g.waitingFor(topics...)
	complete = g.searched
	for _, topic := range topics {
		if topic != g.topic {
			found, ok := g.records(topic, adminclient.IndexedIDs, g.m.ID(), g.m.Holder)
			copies, complete = append(copies, found...), complete && ok
		}
	}
	if g.owner == "" || g.owner == g.name {
		last = g.m
	}
	slices.SortFunc(copies, byStoreTime)
	failures := map[int32]bool{} // a retry is stored twice: when it is sent back, and when it is due
	for _, c := range slices.DeleteFunc(copies, g.isOfOtherMessage) {
		e := Event{Ms: c.StoreTimestampMs, Group: g.name, What: i18n.T("consumption failed: retry {1}", c.ReconsumeTimes), Level: doctor.Warning}
		switch last = c; {
		case message.IsDLQTopic(c.Topic):
			e.What, e.Level, e.DeadLetter = i18n.T("moved to the dead-letter queue"), doctor.Critical, true
			clear(failures)
		case c.ReconsumeTimes == 0:
			e.What, e.Level = i18n.T("redriven"), doctor.OK
		case failures[c.ReconsumeTimes]:
			continue
		default:
			failures[c.ReconsumeTimes] = true
		}
		g.events = append(g.events, e)
	}
	return last, complete
}

// isOfOtherMessage reports whether a retry with the message's ID stems from another topic, a duplicate or a resend.
func (g *groupTrace) isOfOtherMessage(c *adminclient.Message) bool {
	if from := OriginTopic(c, g.name); property(c, message.PropRetryTopic) != "" && !strings.HasSuffix(g.topic, from) { // from may lack the namespace
		return true
	}
	if resend := property(g.m, message.PropResendID); resend != "" {
		return resend != property(c, message.PropResendID)
	}
	return slices.ContainsFunc(g.others, func(other *adminclient.Message) bool { return other.MsgID == property(c, message.PropOriginMessageID) })
}

// progress returns the state of a record in a queue that the group may read. complete is false if a retry may be missing.
func (g *groupTrace) progress(m *adminclient.Message, p position, complete bool) Outcome {
	if g.failed(m.Holder.Name, p.err) {
		return outcome(Unknown, doctor.Warning, i18n.T("Unknown: the group's offset could not be read: {1}", p.err))
	}
	if p.lite != nil {
		return *p.lite
	}
	offset := m.QueueOffset
	if p.isLite {
		offset = p.liteOffset
	}
	passed := p.hasOffset && p.next > offset && p.redeliverMs == 0 && !g.group.Broadcasts()
	consumers := g.consumersOf(m, p.isLite, !passed)
	record, caveats := g.findDiscard(m, p.isLite)
	proof := slices.IndexFunc(g.reported, func(e adminclient.TraceEvent) bool { return e.Type != "Pub" && e.Success && e.Group == g.name })
	reads := slices.ContainsFunc(g.group.Readings, func(r *doctor.Reading) bool { return r.Topic == m.Topic })
	switch {
	case g.group.Broadcasts() && !consumers.allReject() && record != nil && record.Cause == diagnostics.CauseStartOffset:
		o := discarded(*record)
		if o.Uncertain = len(consumers.members) > 1; o.Uncertain {
			o.add(i18n.T("Other consumers of the broadcasting group may have received it."))
		}
		return o
	case g.group.Broadcasts() && !consumers.allReject():
		return consumers.broadcast(m)
	case passed && proof >= 0 && len(g.others) == 0:
		return outcome(Consumed, doctor.OK, i18n.T("Consumed: the client at {1} has reported success", g.reported[proof].ClientHost))
	case (passed || p.pulled > offset && p.redeliverMs == 0 && proof < 0) && record != nil && p.next <= p.end:
		o := discarded(*record)
		o.add(consumers.reasons()...)
		return o
	case consumers.allReject() && p.redeliverMs == 0:
		o := consumers.rejection(m)
		if passed {
			o.add(i18n.T("The group's offset has passed it. If the subscription was different then, it may have been consumed."))
		}
		return o
	case p.hasOffset && p.next > p.end:
		return outcome(Unknown, doctor.Warning, i18n.T("offset is beyond the end of the queue"),
			i18n.T("The offset is {1}, but the queue ends at {2}.", p.next, p.end))
	case passed:
		return g.passed(m, p, consumers, caveats, complete)
	case g.group.Online == nil && !g.group.Unasked && !reads && p.next == 0 && m.Topic == g.topic:
		return outcome(NotSubscribed, doctor.Warning, i18n.T("Not consumed: the group has no offset in {1}, and no consumer is connected", m.Topic))
	}
	o := g.unconsumed(m, offset, p, consumers, caveats)
	o.add(consumers.reasons()...)
	if o.Findings = g.findings(g.name); len(o.Findings) > 0 {
		o.Level = max(o.Level, g.group.Level)
	}
	return o
}

// findDiscard returns the Broker's record of a discard that includes m. Otherwise it describes the records that may
// include m, although they do not locate it.
func (g *groupTrace) findDiscard(m *adminclient.Message, isLite bool) (record *diagnostics.Discarded, caveats []i18n.Phrase) {
	b := g.brokers[m.Holder.Name]()
	for _, d := range b.discards() {
		// Removing a queue moves no offset, so a group that has passed such a message has read the queue again.
		if d.Group != g.name && d.Group != "" || d.Topic != m.Topic && d.Topic != g.topic && d.Topic != "" || d.Cause == diagnostics.CauseQueuesRemoved {
			continue
		}
		// A discard from before the message was stored refers to an earlier topic of that name.
		later := g.Admin.Clock.Now().Add(maxClockSkew-ago(d.LastMs)).UnixMilli() >= m.StoreTimestampMs
		inRange := !isLite && d.Topic == m.Topic && d.HasOffset(m.QueueID, m.QueueOffset)
		overflow := d.Topic == "" && len(b.discards()) >= diagnostics.MaxDiscards
		switch {
		case d.Group != "" && d.HasID(m.ID()), inRange && later:
			return &d, nil
		case inRange, later && (d.Group != "" || overflow) && (!d.LocatesAll() || isLite):
			caveats = append(caveats, i18n.T("{1} has skipped or discarded {2} {2|message|messages} ({3}), and cannot tell whether this is one of them.", b.Name, d.Count, d.Cause))
		}
	}
	return nil, caveats
}

// passed describes a record below the group's offset. It counts as consumed only if nothing else can explain that.
func (g *groupTrace) passed(m *adminclient.Message, p position, consumers *consumers, caveats []i18n.Phrase, complete bool) Outcome {
	o := outcome(Consumed, doctor.OK, i18n.T("Consumed"))
	o.addCaveat(first(maxDetails, caveats)...)
	b := g.brokers[m.Holder.Name]()
	addr, addrErr := netip.ParseAddrPort(b.Addr)
	switch {
	case b.err != nil:
		o.addCaveat(i18n.T("The discards of {1} could not be read: {2}", b.Name, b.err))
	case b.report == nil:
		o.addCaveat(i18n.T("{1} is a Java Broker, which does not record offset resets or where a new group has started.", b.Name))
	case number(b.status["bootTimestamp"]) > m.StoreTimestampMs || (addrErr == nil && addr != m.StoreHost) || b.ID != adminclient.MasterID:
		o.addCaveat(i18n.T("{1} may lack records of skips and unacknowledged pops from before its last restart or failover.", b.Name))
	}
	if !p.reportsPops && !p.isLite {
		if _, err := g.Admin.Counted(b.Addr, "GROUP_CK_NUMS", m.Topic+"@"+g.name); err == nil {
			o.addCaveat(i18n.T("The group pops its messages, and {1} does not report whether this one was acknowledged.", b.Name))
		}
	}
	if !complete || m.UniqKey() == "" || b.config["messageIndexEnable"] == "false" {
		o.addCaveat(i18n.T("Its retries and dead letters could not be searched."))
	}
	if consumers.known == 0 && m.Topic == g.topic && !p.isLite {
		o.addCaveat(i18n.T("No connected consumer reports a subscription, so the group's filter is unknown."))
	}
	if g.mayHaveFiltered(m) {
		o.addCaveat(i18n.T("The subscription is newer than the message, and the group has filtered out messages of this topic."))
	}
	if len(consumers.rejecting) > 0 {
		o.addCaveat(consumers.reasons()...)
	} else {
		o.add(consumers.reasons()...)
	}
	if o.Uncertain {
		o.Summary = i18n.T("Consumed or passed over: the group's offset is beyond it")
	}
	return o
}

// mayHaveFiltered reports whether an earlier subscription may have rejected m. The version of a subscription is the time of
// its creation: in milliseconds, or in nanoseconds in the Go client.
func (g *groupTrace) mayHaveFiltered(m *adminclient.Message) bool {
	if g.group.Online == nil {
		return false
	}
	const maxMs = 1e15
	sub, subscribed := g.group.Online.SubscriptionTable[m.Topic]
	if !subscribed || sub.SubVersion <= m.StoreTimestampMs || sub.SubVersion > maxMs && sub.SubVersion/1e6 <= m.StoreTimestampMs {
		return false
	}
	return slices.ContainsFunc(doctor.ReadBalance(&g.Admin, g.group).Topics, func(b diagnostics.Balance) bool { return b.Topic == m.Topic && b.Filtered > 0 })
}

// unconsumed describes a record that the group has yet to commit or acknowledge.
func (g *groupTrace) unconsumed(m *adminclient.Message, offset int64, p position, consumers *consumers, caveats []i18n.Phrase) (o Outcome) {
	parts := g.Cluster.Parts(m.Topic)
	part := slices.IndexFunc(parts, func(p doctor.Part) bool { return p.Broker.Name == m.Holder.Name })
	switch {
	case p.redeliverMs > 0:
		o = outcome(InFlight, doctor.OK, i18n.T("In flight: popped, but not acknowledged"), i18n.T("Without an acknowledgement it is delivered again at {1}.", time.UnixMilli(p.redeliverMs)))
		o.DueMs = p.redeliverMs
	case part >= 0 && m.QueueID >= parts[part].Queues && !p.isLite:
		return outcome(Unreadable, doctor.Critical, i18n.T("Not consumed: no consumer reads queue {1}, because the topic has readQueueNums={2}", m.QueueID, parts[part].Queues),
			i18n.T("Raise readQueueNums with updateTopic --keep -r."))
	case p.pulled > offset && g.group.Online != nil && len(caveats)+len(consumers.rejecting) > 0:
		o = outcome(InFlight, doctor.Warning, i18n.T("In flight or passed over: the group has pulled beyond it, but has not committed its offset"), first(maxDetails, caveats)...)
		o.Uncertain = true
	case p.pulled > offset && g.group.Online != nil:
		o = outcome(InFlight, doctor.OK, i18n.T("In flight: delivered, but its offset is not committed"))
		if p.hasOffset && p.next < offset {
			o.add(i18n.T("The offset waits for an earlier message at {1}. This one may still wait in the consumer's cache, be in its listener, or be finished.", p.next))
		}
	case !p.hasOffset:
		o = outcome(Waiting, doctor.OK, i18n.T("Not consumed: the group has not committed an offset in this queue"))
		if m.Topic == g.topic && (g.group.Online == nil || g.group.Behind[QueueOf(m)] == nil) { // otherwise it counts as lag
			o.addCaveat(i18n.T("A new group that starts at the latest offset does not get earlier messages."))
		}
	case p.next == offset:
		o = outcome(Waiting, doctor.OK, i18n.T("Not consumed: next in the queue"))
	default:
		o = outcome(Waiting, doctor.OK, i18n.T("Not consumed: {1} ahead of it", offset-p.next))
	}
	switch {
	case g.group.Unasked:
	case g.group.Online == nil && g.brokers[m.Holder.Name]().rejectsPulls(g.name):
		o.Level = doctor.Warning
		o.add(i18n.T("No consumer is registered, and the Broker rejects the group's pulls."))
	case g.group.Online == nil:
		o.Level = doctor.Warning
		o.add(i18n.T("No consumer is connected."))
	case len(consumers.owners) > 0:
		o.Client = consumers.owners[0]
		o.add(i18n.T("Its queue is assigned to {1}.", strings.Join(consumers.owners, ", ")))
	case consumers.unowned && p.redeliverMs == 0:
		o.Level = doctor.Warning
		o.add(i18n.T("No consumer of the group has its queue assigned."))
	case len(consumers.members) == 1:
		o.Client = consumers.members[0].id
		o.add(i18n.T("The group's only consumer is {1}.", o.Client))
	default:
		o.add(i18n.T("{1} consumers are connected. Which one gets it is unknown: they pop, or do not report their queues.", len(consumers.members)))
	}
	if p.isLite {
		o.add(i18n.T("This refers to the lite topic {1}.", property(m, message.PropLiteTopic)))
	}
	return o
}
