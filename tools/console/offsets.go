// SPDX-License-Identifier: Apache-2.0

// offsets.go: resetting the offsets of a consumer group, and undoing a reset.

package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"rocketd/protocol"
	"rocketd/protocol/message"
	"rocketd/remoting"
	"rocketd/tools/adminclient"
	"rocketd/tools/doctor"
	"rocketd/tools/i18n"
)

func (rq *request) offsets() (*page, error) {
	g, err := rq.findGroup(rq.form.Get("group"))
	if err != nil {
		return nil, err
	}
	topic, queues := field{Label: i18n.T("Topic"), Name: "topic"}, map[string]int32{}
	offer := func(name string, label any) {
		topic.Options = append(topic.Options, option{name, label})
		for _, p := range rq.cluster.Parts(name) {
			queues[p.Broker.Name] = max(queues[p.Broker.Name], min(p.Queues, maxTopicQueues))
		}
	}
	for _, r := range g.Readings {
		if offer(r.Topic, r.Topic); !message.IsRetryTopic(r.Topic) {
			topic.Value = cmp.Or(topic.Value, r.Topic)
		}
	}
	for _, t := range rq.cluster.Topics {
		if !t.System && !reads(g, t.Name) {
			offer(t.Name, i18n.T("{1} (not consumed yet)", t.Name))
			topic.Value = cmp.Or(topic.Value, t.Name)
		}
	}
	queue := field{Label: i18n.T("Queue"), Name: "queue", Options: []option{{"", i18n.T("all queues")}}}
	for _, broker := range slices.Sorted(maps.Keys(queues)) {
		for id := range queues[broker] {
			queue.Options = append(queue.Options, plainOptions(queueName(protocol.MessageQueue{BrokerName: broker, QueueID: id}))...)
		}
	}
	f := planForm("offsets", values("group", g.Name), topic, queue,
		field{Label: i18n.T("Reset to"), Name: "to", Options: []option{
			{"time", i18n.T("a time")}, {"offset", i18n.T("an offset")}, {"first", i18n.T("the earliest offset")}, {"end", i18n.T("the latest offset (skip all)")},
		}},
		rq.timeField(i18n.T("Time"), "time", rq.Clock.Now().Add(-time.Hour).Format("2006-01-02T15:04:05")),
		field{Label: i18n.T("Offset"), Name: "offset", Type: "number", Hint: i18n.T("The next message that the group receives from the queue.")})
	f.Grid, f.Cancel = true, groupLink(g.Name).Link
	return &page{Nav: "groups", Title: i18n.T("Reset the offsets of {1}", g.Name), Lead: i18n.T("You see a preview before anything changes."), Sections: []section{{Form: f}}}, nil
}

func reads(g *doctor.Group, topic string) bool {
	return slices.ContainsFunc(g.Readings, func(r *doctor.Reading) bool { return r.Topic == topic })
}

// queueReset is the offset change in one queue.
type queueReset struct {
	mq       protocol.MessageQueue
	from, to int64
	oldest   int64 // the queue's minimum offset; earlier messages have expired
	end      int64 // the queue's maximum offset, which the group's offset can exceed
	pulled   int64 // the offset up to which connected consumers have pulled; 0 without consumers
	unset    bool  // the group has no offset in the queue, so the reset chooses its start; from equals to
	passed   bool  // the reset was to skip messages, but the group has consumed them since the preview
}

// redelivered returns how many messages the reset delivers again, including those pulled but not yet committed.
func (m queueReset) redelivered() int64 { return max(min(max(m.from, m.pulled), m.end)-m.to, 0) }

func (m queueReset) moves() bool { return m.from != m.to || m.unset }

func (m queueReset) fromCell() cell {
	if m.unset {
		return dash
	}
	return text(m.from)
}

func (m queueReset) skipped() int64 { return max(m.to-max(m.from, m.oldest), 0) }

// brokerReset holds the offset changes on one Broker.
type brokerReset struct {
	broker     *doctor.Broker
	online     int
	serverSide bool
	queues     []queueReset
}

// resetsServerSide reports whether the Broker can reset running consumers to an exact offset. A 4.x Broker only
// forwards a timestamp to them, for all queues. The setting can change at any time, so it is not read from the
// snapshot.
func (rq *request) resetsServerSide(b *doctor.Broker) (bool, error) {
	config, err := rq.ConfigAt(b.Addr, protocol.GetBrokerConfig)
	return config["useServerSideResetOffset"] == "true", err
}

// resetRequest is a parsed reset form.
type resetRequest struct {
	group, topic string
	timeMs       int64 // the time to reset to; 0 means that offsets holds each queue's target
	toEnd        bool
	newTopic     bool                   // the group is not known to consume the topic
	queue        *protocol.MessageQueue // the only queue to reset; nil means all
	offsets      map[protocol.MessageQueue]int64
}

func (rq *request) parseReset() (r resetRequest, err error) {
	r = resetRequest{group: rq.form.Get("group"), topic: rq.form.Get("topic"), offsets: map[protocol.MessageQueue]int64{}}
	if name := rq.form.Get("queue"); name != "" {
		at := strings.LastIndex(name, "/")
		id, err := strconv.ParseInt(name[at+1:], 10, 32)
		if err != nil || at < 0 {
			return r, errBadForm()
		}
		r.queue = &protocol.MessageQueue{Topic: r.topic, BrokerName: name[:at], QueueID: int32(id)}
	}
	switch rq.form.Get("to") {
	case "offset":
		if r.queue == nil {
			err = invalid("queue", i18n.T("Select the queue to which the offset belongs."))
		} else if r.offsets[*r.queue], err = strconv.ParseInt(strings.TrimSpace(rq.form.Get("offset")), 10, 64); err != nil {
			err = invalid("offset", i18n.T("The offset must be a whole number."))
		}
	case "first":
		r.timeMs = 1
	case "end":
		r.timeMs, r.toEnd = rq.Clock.Now().UnixMilli(), true
	case "time":
		if r.timeMs, err = rq.formTime("time"); err == nil && r.timeMs == 0 {
			err = invalid("time", i18n.T("The time is missing."))
		}
	case "places":
		for _, position := range rq.form["place"] {
			mq, offset, bad := parsePosition(r.topic, position)
			r.offsets[mq], err = offset, cmp.Or(err, bad)
		}
	default:
		err = errBadForm()
	}
	return r, cmp.Or(err, rq.authorize(rq.viewer, remoting.OnGroup(r.group, protocol.Update), remoting.OnTopic(r.topic, protocol.Update)))
}

func (r resetRequest) errNoQueue() error {
	return invalid("queue", i18n.T("{1} has no queue {2}.", r.topic, queueName(*r.queue)))
}

// groupProgress queries the group's offsets and its number of consumers.
func (rq *request) groupProgress(b *doctor.Broker, r resetRequest) (offsets map[protocol.MessageQueue]protocol.ConsumeOffset, online int, err error) {
	stats, err := rq.ConsumeStatsAt(b.Addr, r.group, r.topic)
	if err != nil {
		return nil, 0, err
	}
	consumers, err := rq.ConsumersAt(b.Addr, r.group)
	switch {
	case adminclient.CodeOf(err) == protocol.ConsumerNotOnline:
		return stats.OffsetTable, 0, nil
	case err != nil:
		return nil, 0, err
	case consumers.MessageModel == protocol.Broadcasting:
		return nil, 0, reject(http.StatusConflict,
			i18n.T("Broadcasting consumers store their own offsets, so no preview is possible. Use mqadmin resetOffsetByTime."))
	}
	return stats.OffsetTable, len(consumers.ConnectionSet), nil
}

func (rq *request) planBrokerReset(b *doctor.Broker, r resetRequest) (s brokerReset, err error) {
	offsets, online, err := rq.groupProgress(b, r)
	if s = (brokerReset{broker: b, online: online}); err != nil {
		return s, err
	}
	if s.serverSide, err = rq.resetsServerSide(b); err != nil {
		return s, err
	}
	stats, err := rq.TopicStatsAt(b.Addr, r.topic)
	if err != nil {
		return s, err
	}
	if _, exists := offsets[*cmp.Or(r.queue, &protocol.MessageQueue{})]; r.queue != nil && !exists {
		return s, r.errNoQueue()
	}
	for _, mq := range adminclient.SortQueues(offsets) {
		q, end := stats.OffsetTable[mq], offsets[mq].BrokerOffset
		to, named := r.offsets[mq]
		switch {
		case r.timeMs == 0 && !named, r.queue != nil && mq != *r.queue:
			continue
		case r.queue != nil && named && (to < q.MinOffset || to > end):
			return s, invalid("offset", i18n.T("{1} must be a number from {2} to {3}.", i18n.T("Offset"), q.MinOffset, end))
		// For a time after the last message, use the end of the queue; a 4.x Broker would return the last message.
		case r.toEnd, q.LastUpdateTimestampMs > 0 && r.timeMs > q.LastUpdateTimestampMs:
			to = end
		case r.timeMs > 0:
			if to, _, err = rq.Span(b.Addr, mq, r.timeMs, 0); err != nil {
				return s, err
			}
		}
		m := queueReset{mq: mq, from: offsets[mq].ConsumerOffset, to: min(max(to, q.MinOffset), end), oldest: q.MinOffset, end: end}
		if online > 0 {
			m.pulled = offsets[mq].PullOffset
		}
		if r.newTopic {
			_, err := rq.QueryOffset(b.Addr, adminclient.Request(protocol.QueryConsumerOffset, protocol.QueryConsumerOffsetHeader{
				ConsumerGroup: r.group, Topic: r.topic, QueueID: mq.QueueID, SetZeroIfNotFound: new(false),
			}))
			if m.unset = adminclient.CodeOf(err) == protocol.QueryNotFound; m.unset {
				m.from, m.pulled = m.to, 0
			} else if err != nil {
				return s, err
			}
		}
		s.queues = append(s.queues, m)
	}
	if slices.ContainsFunc(s.queues, queueReset.moves) && online > 0 && !s.serverSide {
		return s, reject(http.StatusConflict, i18n.T("{1} cannot set exact offsets while consumers run. Stop them first, or use mqadmin resetOffsetByTime.", b.Name))
	}
	return s, nil
}

func (rq *request) planOffsets() (*plan, error) {
	r, err := rq.parseReset()
	g, noGroup := rq.findGroup(r.group)
	t, noTopic := rq.findTopic(r.topic)
	if err = cmp.Or(err, noGroup, noTopic); err != nil {
		return nil, err
	}
	r.newTopic = !reads(g, t.Name)
	parts := slices.DeleteFunc(slices.Clone(t.Parts), func(p doctor.Part) bool { return r.queue != nil && p.Broker.Name != r.queue.BrokerName })
	if len(parts) == 0 && r.queue != nil {
		return nil, r.errNoQueue()
	}
	p := &plan{back: groupLink(g.Name).Link}
	var current []brokerReset
	var moving []queueReset
	for _, part := range parts {
		if b := part.Broker; b.Err != nil || b.ID != adminclient.MasterID {
			p.notice(doctor.Critical, i18n.T("The master of {1} does not respond, so its offsets will not be reset.", b.Name))
			continue
		}
		s, err := rq.planBrokerReset(part.Broker, r)
		if err != nil {
			return nil, err
		}
		current, moving = append(current, s), append(moving, s.queues...)
	}
	if current == nil {
		return nil, reject(http.StatusBadGateway, i18n.T("The master of {1} does not respond, so its offsets will not be reset.", parts[0].Broker.Name))
	}
	shown := pinned(rq, "queues", slices.DeleteFunc(moving, func(m queueReset) bool { return !m.moves() }))
	if len(shown) == 0 {
		return nil, reject(http.StatusConflict, i18n.T("The group is already at these offsets on all reachable Brokers."))
	}
	rq.previewReset(p, r, g, shown, current)
	return p, nil
}

// previewReset completes the plan that moves the group to the targets in shown.
func (rq *request) previewReset(p *plan, r resetRequest, g *doctor.Group, shown []queueReset, current []brokerReset) {
	table := section{Columns: []column{
		textColumn(i18n.T("Queue")), numberColumn(i18n.T("From")), numberColumn(i18n.T("To")),
		numberColumn(i18n.T("Redelivered")), numberColumn(i18n.T("Skipped")),
	}}
	var redelivered, skipped, uncommitted, ahead, behind int64
	for _, m := range shown {
		redelivered, skipped = redelivered+m.redelivered(), skipped+m.skipped()
		uncommitted += max(min(m.pulled, m.end)-max(m.from, m.to), 0)
		ahead, behind = ahead+m.end-m.to, behind+m.to-m.oldest
		table.add(text(queueName(m.mq)), m.fromCell(), text(m.to), text(m.redelivered()), text(m.skipped()))
	}
	tolerance := (redelivered - uncommitted + skipped) / 10
	if skipped == 0 { // a busy group advances while the user reads the preview
		tolerance += int64(30 * g.Rate)
	}
	tolerance = pinned(rq, "tolerance", tolerance)
	resets, online := rq.retarget(current, shown, tolerance), 0
	for _, s := range resets {
		online = max(online, s.online)
		for _, m := range s.queues {
			p.commands = append(p.commands, rq.command("resetOffsetByTime", "-g", r.group, "-t", r.topic, "-s", "now",
				"-b", s.broker.Addr, "-q", decimal(m.mq.QueueID), "-o", decimal(m.to)))
		}
	}
	p.title = i18n.T("Reset {1} in {2}: {3} redelivered, {4} skipped", r.group, r.topic, redelivered, skipped)
	p.Tiles = []tile{
		{i18n.T("Redelivered"), text(redelivered)}, {i18n.T("Skipped"), text(skipped)}, {i18n.T("Queues"), text(len(table.Rows))},
		{i18n.T("Consumers"), live(text(online))},
	}
	if !slices.ContainsFunc(shown, func(m queueReset) bool { return !m.unset }) {
		p.title = i18n.T("Set where {1} starts in {2}", r.group, r.topic)
		p.Tiles[0], p.Tiles[1] = tile{i18n.T("Messages to consume"), text(ahead)}, tile{i18n.T("Messages before the start"), text(behind)}
		table.Columns = table.Columns[:3]
		for i := range table.Rows {
			table.Rows[i].Cells = table.Rows[i].Cells[:3]
		}
	}
	if rq.form.Get("to") == "time" {
		p.Tiles = append(p.Tiles, tile{i18n.T("{1} ({2})", i18n.T("Time"), i18n.Zone(time.UnixMilli(r.timeMs))), text(time.UnixMilli(r.timeMs))})
	}
	if redelivered > 0 {
		p.notice(doctor.Warning, i18n.T("Consumers will receive messages a second time. Consumers that deduplicate ignore them unless you clear their records first (once.Forget)."))
	}
	if skipped > 0 {
		p.notice(doctor.Warning, i18n.T("The group will never receive the skipped messages unless you undo the reset."))
	}
	if uncommitted > 0 {
		p.notice(doctor.Warning, i18n.T("The redelivered messages include {1} that consumers have pulled, and may have processed, but not committed. That number grows while they keep pulling.", uncommitted))
	}
	table.Lead = i18n.T("The counts include messages that the group's filter does not match. {1}",
		i18n.T("If the offsets move by more than {1} before you confirm, you get a new preview.", tolerance))
	p.add(table)
	p.execute = func(rq *request, o *outcome) error {
		rq.resetOffsets(resets, r, o)
		return nil
	}
}

// retarget returns the resets from the current offsets, which an undo restores, to the targets that the preview showed.
// It leaves out a queue that no longer has its target, so that the plan differs from the preview.
func (rq *request) retarget(current []brokerReset, shown []queueReset, tolerance int64) (resets []brokerReset) {
	previewed := map[protocol.MessageQueue]queueReset{}
	for _, m := range shown {
		previewed[m.mq] = m
	}
	for _, s := range current {
		queues := s.queues
		s.queues = nil
		for _, m := range queues {
			was, ok := previewed[m.mq]
			if !ok || was.to > m.end || was.unset != m.unset {
				continue
			}
			if m.unset {
				m.from = was.to
			}
			m.to, m.passed = was.to, was.from < was.to && m.from > was.to
			if m.passed {
				tolerance -= was.to - was.from
			} else {
				tolerance -= max(m.from-was.from, was.from-m.from)
			}
			if tolerance < 0 || m.skipped() > was.skipped() {
				rq.exceedPreview()
			}
			s.queues = append(s.queues, m)
		}
		resets = append(resets, s)
	}
	return resets
}

func (rq *request) resetOffsets(resets []brokerReset, r resetRequest, o *outcome) {
	table := section{Columns: []column{textColumn(i18n.T("Queue")), numberColumn(i18n.T("From")), numberColumn(i18n.T("To")), textColumn(i18n.T("Result"))}}
	undo := values("change", "offsets", "group", r.group, "topic", r.topic, "to", "places")
	var record []string
	for _, s := range resets {
		for _, m := range s.queues {
			if m.passed {
				o.notice(doctor.Warning, i18n.T("Queues in which the group had already passed the new offset were left unchanged."))
				continue
			}
			var err error
			if s.serverSide {
				_, err = rq.CallBroker(s.broker.Addr, adminclient.Request(protocol.InvokeBrokerToResetOffset, protocol.ResetOffsetHeader{Topic: r.topic, Group: r.group, QueueID: &m.mq.QueueID, Offset: &m.to}))
			} else {
				err = rq.Commit(s.broker.Addr, r.group, r.topic, m.mq.QueueID, m.to)
			}
			result := cell{Text: err, Level: doctor.Critical}
			if err == nil {
				result, record = text(i18n.T("reset")), append(record, fmt.Sprintf("%s from %v to %d", queueName(m.mq), m.fromCell().Text, m.to))
			}
			// Offer an undo even after an error: the reset may have been applied and only the response lost.
			if !m.unset {
				undo.Add("place", formatPosition(m.mq, m.from))
			}
			table.add(text(queueName(m.mq)), m.fromCell(), text(m.to), result)
		}
	}
	o.result, o.failed, o.details = i18n.T("Queues reset: {1} of {2}.", len(record), len(table.Rows)), len(record) < len(table.Rows), strings.Join(record, ", ")
	if undo.Has("place") {
		o.Actions = []cell{{Text: i18n.T("Undo…"), Plan: undo}}
	}
	o.add(table)
}
